package reconfigure

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// newFleet returns a fleet of nodes in the given phases of a reconfiguration. lists has one letter for each node: k (kept)
// if the node is on both the old and the new node list, a (added) if it is only on the new list, and r (removed) if it is
// only on the old list.
func newFleet(lists string, phases ...redisnode.ReconfigurePhase) (f fleet) {
	for i, list := range lists {
		l := nodeState{node: fmt.Sprint(i), old: list != 'a', new: list != 'r'}
		l.Phase = phases[i]
		f = append(f, l)
	}
	return f
}

func TestUndrained_ListsNodesThatStillNeedDraining(t *testing.T) {
	const (
		no      = redisnode.ReconfigureNotStarted
		drained = redisnode.ReconfigureDrained
		waiting = redisnode.ReconfigureWaiting
		done    = redisnode.ReconfigureDone
	)
	tests := map[string]struct {
		fleet fleet
		want  []int
	}{
		"nothing was done":                      {newFleet("kkra", no, no, no, no), []int{0, 1, 2, 3}},
		"draining was interrupted":              {newFleet("kkra", waiting, drained, no, waiting), []int{1, 2}},
		"all are drained":                       {newFleet("kkra", waiting, waiting, waiting, waiting), nil},
		"some are open":                         {newFleet("kkra", done, waiting, waiting, done), nil},
		"some are open since an earlier change": {newFleet("kkra", done, no, waiting, done), []int{0, 1, 3}},
	}
	for name, tc := range tests {
		if got := tc.fleet.undrained(); !slices.Equal(got, tc.want) {
			t.Errorf("%s: %v are to be drained, want %v", name, got, tc.want)
		}
	}
	silent := newFleet("kkr", waiting, waiting, no)
	silent[2].err = errors.New("down")
	if got := silent.undrained(); got != nil {
		t.Errorf("undrained() = %v, want none, because the only undrained node is down", got)
	}
}

func TestOpening_NewNodesGetMinimumTokenCoveringAllTokensAndClocks(t *testing.T) {
	f := newFleet("kra", 0, 0, 0)
	f[0].Sizes, f[1].Sizes, f[2].Sizes = map[string]int{"cfg": 0, "cfg:jobs": 0}, map[string]int{"cfg": 2}, map[string]int{"cfg:strange": 0}
	f[0].Top, f[1].Time = 3_000_000, 5*time.Second
	s := f.opening(time.Minute)
	if s.Size != 2 || s.Wait != time.Minute || s.Floor != 6_000_000 || !slices.Equal(s.Fields, []string{"cfg", "cfg:jobs"}) {
		t.Errorf("opening() = %+v, want Size 2, Wait 1m, a Floor one second above the latest clock, and the Fields of the old nodes", s)
	}
	f[2].Top = 7_000_000
	if got := f.opening(0).Floor; got != f[2].Top {
		t.Errorf("floor %d, want the greatest token", got)
	}
}

func TestWait_ForOldLeasesCoversLargestMaxTTLOfAnyNode(t *testing.T) {
	f := newFleet("kk", redisnode.ReconfigureWaiting, redisnode.ReconfigureWaiting)
	f[1].MaxTTL, f[0].Passed, f[1].Passed = 20*time.Second, 5*time.Second, time.Second
	c := change{Settings: Settings{MaxTTL: 10 * time.Second, Drift: clock.Drift{Rate: 0.1, Step: time.Second}}}
	c.wait(f)
	f[1].MaxTTL = 0 // the node has lost its data
	wait := c.wait(f)
	if want := 23*time.Second + clock.Granularity; wait != want {
		t.Errorf("wait %v, want %v for the longest lease of any client", wait, want)
	}
	if got, want := f.left(wait), 22*time.Second+clock.Granularity; got != want {
		t.Errorf("left() = %v, want %v, the time until the last node has waited long enough", got, want)
	}
}
