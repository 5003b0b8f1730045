package rules

import (
	"testing"
	"time"
)

func held(value uint64) Counter { return Counter{Value: value, Held: true} }
func gone(value uint64) Counter { return Counter{Value: value} }

func TestSettleToken_NeedsGreatestCounterOnMajorityThatHoldsValue(t *testing.T) {
	for name, tc := range map[string]struct {
		counters       []Counter
		atLeast, token uint64
		settled        bool
	}{
		"all nodes agree":                            {[]Counter{held(7), held(7), held(7)}, 0, 7, true},
		"a majority agrees":                          {[]Counter{held(7), gone(0), held(7)}, 0, 7, true},
		"a minority has a smaller counter":           {[]Counter{held(7), held(6), held(7)}, 0, 7, true},
		"a minority has a greater counter":           {[]Counter{held(7), held(8), held(7)}, 0, 8, false},
		"a node without the value has a greater one": {[]Counter{held(7), gone(8), held(7)}, 0, 8, false},
		"the key may have expired on a node":         {[]Counter{held(7), held(6), gone(7)}, 0, 7, false},
		"half of the nodes is no majority":           {[]Counter{held(7), held(7), held(6), held(6)}, 0, 7, false},
		"the counters are below the least token":     {[]Counter{held(7), held(7), held(7)}, 8, 8, false},
		"the counters have reached the least token":  {[]Counter{held(8), held(8), held(7)}, 8, 8, true},
		"the nodes do not support tokens":            {[]Counter{held(0), held(0), gone(0)}, 0, 0, true},
	} {
		if token, settled := SettleToken(tc.counters, tc.atLeast); token != tc.token || settled != tc.settled {
			t.Errorf("%s: token %d, settled = %v; want %d and %v", name, token, settled, tc.token, tc.settled)
		}
	}
}

// The nodes' time is 10 s, or 10,000,000 in the unit of counters.
func TestLeastNewToken_ExceedsCountersAndCapsProposal(t *testing.T) {
	for name, tc := range map[string]struct{ greatest, proposal, want uint64 }{
		"the proposal is greater":               {7, 10_000_000, 10_000_000},
		"the proposal equals a counter":         {7, 7, 8},
		"the proposal is from the future":       {7, MaxToken - 1, 11_000_000},
		"a counter is ahead of the nodes' time": {50_000_000, MaxToken - 1, 50_000_001},
	} {
		if got := LeastNewToken([]Counter{held(1), gone(tc.greatest), held(2)}, tc.proposal, 10*time.Second); got != tc.want {
			t.Errorf("%s: %d, want %d", name, got, tc.want)
		}
	}
}

func TestLatestToken_NeedsSameCounterOnMajorityThatHoldsValue(t *testing.T) {
	for name, tc := range map[string]struct {
		counters []Counter
		want     uint64
	}{
		"a majority agrees":             {[]Counter{held(9), held(8), held(8)}, 8},
		"the counters differ":           {[]Counter{held(9), held(8), held(7)}, 0},
		"a node may have a stale value": {[]Counter{held(9), held(8), gone(8)}, 0},
	} {
		if got, _ := LatestToken(tc.counters); got != tc.want {
			t.Errorf("%s: %d, want %d", name, got, tc.want)
		}
	}
}
