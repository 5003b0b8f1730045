package quorum

import (
	"testing"
	"time"
)

// GuardRules.decide takes the restart guard state of every node. The test checks its decision for the first node: how long
// the node stays in quarantine, and the node's token floor. The token floor is the value from which the node's fencing
// counters continue after the quarantine.
func TestGuardRules_ComputeRemainingQuarantineAndMinimumTokenFromNodeStates(t *testing.T) {
	const wait, now = 10 * time.Second, time.Hour
	var (
		unknown = guardReport{}
		open    = guardReport{known: true, now: now, GuardState: GuardState{Open: true, Opened: true, MaxCounter: 700}}
		older   = guardReport{known: true, now: now, GuardState: GuardState{Open: true, Opened: true, MaxCounter: 500}}
		fresh   = guardReport{known: true, now: now, GuardState: GuardState{FirstAsked: now, Uptime: wait}}
		young   = guardReport{known: true, now: now, GuardState: GuardState{FirstAsked: now, Uptime: wait - 3*time.Second}}
		reborn  = guardReport{known: true, now: now, GuardState: GuardState{FirstAsked: now - 4*time.Second, Opened: true, Uptime: wait}}
		rested  = guardReport{known: true, now: now, GuardState: GuardState{FirstAsked: now - wait, Opened: true, Uptime: wait, MaxCounter: 900}}
		forgot  = guardReport{known: true, now: now, GuardState: GuardState{FirstAsked: now, Forgot: true, Uptime: wait}}
	)
	byClock := micros(now + MaxTokenLead)
	tests := map[string]struct {
		rules GuardRules
		found []guardReport
		want  openDecision
	}{
		"an open node is not quarantined":                        {found: []guardReport{open, rested, rested}},
		"an unreachable node gets no decision":                   {found: []guardReport{unknown, rested, rested}},
		"a restarted node waits out its quarantine":              {found: []guardReport{reborn, open, older}, want: openDecision{quarantined: true, left: 6 * time.Second, floor: 700}},
		"the floor is the largest counter of the other nodes":    {found: []guardReport{rested, open, older}, want: openDecision{quarantined: true, floor: 700}},
		"without a majority of open nodes the floor is the time": {found: []guardReport{rested, open, unknown}, want: openDecision{quarantined: true, floor: byClock, floorByClock: true}},
		"a single node's floor is the time":                      {found: []guardReport{rested}, want: openDecision{quarantined: true, floor: byClock, floorByClock: true}},
		"an unused fleet opens at once":                          {found: []guardReport{fresh, fresh, fresh}, want: openDecision{quarantined: true, fresh: true, floor: byClock, floorByClock: true}},
		"an unused fleet waits for its youngest node":            {found: []guardReport{fresh, young, fresh}, want: openDecision{quarantined: true, left: 3 * time.Second, floor: byClock, floorByClock: true}},
		"full quarantine if another node was open before":        {found: []guardReport{fresh, fresh, rested}, want: openDecision{quarantined: true, left: wait, floor: byClock, floorByClock: true}},
		"full quarantine if a node is known to have lost data":   {found: []guardReport{fresh, forgot, fresh}, want: openDecision{quarantined: true, left: wait, floor: byClock, floorByClock: true}},
		"full quarantine if a node is unreachable":               {found: []guardReport{fresh, fresh, unknown}, want: openDecision{quarantined: true, left: wait, floor: byClock, floorByClock: true}},
		"full quarantine for a single new node":                  {found: []guardReport{fresh}, want: openDecision{quarantined: true, left: wait, floor: byClock, floorByClock: true}},
		"full quarantine under the strict policy":                {rules: GuardRules{Strict: true}, found: []guardReport{fresh, fresh, fresh}, want: openDecision{quarantined: true, left: wait, floor: byClock, floorByClock: true}},
		"StrictTokens waits if the floor would be the time":      {rules: GuardRules{StrictTokens: true}, found: []guardReport{rested, open, unknown}, want: openDecision{quarantined: true, left: NoExpiry, floor: byClock, floorByClock: true}},
		"StrictTokens opens with the other nodes' counters":      {rules: GuardRules{StrictTokens: true}, found: []guardReport{rested, open, older}, want: openDecision{quarantined: true, floor: 700}},
		"a clock that is set back prolongs the quarantine":       {found: []guardReport{{known: true, now: now, GuardState: GuardState{FirstAsked: now + time.Minute, Opened: true}}, open, older}, want: openDecision{quarantined: true, left: wait + time.Minute, floor: 700}},
		"a floor from the time uses the clock furthest ahead":    {found: []guardReport{rested, {known: true, now: 2 * now, GuardState: GuardState{Open: true}}, unknown}, want: openDecision{quarantined: true, floor: micros(2*now + MaxTokenLead), floorByClock: true}},
		"a counter larger than every clock is the floor":         {found: []guardReport{rested, {known: true, now: now, GuardState: GuardState{Open: true, MaxCounter: 1 << 50}}, unknown}, want: openDecision{quarantined: true, floor: 1 << 50, floorByClock: true}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			if got := tc.rules.decide(tc.found, wait)[0]; got != tc.want {
				t.Errorf("decide() = %+v, want %+v", got, tc.want)
			}
		})
	}
}
