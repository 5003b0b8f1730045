//go:build unix

package clitest

import (
	"os"
	"syscall"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// WriteProgram writes an executable file. It blocks forks in other tests meanwhile. A forked child would inherit the open
// file, and until that child called exec, running the file would fail with "text file busy".
func WriteProgram(t *testing.T, path, text string) {
	t.Helper()
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	testkit.Must(t, os.WriteFile(path, []byte(text), 0o700))
}
