package quorum_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

func TestObserver_ReportsValidityLostToClockStep(t *testing.T) {
	type testCase struct {
		step    time.Duration
		reports int
	}
	inBubbles(t, map[string]testCase{
		"a step forward":             {step: sec, reports: 1},
		"a step below the threshold": {step: quorum.MaxUnreportedLoss / 2},
		"a step back":                {step: -sec},
	}, func(t *testing.T, tc testCase) {
		var (
			reported time.Duration
			urgent   int
		)
		f := newFleet(t, 1, withObserver(quorum.Observer{
			Shortened: func(by time.Duration) { reported += by },
			Tightened: func(jumped bool) {
				if !jumped {
					t.Error("Tightened was called with urgent = false")
				}
				urgent++
			},
		}))
		claim := f.acquire("a")
		promised := claim.ValidUntil()
		time.Sleep(ms)
		f.nodes[0].StepClock(tc.step)
		f.Probe(key, 0, sec)
		synctest.Wait()
		if lost := promised.Sub(claim.ValidUntil()); lost < reported || lost > reported+quorum.MaxUnreportedLoss {
			t.Errorf("the claim has lost %v, but Shortened has reported %v", lost, reported)
		}
		if urgent != tc.reports {
			t.Errorf("Tightened was called %d times, want %d", urgent, tc.reports)
		}
	})
}
