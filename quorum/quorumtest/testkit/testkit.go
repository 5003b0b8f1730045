// Package testkit has the helpers that tests in all of this project's modules share: failing on an error, waiting for a
// condition, and the rules for skipping a test. It depends on no other module and on no part of the lock, so any package can
// use it.
package testkit

import (
	"errors"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/testenv"
)

const (
	// waitLimit is long, because only a failing test waits that long, and a busy machine can stall a test for seconds.
	waitLimit    = 30 * time.Second
	pollInterval = 2 * time.Millisecond
)

// Must fails the test immediately if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Eventually polls condition until it is true, and fails the test if that takes more than 30 seconds. The description
// completes the sentence "waiting until ...".
func Eventually(t testing.TB, description string, condition func() bool) {
	t.Helper()
	EventuallySucceeds(t, description, func() error {
		if !condition() {
			return errors.New("the condition is still false")
		}
		return nil
	})
}

// EventuallySucceeds calls attempt until it returns nil, and fails the test with the last error if that takes more than
// 30 seconds. The description completes the sentence "waiting until ...".
func EventuallySucceeds(t testing.TB, description string, attempt func() error) {
	t.Helper()
	deadline := time.Now().Add(waitLimit)
	for {
		err := attempt()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("gave up after %v waiting until %s: %v", waitLimit, description, err)
		}
		<-time.After(pollInterval)
	}
}

// FullRun reports whether tests should run at the size of the published figures. Setting REDLOCK_PROVE asks for that.
func FullRun() bool { return os.Getenv("REDLOCK_PROVE") != "" }

// SkipUnlessFullRun skips a test that is too slow for anything but a [FullRun].
func SkipUnlessFullRun(t testing.TB) {
	t.Helper()
	if !FullRun() {
		t.Skip("runs only with REDLOCK_PROVE=1, as in make prove")
	}
}

// InCI reports whether the environment variable CI is "true".
func InCI() bool { return os.Getenv("CI") == "true" }

// SkipOutsideCI skips a test because the machine lacks something that the test needs. CI installs everything, so there
// the test fails instead: a skip would hide that the test never runs.
func SkipOutsideCI(t testing.TB, format string, args ...any) {
	t.Helper()
	if InCI() {
		t.Fatalf(format, args...)
	}
	testenv.Skipf(t, format, args...)
}

// NeedProgram calls [SkipOutsideCI] if the program is not in PATH.
func NeedProgram(t testing.TB, name string) {
	t.Helper()
	if _, err := exec.LookPath(name); err != nil {
		SkipOutsideCI(t, "this test needs %s: %v", name, err)
	}
}
