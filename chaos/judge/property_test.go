package judge

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// drawLeases returns a history of random leases, which may touch and overlap. Tokens are in order in half of the cases.
func drawLeases(t *rapid.T) history {
	var h history
	ordered := rapid.Bool().Draw(t, "tokens in order")
	at := time.Duration(0)
	for i := range rapid.IntRange(0, 8).Draw(t, "leases") {
		e := event{Client: fmt.Sprintf("c%d", rapid.IntRange(1, 3).Draw(t, "client")), Lease: i + 1, Name: "job", Held: true}
		if at += time.Duration(rapid.IntRange(0, 6).Draw(t, "gap")); ordered {
			e.Token = uint64(i + 1)
		} else {
			e.Token = uint64(rapid.IntRange(0, 12).Draw(t, "token"))
		}
		say := func(at time.Duration, kind experiment.Kind) {
			e.At, e.Kind = at, kind
			h = append(h, e)
		}
		say(max(0, at-time.Duration(rapid.IntRange(0, 4).Draw(t, "asked"))), experiment.AcquireInvoked)
		say(at, experiment.Acquired)
		say(at+time.Duration(rapid.IntRange(0, 4).Draw(t, "length")), experiment.Observed)
	}
	return experiment.MergeHistories(h)
}

// The sweep over lease intervals and the linearizability search are independent algorithms. They must reach the same verdict
// on random histories, valid or not.
func TestOverlapAndLinearizabilityChecks_AgreeOnRandomHistories(t *testing.T) {
	verdicts := make(map[bool]int)
	rapid.Check(t, func(t *rapid.T) {
		h := drawLeases(t)
		verdicts[len(Linearizable(time.Minute).Check(h)) == 0]++
		if got := ChecksAgree(time.Minute).Check(h); got != nil {
			t.Errorf("%q of %v", texts(got), h)
		}
	})
	if verdicts[true] == 0 || verdicts[false] == 0 {
		t.Errorf("%d legal and %d illegal histories, want some of both", verdicts[true], verdicts[false])
	}
}
