package rules

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// Decide takes the restart guard state of every node. The test checks its decision for the first node: how long
// the node stays in quarantine, and the node's token floor. The token floor is the value from which the node's fencing
// counters continue after the quarantine.
func TestDecide_RemainingQuarantineAndTokenFloor(t *testing.T) {
	const wait, now = 10 * time.Second, time.Hour
	var (
		unknown = Report{}
		open    = Report{Known: true, Now: now, Open: true, Opened: true, MaxCounter: 700}
		older   = Report{Known: true, Now: now, Open: true, Opened: true, MaxCounter: 500}
		fresh   = Report{Known: true, Now: now, FirstAsked: now, Uptime: wait}
		young   = Report{Known: true, Now: now, FirstAsked: now, Uptime: wait - 3*time.Second}
		reborn  = Report{Known: true, Now: now, FirstAsked: now - 4*time.Second, Opened: true, Uptime: wait}
		rested  = Report{Known: true, Now: now, FirstAsked: now - wait, Opened: true, Uptime: wait, MaxCounter: 900}
		forgot  = Report{Known: true, Now: now, FirstAsked: now, Forgot: true, Uptime: wait}
	)
	byClock := uint64((now + time.Second).Microseconds())
	tests := map[string]struct {
		policy Policy
		found  []Report
		want   Opening
	}{
		"an open node is not quarantined":                         {found: []Report{open, rested, rested}},
		"an unreachable node gets no decision":                    {found: []Report{unknown, rested, rested}},
		"a restarted node waits out its quarantine":               {found: []Report{reborn, open, older}, want: Opening{Quarantined: true, Left: 6 * time.Second, Floor: 700}},
		"the floor is the largest counter of the other nodes":     {found: []Report{rested, open, older}, want: Opening{Quarantined: true, Floor: 700}},
		"without a majority of open nodes the floor is the time":  {found: []Report{rested, open, unknown}, want: Opening{Quarantined: true, Floor: byClock, FloorByClock: true}},
		"a single node's floor is the time":                       {found: []Report{rested}, want: Opening{Quarantined: true, Floor: byClock, FloorByClock: true}},
		"an unused fleet opens at once":                           {found: []Report{fresh, fresh, fresh}, want: Opening{Quarantined: true, Fresh: true, Floor: byClock, FloorByClock: true}},
		"an unused fleet waits for its youngest node":             {found: []Report{fresh, young, fresh}, want: Opening{Quarantined: true, Left: 3 * time.Second, Floor: byClock, FloorByClock: true}},
		"full quarantine if another node was open before":         {found: []Report{fresh, fresh, rested}, want: Opening{Quarantined: true, Left: wait, Floor: byClock, FloorByClock: true}},
		"full quarantine if a node is known to have lost data":    {found: []Report{fresh, forgot, fresh}, want: Opening{Quarantined: true, Left: wait, Floor: byClock, FloorByClock: true}},
		"full quarantine if a node is unreachable":                {found: []Report{fresh, fresh, unknown}, want: Opening{Quarantined: true, Left: wait, Floor: byClock, FloorByClock: true}},
		"full quarantine for a single new node":                   {found: []Report{fresh}, want: Opening{Quarantined: true, Left: wait, Floor: byClock, FloorByClock: true}},
		"full quarantine under the strict policy":                 {policy: Policy{Strict: true}, found: []Report{fresh, fresh, fresh}, want: Opening{Quarantined: true, Left: wait, Floor: byClock, FloorByClock: true}},
		"StrictTokens waits if the floor would be the time":       {policy: Policy{StrictTokens: true}, found: []Report{rested, open, unknown}, want: Opening{Quarantined: true, Left: Endless, Floor: byClock, FloorByClock: true}},
		"StrictTokens opens with the other nodes' counters":       {policy: Policy{StrictTokens: true}, found: []Report{rested, open, older}, want: Opening{Quarantined: true, Floor: 700}},
		"a clock that is set back prolongs the quarantine":        {found: []Report{{Known: true, Now: now, FirstAsked: now + time.Minute, Opened: true}, open, older}, want: Opening{Quarantined: true, Left: wait + time.Minute, Floor: 700}},
		"a floor from the time uses the clock furthest ahead":     {found: []Report{rested, {Known: true, Now: 2 * now, Open: true}, unknown}, want: Opening{Quarantined: true, Floor: uint64((2*now + time.Second).Microseconds()), FloorByClock: true}},
		"a primary that may have been replaced supplies no floor": {found: []Report{rested, open, {Known: true, Now: now, Open: true, Unconfirmed: true}}, want: Opening{Quarantined: true, Floor: byClock, FloorByClock: true}},
		"a counter larger than every clock is the floor":          {found: []Report{rested, {Known: true, Now: now, Open: true, MaxCounter: 1 << 50}, unknown}, want: Opening{Quarantined: true, Floor: 1 << 50, FloorByClock: true}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			if got := tc.policy.Decide(tc.found, wait)[0]; got != tc.want {
				t.Errorf("Decide() = %+v, want %+v", got, tc.want)
			}
		})
	}
}

func TestQuarantineLength_CoversLongestMaxTTLAndDrift(t *testing.T) {
	drift := clock.Drift{Rate: 0.01, Step: time.Second}
	want := 100*time.Second + time.Second + time.Second + clock.Granularity
	for _, maxTTLs := range [][]time.Duration{{100 * time.Second}, {100 * time.Second, 0, time.Second}, {time.Second, 100 * time.Second, 0}} {
		if got := QuarantineLength(drift, maxTTLs); got != want {
			t.Errorf("QuarantineLength(%v) = %v, want %v", maxTTLs, got, want)
		}
	}
}

func TestRememberMaxTTL_OnlyOpenNodeLowersIt(t *testing.T) {
	for _, tc := range []struct {
		remembered, reported time.Duration
		open                 bool
		want                 time.Duration
	}{{5, 9, true, 9}, {5, 9, false, 9}, {9, 5, true, 5}, {9, 5, false, 9}} {
		if got := RememberMaxTTL(tc.remembered, tc.reported, tc.open); got != tc.want {
			t.Errorf("%+v: got %v", tc, got)
		}
	}
}

func TestNeedsForce_IfHeldLocksMayBeMissing(t *testing.T) {
	const length = 10 * time.Second
	open, unused := Report{Known: true, Open: true, Opened: true}, Report{Known: true}
	for name, tc := range map[string]struct {
		node, other Report
		want        bool
	}{
		"an open node":                                    {open, unused, false},
		"a new node in a new fleet":                       {unused, unused, false},
		"a new node among open nodes":                     {unused, open, true},
		"a new node among open nodes, quarantine is over": {Report{Known: true, Now: length}, open, false},
		"a flushed node":                                  {Report{Known: true, Forgot: true, Now: length - 1}, unused, true},
		"a flushed node, quarantine is over":              {Report{Known: true, Forgot: true, Now: length}, unused, false},
		"a restarted node":                                {Report{Known: true, Opened: true}, unused, true},
		"a restarted node, quarantine is over":            {Report{Known: true, Opened: true, Now: length}, unused, true},
	} {
		if got := NeedsForce([]Report{tc.other, tc.node}, 1, length); got != tc.want {
			t.Errorf("%s: NeedsForce = %v, want %v", name, got, tc.want)
		}
	}
}

func TestSameNode_NeedsSameRunAndTag(t *testing.T) {
	nodes := []struct {
		Identity
		want int
	}{
		{Identity{}, -1},
		{Identity{}, -1}, // have not replied
		{Identity{Run: "a"}, -1},
		{Identity{Run: "b"}, -1},
		{Identity{Run: "a"}, 2},
		{Identity{Run: "a"}, 2},
		{Identity{Run: "c", Tag: "x"}, -1},
		{Identity{Run: "c", Tag: "y"}, -1},
		{Identity{Run: "c", Tag: "y"}, 7},
	}
	var ids []Identity
	for i, node := range nodes {
		if ids = append(ids, node.Identity); SameNode(ids, i) != node.want {
			t.Errorf("node %d, %+v: SameNode = %d, want %d", i, node.Identity, SameNode(ids, i), node.want)
		}
	}
}
