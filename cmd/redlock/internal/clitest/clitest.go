// Package clitest has the helpers that the tests of several packages of the redlock command share.
package clitest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// AsCommand is an environment variable that makes the test binary of cmd/redlock behave as the redlock command. The end-to-end
// tests start it this way.
const AsCommand = "REDLOCK_TEST_AS_COMMAND"

// RealGrace is an environment variable without which the commands in that binary wait for all nodes. On a busy machine, they
// could otherwise skip a healthy server that a test expects in the output.
const RealGrace = "REDLOCK_TEST_REAL_GRACE"

// Must returns v, and panics if err is not nil.
func Must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// Await waits until holds returns true, and fails the test after a minute.
func Await(t *testing.T, what string, holds func() bool) {
	t.Helper()
	deadline := time.Now().Add(time.Minute)
	for range time.Tick(5 * time.Millisecond) {
		if holds() {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("not in time: %s", what)
		}
	}
}

// WriteFile writes a file that is removed after the test.
func WriteFile(t testing.TB, name, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	testkit.Must(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

// AsUTF16 returns ASCII text in UTF-16, little endian.
func AsUTF16(text string) string { return strings.Join(strings.Split(text, ""), "\x00") + "\x00" }
