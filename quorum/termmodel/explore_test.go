package termmodel_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/termmodel"
)

const (
	all        = termmodel.AllFaults
	switchover = termmodel.Promote | termmodel.Demote
)

func TestRules_KeepMutualExclusionInSmallModels(t *testing.T) {
	holdIn(t, []termmodel.World{
		{Replicas: 1, Batches: 2, Faults: 1, Kinds: all},
		{Replicas: 1, Batches: 2, Faults: 2, Kinds: switchover},
		{Replicas: 2, Batches: 1, Faults: 2, Kinds: switchover},
	})
}

func TestProveRules_KeepMutualExclusionInLargeModels(t *testing.T) {
	if !testkit.FullRun() || testing.Short() {
		holdIn(t, []termmodel.World{
			{Replicas: 1, Batches: 2, Faults: 3, Kinds: all},
			{Replicas: 2, Batches: 2, Faults: 2, Kinds: switchover},
		})
		return
	}
	holdIn(t, []termmodel.World{
		{Replicas: 1, Batches: 3, Faults: 4, Kinds: all},
		{Replicas: 1, Batches: 2, Faults: 5, Kinds: all},
		{Replicas: 1, Batches: 4, Faults: 10, Kinds: switchover},
		{Replicas: 2, Batches: 2, Faults: 3, Kinds: all},
		{Replicas: 2, Batches: 2, Faults: 6, Kinds: switchover},
		{Replicas: 3, Batches: 2, Faults: 2, Kinds: all},
	})
}

// holdIn explores every schedule of each world. It fails the test if a schedule has two lock holders at once. It also fails
// the test if an event never occurs although the world has enough replicas and faults for it, because the model would then
// be missing a case.
func holdIn(t *testing.T, worlds []termmodel.World) {
	for _, w := range worlds {
		t.Run(fmt.Sprintf("%d replicas, %d batches, %d faults", w.Replicas, w.Batches, w.Faults), func(t *testing.T) {
			report := explore(t, w)
			if report.Violation != nil {
				t.Fatalf("two holders:\n%v", report.Violation)
			}
			for _, e := range []struct {
				name  string
				event termmodel.Event
				want  bool
			}{
				{"a renewal in quarantine", termmodel.RenewalInQuarantine, true},
				{"a renewal during a canary", termmodel.RenewalDuringProbe, true},
				{"a reconnection without a quarantine", termmodel.TermOutlastsReconnection, w.Replicas > 1 || w.Kinds&termmodel.Snapshot != 0},
				{"a grant after a failover", termmodel.GrantAfterFailover, w.Faults > (w.Replicas+1)/2},
				{"a grant by a lone heir", termmodel.GrantByLoneHeir, w.Replicas == 1},
				{"a grant after a replica has joined an heir", termmodel.GrantAfterRejoin, w.Replicas == 1 && w.Faults >= 2},
			} {
				if e.want && report.Seen[e.event] == 0 {
					t.Errorf("no schedule has %s, so the model misses a case", e.name)
				}
			}
		})
	}
}

// explore explores the world, and logs the number of states.
func explore(t *testing.T, w termmodel.World) termmodel.Report {
	t.Helper()
	start := time.Now()
	report, err := termmodel.Explore(t.Context(), w)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d states, %.1f s", report.States, time.Since(start).Seconds())
	return report
}

func TestExplore_RejectsInvalidModelParameters(t *testing.T) {
	for want, w := range map[string]termmodel.World{
		"Replicas is 0":  {},
		"Replicas is 4":  {Replicas: 4},
		"Batches is 8":   {Replicas: 1, Batches: 8},
		"Faults is -1":   {Replicas: 1, Faults: -1},
		"Kinds is 0x100": {Replicas: 1, Kinds: 0x100},
		"Flaw is 99":     {Replicas: 1, Flaw: 99},
	} {
		if _, err := termmodel.Explore(t.Context(), w); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Explore(%+v) returned %v, want an error with %q", w, err, want)
		}
	}
}

func TestExplore_StopsWhenCanceled(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := termmodel.Explore(ctx, termmodel.World{Replicas: 1}); !errors.Is(err, context.Canceled) {
		t.Errorf("Explore returned %v, want context.Canceled", err)
	}
}
