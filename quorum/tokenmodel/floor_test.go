package tokenmodel_test

import "testing"

// A node's floor is the value above which it starts a fencing counter that it does not have. The model assumes that the
// floor has risen to a counter's value by the time that counter expires. This file checks the assumption separately, for one
// node and one lock, with arbitrary traffic on other locks and arbitrary clock steps.
//
// A period lasts tmax (the longest TTL), which is two time units here. A counter is therefore used either at the start of a
// period or in the middle.
const (
	tmax     = 2
	lastTime = 11
	topToken = 4
)

// A counterState is what a node stores to issue one lock's fencing tokens.
type counterState struct {
	now     int
	period  int // the period in which cur and prev were last rotated
	cur     int // the largest token stored in that period
	prev    int // the largest token stored in the period before
	floor   int // the largest token stored in all earlier periods
	counter int // the lock's counter
	expires int // when the counter expires
	last    int // the largest token ever issued for the lock; only the test knows it
}

// A rotation is the rule for rotating cur, prev and floor, or a flawed variant of it.
type rotation struct {
	life    int  // how long a counter lives after its last use
	anyNext bool // flaw: treat any change of period as a step to the next period
}

// rotate brings cur, prev and floor up to the current period.
func (r rotation) rotate(k *counterState) {
	switch now := k.now / tmax; {
	case now == k.period:
	case now == k.period+1 || r.anyNext:
		k.period, k.floor, k.prev, k.cur = now, max(k.floor, k.prev), k.cur, 0
	default:
		k.period, k.floor, k.prev, k.cur = now, max(k.floor, k.prev, k.cur), 0, 0
	}
}

// votes returns the state after a vote with the given token, and whether the node would issue that token.
func (r rotation) votes(k counterState, token int) (counterState, bool) {
	r.rotate(&k)
	least := k.floor
	if k.now < k.expires {
		least = max(least, k.counter)
	}
	if token <= least {
		return k, false
	}
	k.counter, k.expires, k.cur = token, k.now+r.life, max(k.cur, token)
	return k, true
}

// otherStores returns the state after a vote for another lock.
func (r rotation) otherStores(k counterState, token int) counterState {
	r.rotate(&k)
	k.cur = max(k.cur, token)
	return k
}

// lowest explores every reachable state. It returns the smallest difference between a token and the largest earlier token,
// and the number of states.
func (r rotation) lowest() (least, states int) {
	least = topToken
	seen := map[counterState]bool{{}: true}
	for queue := []counterState{{}}; len(queue) > 0; queue = queue[1:] {
		k := queue[0]
		reach := func(next counterState) {
			if !seen[next] {
				seen[next] = true
				queue = append(queue, next)
			}
		}
		for now := range lastTime + 1 { // the clock may also step back
			later := k
			later.now = now
			reach(later)
		}
		for token := 1; token <= topToken; token++ {
			if next, ok := r.votes(k, token); ok {
				least = min(least, token-k.last)
				next.last = max(next.last, token)
				reach(next)
			}
			reach(r.otherStores(k, token))
		}
	}
	return least, len(seen)
}

func TestTokenFloor_KeepsTokensIncreasingAcrossCounterExpiry(t *testing.T) {
	skipIfShortOrUnderRace(t)
	tests := map[string]struct {
		rule rotation
		want bool // whether the lock's tokens always increase
	}{
		"as designed":                         {rotation{life: 2 * tmax}, true},
		"counters live too short":             {rotation{life: 2*tmax - 1}, false},
		"a leap counts as a step to the next": {rotation{life: 2 * tmax, anyNext: true}, false},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			least, states := tc.rule.lowest()
			t.Logf("%d states; from one token to the next, at least %d", states, least)
			if got := least > 0; got != tc.want {
				t.Errorf("%+v: tokens only rise: %v, want %v", tc.rule, got, tc.want)
			}
		})
	}
}
