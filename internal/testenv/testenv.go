// Package testenv records the tests that are skipped because the machine lacks something. The go command prints "ok" for their
// packages, so scripts/report-skips lists them from this record.
package testenv

import (
	"errors"
	"fmt"
	"os"
	"strings"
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

// NoteSkip appends the first line of reason to the file that TEST_SKIP_LOG names, if that variable is set.
func NoteSkip(reason string) {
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
