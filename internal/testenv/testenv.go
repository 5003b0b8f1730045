// Package testenv keeps the result of a test from outliving the programs that it ran with.
//
// The go command caches "ok" for a package whose tests were skipped, and ignores files outside the module when it decides
// whether a cached result still holds. Without this package, it would therefore reuse a result after Redis was installed or
// upgraded. The package does not import testing, because programs link it through redisserver.
package testenv

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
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
	log, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err == nil {
		defer log.Close() //nolint:errcheck // the write is not buffered
		_, err = fmt.Fprintln(log, line)
	}
	if err != nil {
		panic(fmt.Sprintf("cannot record a skipped test, which would then count as passed: %v", err))
	}
}

// disableCache removes the log in which a test binary lists its inputs. The go command caches no result without that log.
var disableCache = sync.OnceFunc(func() {
	if logFlag := flag.Lookup("test.testlogfile"); logFlag != nil {
		_ = os.Remove(logFlag.Value.String()) // there is none before the tests start, or if caching is off
		_ = logFlag.Value.Set("")             // a string flag accepts any value
	}
})

// LookPath is [exec.LookPath]. In a test, it also makes the cached result depend on the program that it finds, so that the
// test runs again after that program is replaced.
func LookPath(name string) (string, error) {
	path, err := exec.LookPath(name)
	if err == nil && filepath.IsAbs(path) && flag.Lookup("test.testlogfile") != nil {
		// The go command notices the size and time of each file that a test has inspected, if the path starts with the
		// module's folder. It does not resolve "..". All folders of PATH count, because a new file can take precedence.
		for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
			_, _ = os.Stat(rootFromModule + filepath.Join(dir, name)) // only the go command needs the result
		}
		_ = os.Getenv("TEST_PROGRAM_VERSIONS") // the go command also notices each variable that a test has read; see the Makefile
	}
	return path, err
}

// rootFromModule leads from the folder of the tested package to the root of the file system. Surplus ".." stay at the root.
// It is computed before any test can change the working directory.
var rootFromModule = func() string {
	dir, _ := os.Getwd() // without it, a replaced program goes unnoticed
	return dir + strings.Repeat("/..", 64)
}()
