package memnode_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
)

// nextToken acquires and releases a key, and returns the fencing token.
func nextToken(t *testing.T, n *memnode.Node, key string, hint uint64, maxTTL time.Duration) uint64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	answers := n.Ask(ctx, []quorum.Op{
		{Kind: quorum.Acquire, Key: key, Value: "v", TTL: time.Second, TokenHint: hint, MaxTTL: maxTTL},
		{Kind: quorum.Release, Key: key, Value: "v"},
	})
	if answers[0].Verdict != quorum.Mine || answers[1].Verdict != quorum.Mine {
		t.Fatalf("answers = %+v, want Mine twice", answers)
	}
	return answers[0].Token
}

// A key's fencing tokens keep increasing across counter expiry, clock steps, restarts and changes of MaxTTL.
func TestTokens_NeverRepeat(t *testing.T) {
	const maxTTL = 10 * time.Second
	tests := map[string]func(t *testing.T, n *memnode.Node){
		"at once":                         func(*testing.T, *memnode.Node) {},
		"within the period":               func(*testing.T, *memnode.Node) { time.Sleep(time.Second) },
		"in the next period":              func(*testing.T, *memnode.Node) { time.Sleep(maxTTL) },
		"just before the counter expires": func(*testing.T, *memnode.Node) { time.Sleep(2*maxTTL - 1) },
		"just as the counter expires":     func(*testing.T, *memnode.Node) { time.Sleep(2 * maxTTL) },
		"long after":                      func(*testing.T, *memnode.Node) { time.Sleep(time.Hour) },
		"with the clock set forward":      func(_ *testing.T, n *memnode.Node) { n.StepClock(time.Hour) },
		"with the clock set back":         func(_ *testing.T, n *memnode.Node) { n.StepClock(-time.Hour) },
		"with the clock set forward and back": func(t *testing.T, n *memnode.Node) {
			n.StepClock(time.Hour)
			nextToken(t, n, "other", 1, maxTTL)
			n.StepClock(-time.Hour)
		},
		"after a restart with all data": func(_ *testing.T, n *memnode.Node) {
			n.Kill(true)
			time.Sleep(time.Hour)
			n.Restart()
		},
		"after a longer TTL":           func(t *testing.T, n *memnode.Node) { nextToken(t, n, "other", 1, time.Minute) },
		"after a longer TTL, and long": func(t *testing.T, n *memnode.Node) { nextToken(t, n, "other", 1, time.Minute); time.Sleep(time.Hour) },
		"after other keys in each period": func(t *testing.T, n *memnode.Node) {
			for i := range 10 {
				time.Sleep(maxTTL / 2)
				nextToken(t, n, fmt.Sprint("other ", i), 1, maxTTL)
			}
		},
	}
	for name, meanwhile := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := memnode.New("mem-1", clock.Process())
				defer n.Close()
				first := nextToken(t, n, "key", 1_000_000, maxTTL)
				meanwhile(t, n)
				if second := nextToken(t, n, "key", 1, maxTTL); first != 1_000_000 || second <= first {
					t.Errorf("tokens %d and %d, want 1000000 and a larger one", first, second)
				}
			})
		})
	}
}

// The node divides time into numbered periods of length MaxTTL, and raises its token floor as the periods pass, so that the
// floor covers expired counters. With a slightly longer MaxTTL, the current period can keep its number although its
// boundaries move. A counter then expires only one period later instead of two. The key's next token must still be greater
// than the expired counter.
func TestTokens_IncreaseAfterSlightlyLongerMaxTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const maxTTL = 10 * time.Second
		n := memnode.New("mem-1", clock.Process())
		defer n.Close()
		number := int64(n.Time()/maxTTL) + 1
		// Sleep until the period with this number begins, as measured with the longer MaxTTL.
		time.Sleep(time.Duration(number*int64(maxTTL+1)) - n.Time())
		first := nextToken(t, n, "key", 1_000_000, maxTTL)
		nextToken(t, n, "other", 1, maxTTL+1)
		time.Sleep(quorum.CounterTTLFactor * maxTTL)
		if second := nextToken(t, n, "key", 1, maxTTL); second <= first {
			t.Errorf("tokens %d and %d, want the second to be larger", first, second)
		}
	})
}

// The first token of a new key must exceed every counter that may have expired, because one of them might have been this
// key's. An unexpired counter belongs to another key, so it must not raise the new key's token.
func TestTokens_NewKeysTokenIsNotRaisedByLiveCountersOfOtherKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const maxTTL = 10 * time.Second
		n := memnode.New("mem-1", clock.Process())
		defer n.Close()
		nextToken(t, n, "key", 1_000_000, maxTTL)
		if got := nextToken(t, n, "fresh", 5, maxTTL); got != 5 {
			t.Errorf("a new key in the same period got token %d, want 5", got)
		}
		time.Sleep(maxTTL)
		if got := nextToken(t, n, "fresh in the next", 5, maxTTL); got != 5 {
			t.Errorf("a new key in the next period got token %d, want 5", got)
		}
	})
}

// The counters of keys that are never used again must not accumulate.
func TestCounters_AreRemovedAfterExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnode.New("mem-1", clock.Process())
		defer n.Close()
		for i := range 10_000 {
			nextToken(t, n, fmt.Sprint("key ", i), 5, 10*time.Millisecond)
			time.Sleep(time.Millisecond)
		}
		if left := n.Counted(); left > 200 {
			t.Errorf("%d counters remain, want at most 200: only those of the last 20ms are live", left)
		}
	})
}
