// Package testenv keeps the result of a test from outliving the programs that it ran with.
//
// The go command caches "ok" for a package whose tests were skipped, and ignores files outside the module when it decides
// whether a cached result still holds. Without this package, it would therefore reuse a result after Redis was installed or
// upgraded. The package does not import testing, because programs link it through redisserver.
package testenv

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
)

const (
	// inputLogFlag names the file in which a test binary lists the files and variables that its tests have read.
	inputLogFlag = "test.testlogfile"

	// versionsVariable is set by the Makefile, to a value that changes with the version of Redis.
	versionsVariable = "TEST_PROGRAM_VERSIONS"
)

// T is the part of testing.TB that [Skipf] needs.
type T interface {
	Helper()
	Cleanup(func())
	Skipf(format string, args ...any)
	Skipped() bool
}

// Skipf skips a test because the machine lacks something, and calls [NoteSkip].
func Skipf(t T, format string, args ...any) {
	t.Helper()
	t.Cleanup(func() {
		if t.Skipped() { // it is not if t is a fake that records how a helper ends a test
			NoteSkip(fmt.Sprintf(format, args...))
		}
	})
	t.Skipf(format, args...)
}

// NoteSkip keeps the go command from caching the result of this test binary. It also appends the first line of reason to
// the file that TEST_SKIP_LOG names, for scripts/report-skips.
func NoteSkip(reason string) {
	disableCache()
	path := os.Getenv("TEST_SKIP_LOG")
	if path == "" {
		return
	}
	line, _, _ := strings.Cut(reason, "\n")
	if err := appendLine(path, line); err != nil {
		panic(fmt.Sprintf("cannot record a skipped test, which would then count as passed: %v", err))
	}
}

// appendLine appends to an existing file in one write, so that several processes can share the file.
func appendLine(path, line string) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = file.WriteString(line + "\n")
	return errors.Join(err, file.Close())
}

// disableCache removes the log of inputs. The go command caches no result without that log.
var disableCache = sync.OnceFunc(func() {
	if logFlag := flag.Lookup(inputLogFlag); logFlag != nil {
		_ = os.Remove(logFlag.Value.String()) // there is none before the tests start, or if caching is off
		_ = logFlag.Value.Set("")             // a string flag accepts any value
	}
})

// LookPath is [exec.LookPath]. In a test, it also makes the cached result depend on the program, so that the test runs again
// after the program is replaced.
func LookPath(name string) (string, error) {
	if flag.Lookup(inputLogFlag) != nil {
		// The test binary adds these two calls to its log of inputs.
		for _, file := range candidates(name) {
			_, _ = os.Stat(file)
		}
		_ = os.Getenv(versionsVariable)
	}
	return exec.LookPath(name)
}

// NoteProgram does for TestMain what [LookPath] does for a test. Call it after the tests have run. It writes the log of
// inputs itself, because a test binary logs only while its tests run.
func NoteProgram(name string) {
	logFlag := flag.Lookup(inputLogFlag)
	if logFlag == nil || logFlag.Value.String() == "" {
		return
	}
	lines := []string{"getenv " + versionsVariable}
	for _, file := range candidates(name) {
		lines = append(lines, "stat "+file)
	}
	if appendLine(logFlag.Value.String(), strings.Join(lines, "\n")) != nil {
		disableCache()
	}
}

// candidates returns the files in which the PATH can have a program. All of them count, because a new one can take precedence.
// The go command notices a change of a file's size or time only if its path starts with the module's folder, but it does
// not resolve "..", so each path starts there.
func candidates(name string) []string {
	var files []string
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		files = append(files, rootFromModule+filepath.Join(dir, name))
	}
	return files
}

// rootFromModule leads from the folder of the tested package to the root of the file system. Surplus ".." stay at the root.
// It is computed before any test can change the working directory.
var rootFromModule = func() string {
	dir, _ := os.Getwd() // without it, a replaced program goes unnoticed
	return dir + strings.Repeat("/..", 64)
}()
