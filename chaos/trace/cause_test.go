package trace_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/trace"
)

// Two leases overlap. Explained must name a split brain as the likely cause only if the split brain was active between the
// two grants, and if the first lease had not yet expired.
func TestExplained_BlamesOverlapOnSplitBrainOnlyIfActiveBetweenGrants(t *testing.T) {
	const s = time.Second
	for name, tc := range map[string]struct {
		from, to, ttl time.Duration
		want          string
	}{
		"during the fault":  {1 * s, 9 * s, 10 * s, "split-brain of n1: the old primary and the promoted replica both granted"},
		"after the fault":   {1 * s, 2 * s, 10 * s, "the server lost the key"},
		"before the fault":  {8 * s, 9 * s, 10 * s, "the server lost the key"},
		"an expired holder": {1 * s, 9 * s, 1 * s, "expired after"},
	} {
		h := experiment.History{
			{At: tc.from, Kind: experiment.FaultBegan, Fault: experiment.SplitBrain, Node: "n1"},
			{At: tc.to, Kind: experiment.FaultEnded, Fault: experiment.SplitBrain, Node: "n1"},
		}
		for client, granted := range map[string]time.Duration{"c1": 3 * s, "c2": 5 * s} {
			h = append(h,
				experiment.Event{At: granted, Kind: experiment.AcquireInvoked, Client: client, Lease: 1, Name: "job"},
				experiment.Event{At: granted, Kind: experiment.Acquired, Client: client, Lease: 1, Name: "job", Held: true, Remaining: tc.ttl},
				experiment.Event{At: 7 * s, Kind: experiment.Observed, Client: client, Lease: 1, Name: "job", Held: true},
			)
		}
		violations := trace.Explained(judge.MutualExclusion, 0).Check(experiment.MergeHistories(h))
		if len(violations) != 1 || !strings.Contains(violations[0].Text, tc.want) {
			t.Errorf("%s: %+v, want one violation with %q", name, violations, tc.want)
		}
	}
}
