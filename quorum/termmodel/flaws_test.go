package termmodel_test

import (
	"testing"

	"github.com/quorumlock/quorumlock/quorum/termmodel"
)

// Each case switches off one rule of the protocol, and the model checker must then find a schedule with two lock holders.
// Run with -v to print that schedule. The tests in explore_test.go cover the same worlds with all rules on.
func TestModel_FindsTwoLockHoldersIfAnyRuleIsDisabled(t *testing.T) {
	const (
		promote = termmodel.Promote
		demote  = termmodel.Demote
	)
	tests := []struct {
		name             string
		flaw             termmodel.Flaw
		replicas, faults int
		kinds            termmodel.Fault
	}{
		{"no WAIT", termmodel.NoWait, 1, 1, promote},
		{"no check after WAIT", termmodel.CheckBeforeWait, 1, 2, promote | demote},
		{"sync_full ignored", termmodel.FullSyncIgnored, 1, 2, promote | demote},
		{"sync_partial_ok ignored", termmodel.PartialSyncIgnored, 1, 3, promote | termmodel.Snapshot | termmodel.RestartAsReplica},
		{"eviction ignored", termmodel.EvictionIgnored, 1, 1, termmodel.Evict},
		{"any primary without replicas works alone", termmodel.AnyPrimaryAlone, 1, 1, promote},
		{"heir with two replicas", termmodel.HeirOfLargerGroup, 2, 1, promote},
		{"heir of a lone predecessor", termmodel.HeirOfLonePrimary, 1, 3, promote | demote},
		{"no replid test", termmodel.NoReplIDTest, 1, 3, promote | termmodel.Replace},
		{"no start-time test", termmodel.NoStartTimeTest, 1, 2, promote | termmodel.RestartAsPrimary},
		{"beat written without a check", termmodel.UncheckedBeat, 1, 2, promote | termmodel.RestartAsPrimary},
		{"alone not checked again", termmodel.AloneNotRechecked, 1, 3, promote | demote},
		{"renewal without a lease", termmodel.RenewalWithoutLease, 1, 2, promote | demote},
		{"a new link verifies the canary", termmodel.NewLinkVerifies, 1, 2, promote | demote},
		{"an old link need only be listed", termmodel.ListedLinkVerifies, 1, 2, promote | demote},
		{"a canary older than the reconnection", termmodel.StaleProbe, 1, 3, promote | demote | termmodel.Snapshot},
		{"a canary covers an eviction", termmodel.ProbeCoversEviction, 1, 1, termmodel.Evict},
		{"a grant during a canary", termmodel.GrantDuringProbe, 1, 2, promote | demote},
		{"an heir works alone again", termmodel.AloneAgain, 1, 3, promote | demote},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			report := explore(t, termmodel.World{Replicas: tt.replicas, Batches: 2, Faults: tt.faults, Kinds: tt.kinds, Flaw: tt.flaw})
			if report.Violation == nil {
				t.Fatal("no schedule has two holders")
			}
			t.Logf("two holders:\n%v", report.Violation)
		})
	}
}
