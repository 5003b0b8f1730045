package testkit_test

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A recorder stands in for a test, and records whether a helper failed it or skipped it.
type recorder struct {
	testing.TB
	outcome string
}

func (r *recorder) stop(outcome string)               { r.outcome = outcome; runtime.Goexit() }
func (r *recorder) Fatal(args ...any)                 { r.stop("failed: " + fmt.Sprint(args...)) }
func (r *recorder) Fatalf(format string, args ...any) { r.Fatal(fmt.Sprintf(format, args...)) }
func (r *recorder) Skip(args ...any)                  { r.stop("skipped: " + fmt.Sprint(args...)) }
func (r *recorder) Skipf(format string, args ...any)  { r.Skip(fmt.Sprintf(format, args...)) }

func TestHelpers_PassFailOrSkipCallingTestAccordingToConditionAndEnvironment(t *testing.T) {
	refused := errors.New("connection refused")
	needMissingProgram := func(t testing.TB) { testkit.NeedProgram(t, "no-such-program") }
	for _, tt := range []struct {
		name, ci, prove string
		call            func(testing.TB)
		want            string
	}{
		{name: "Must without an error", call: func(t testing.TB) { testkit.Must(t, nil) }, want: "passed"},
		{name: "Must with an error", call: func(t testing.TB) { testkit.Must(t, refused) }, want: "failed: connection refused"},
		{name: "condition becomes true", want: "passed", call: func(t testing.TB) {
			polls := 0
			testkit.Eventually(t, "the third poll", func() bool { polls++; return polls == 3 })
		}},
		{name: "attempt never succeeds", want: "failed: gave up after 30s waiting until the server is up: connection refused", call: func(t testing.TB) {
			testkit.EventuallySucceeds(t, "the server is up", func() error { return refused })
		}},
		{name: "program missing outside CI", call: needMissingProgram, want: "skipped: this test needs no-such-program"},
		{name: "program missing in CI", ci: "true", call: needMissingProgram, want: "failed: this test needs no-such-program"},
		{name: "slow test in a short run", call: testkit.SkipUnlessFullRun, want: "skipped"},
		{name: "slow test in a full run", prove: "1", call: testkit.SkipUnlessFullRun, want: "passed"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Setenv("CI", tt.ci)
			t.Setenv("REDLOCK_PROVE", tt.prove)
			synctest.Test(t, func(t *testing.T) {
				r := &recorder{TB: t, outcome: "passed"}
				var call sync.WaitGroup
				call.Go(func() { tt.call(r) })
				call.Wait()
				if !strings.HasPrefix(r.outcome, tt.want) {
					t.Errorf("outcome = %q, want prefix %q", r.outcome, tt.want)
				}
			})
		})
	}
}
