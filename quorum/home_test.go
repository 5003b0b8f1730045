package quorum_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
)

// ranked returns an engine and its three nodes, sorted by their rank for the key "job". The first node is the key's home
// node, which waiters try before the others.
func ranked(t *testing.T, configure ...func(*quorum.Config)) (*quorum.Engine, []*memnode.Node) {
	t.Helper()
	clk := clock.Process()
	nodes := memnode.Cluster(3, clk)
	e := newEngine(t, nodes, clk, configure...)
	byRank := make([]*memnode.Node, 3)
	for i, node := range nodes {
		byRank[e.Rank("job", i)] = node.(*memnode.Node)
	}
	return e, byRank
}

// A waiter first tries a single node, the key's home node, and goes to sleep if that node has another client's value. The
// value may belong to an acquire attempt that then fails. When that attempt removes its value, it must wake the waiter.
func TestAcquire_FailedAttemptWakesWaitersItBlocked(t *testing.T) {
	const soon, later = 5 * time.Millisecond, 10 * time.Millisecond
	waits := &quorum.Waiter{ID: "us"}
	type test struct {
		held   [3]string // the values that other clients have on the nodes, in order of rank
		waiter *quorum.Waiter
		down   bool // the home node is down
		leaves bool // the caller gives up before the other nodes have answered
		wakes  bool
	}
	inBubbles(t, map[string]test{
		"the votes are split":                                {held: [3]string{"", "a", "b"}, wakes: true},
		"the lock is held without its home":                  {held: [3]string{"", "a", "a"}, wakes: true},
		"the home is down":                                   {held: [3]string{"", "", "b"}, down: true, wakes: true},
		"the caller gives up":                                {leaves: true, wakes: true},
		"the caller gives up, and its home has a leftover":   {held: [3]string{"leftover", "", ""}, leaves: true, wakes: true},
		"the attempt is a waiter's, which retries by itself": {held: [3]string{"", "a", "b"}, waiter: waits, wakes: false},
	}, func(t *testing.T, test test) {
		e, nodes := ranked(t)
		for i, value := range test.held {
			if value != "" {
				nodes[i].Put("job", value, time.Hour)
			}
		}
		first := nodes[0] // the node that a waiter tries first
		if test.down {
			first = nodes[1]
			nodes[0].Kill(true)
		}
		nodes[1].Delay(0, later)
		nodes[2].Delay(0, later)
		var mu sync.Mutex
		var heard []quorum.Announcement
		_, stop := e.Listen("job", "them", func(_ int, a quorum.Announcement) {
			mu.Lock()
			defer mu.Unlock()
			heard = append(heard, a)
		})
		defer stop()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		time.AfterFunc(soon, func() {
			first.Ask(t.Context(), []quorum.Op{{
				Kind: quorum.Acquire, Key: "job", Value: "theirs", TTL: time.Hour, Waiter: &quorum.Waiter{ID: "them"},
			}})
			if test.leaves {
				cancel()
			}
		})
		if _, err := e.Acquire(ctx, "job", "ours", quorum.Terms{TTL: time.Hour, Timeout: time.Second, Waiter: test.waiter}); err == nil {
			t.Fatal("Acquire = nil, want an error")
		}
		time.Sleep(time.Second)
		mu.Lock()
		defer mu.Unlock()
		if woken := slices.Contains(heard, quorum.Announcement{Kind: quorum.Freed, Waiter: "them"}); woken != test.wakes {
			t.Errorf("waiter woken = %t, want %t; announcements: %v", woken, test.wakes, heard)
		}
		for i, node := range nodes {
			for _, key := range node.Keys() {
				if key.Value != test.held[i] {
					t.Errorf("the attempt has left %+v", key)
				}
			}
		}
	})
}

// When a caller retries, the value of its previous attempt may still be on the home node, because the request that removes
// the value is in flight. If the caller lists that value in Terms.Leftovers, the new attempt must not mistake it for another
// holder and give up.
func TestHomeFirst_AcquireSucceedsDespiteCallersOwnLeftoverValue(t *testing.T) {
	for leftover, free := range map[string]bool{"ours": true, "theirs": false, "": false} {
		synctest.Test(t, func(t *testing.T) {
			e, nodes := ranked(t)
			nodes[0].Put("job", "ours", time.Hour)
			terms := quorum.Terms{
				TTL: time.Hour, Timeout: time.Second, HomeFirst: true, Leftovers: [2]string{"", leftover}, Waiter: &quorum.Waiter{ID: "us"},
			}
			if _, err := e.Acquire(t.Context(), "job", "new", terms); (err == nil) != free {
				t.Errorf("home has %q, leftover is %q: Acquire = %v, want success only if the two are equal", "ours", leftover, err)
			}
		})
	}
}

// With HomeFirst, Acquire first sends a request to the key's home node alone. That node replies too slowly, so Acquire sends
// a second request to all nodes, and then fails. The second request wrote nothing on the home node, but the first may have
// written the value. The cleanup must therefore send a release to the home node too.
func TestHomeFirst_FailedAcquireRemovesKeyWrittenBySlowFirstRequest(t *testing.T) {
	inBubbles(t, map[string]quorum.Answer{
		"the second request is not sent": {Err: fmt.Errorf("%w: %w", quorum.ErrUnsent, quorum.ErrBusy)},
		"the second request is late":     {Verdict: quorum.Late},
		"the node is in quarantine":      {Verdict: quorum.Quarantined},
	}, func(t *testing.T, further quorum.Answer) {
		f := newFleet(t, 3)
		for i, n := range f.nodes {
			n.Delay(ms, 0)
			if f.Rank(key, i) == 1 {
				n.Put(key, "somebody else's", 200*ms)
			}
			acquires := 0
			f.reply(i+1, func(op quorum.Op, ask func() quorum.Answer) quorum.Answer {
				if op.Kind == quorum.Acquire && op.Key == key {
					if acquires++; acquires > 1 {
						return further
					}
					time.Sleep(50 * ms)
				}
				return ask()
			})
		}
		first := f.mustClaim(f.Acquire(t.Context(), "another", "value", terms)) // the engine learns how long a round takes
		f.release(first)
		homeFirst := terms
		homeFirst.HomeFirst = true
		_ = f.acquireFails("mine", homeFirst)
		f.sleepUntil(2 * sec)
		f.wantValues("- - -", "after a failed attempt")
	})
}
