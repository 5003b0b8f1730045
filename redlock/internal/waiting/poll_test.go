package waiting

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

// A Locker that waits for many keys polls each of them less often, as long as it can rely on announcements of releases.
func TestPollAt_IntervalGrowsWithNumberOfKeys(t *testing.T) {
	const ms, ttl, delay = time.Millisecond, 10 * time.Second, 800 * time.Millisecond
	tests := map[string]struct {
		keys    int
		silent  bool // the key's home node has not confirmed the subscription
		holder  string
		ends    time.Duration // the holder's remaining TTL; 0 if unknown
		ttl     time.Duration
		atLeast time.Duration
		atMost  time.Duration
	}{
		"10 keys: the normal interval":                               {keys: 10, ttl: ttl, atLeast: delay, atMost: delay},
		"100 keys: aligned with other polls":                         {keys: 100, ttl: ttl, atLeast: delay - pollTick, atMost: delay},
		"2000 keys: a longer interval":                               {keys: 2000, ttl: ttl, atLeast: delay + 700*ms, atMost: delay + 750*ms},
		"30000 keys: before the waiter list entry expires":           {keys: 30_000, ttl: ttl, atLeast: 2350 * ms, atMost: 2400 * ms},
		"30000 keys: when the holder's TTL ends":                     {keys: 30_000, ttl: ttl, ends: 1500 * ms, atLeast: 1500 * ms, atMost: 1510 * ms},
		"30000 keys: normal without a subscription to the home node": {keys: 30_000, ttl: ttl, silent: true, atLeast: delay - pollTick, atMost: delay},
		"30000 keys: normal if another library holds the lock":       {keys: 30_000, ttl: ttl, holder: "redsync", atLeast: delay - pollTick, atMost: delay},
		"30000 keys: at most half of the TTL":                        {keys: 30_000, ttl: 2 * time.Second, atLeast: time.Second - pollTick, atMost: time.Second},
	}
	for when, tc := range tests {
		t.Run(when, func(t *testing.T) {
			q := queues()
			q.Announces = func(value string) bool { return value != "redsync" }
			for i := range tc.keys {
				q.queueOf(fmt.Sprint("key-", i))
			}
			w := &watch{rank: func(node int) int { return node }, need: 1, listening: map[int]bool{0: true, 1: true}}
			if tc.silent {
				delete(w.listening, 0)
			}
			c := &Call{Params: &quorum.Terms{TTL: tc.ttl}}
			now := clock.Instant(123_456_789_012)
			got := q.pollAt(now, c, &quorum.MissError{Reason: quorum.Held, Holder: tc.holder, RetryAfter: tc.ends}, w, delay).Sub(now)
			if got < tc.atLeast || got > tc.atMost {
				t.Errorf("the next poll is after %v, want %v to %v", got, tc.atLeast, tc.atMost)
			}
		})
	}
}
