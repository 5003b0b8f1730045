package waiting

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// When very many polls are due at once, the engine queues them. A call that tries only once must not wait behind a queued
// poll for the same key.
func TestBegin_SingleAttemptDoesNotWaitForQueuedPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clk := clock.Process()
		nodes := memnode.Cluster(3, clk)
		for _, node := range nodes {
			node.(*memnode.Node).Delay(100*time.Millisecond, 0)
		}
		e, err := quorum.NewEngine(nodes, quorum.Config{Clock: clk})
		testkit.Must(t, err)
		q := New(Config{Engine: e, Clock: clk, Calls: new(sync.WaitGroup)})
		params := quorum.Terms{TTL: time.Minute, Timeout: time.Second, Poll: true}
		attempt := func(c *Call, ask func() (*quorum.Claim, error)) {
			if q.Begin(t.Context(), c, "job") == nil {
				claim, err := ask()
				q.End(c, "job", claim, err)
			}
		}
		ask := func(key string) func() (*quorum.Claim, error) {
			return func() (*quorum.Claim, error) { return e.Acquire(t.Context(), key, "value", params) }
		}
		var polls sync.WaitGroup
		for i := range 1000 {
			polls.Go(func() { _, _ = ask(fmt.Sprint("key-", i))() })
		}
		synctest.Wait()
		polls.Go(func() { attempt(&Call{Params: &params, Try: Try{Poll: true}}, ask("job")) })
		synctest.Wait()
		start := time.Now()
		attempt(&Call{}, func() (*quorum.Claim, error) { return nil, context.Canceled })
		if took := time.Since(start); took > 0 {
			t.Errorf("the single attempt waited %v before it started, want 0", took)
		}
		polls.Wait()
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	})
}

// Concurrent calls for one key normally share the result of one attempt. An attempt that only the key's home node has
// refused is inconclusive, because the other nodes were not asked. Waiting calls may share such a result, since their next
// attempt asks all nodes. A call that tries only once has no next attempt, so it must make its own.
func TestBegin_OnlyWaitingCallsReuseAttemptRefusedByHomeNode(t *testing.T) {
	for who, waiter := range map[string]*quorum.Waiter{"a waiting call": {ID: "us"}, "a call that tries once": nil} {
		synctest.Test(t, func(t *testing.T) {
			q, asked := queues(), 0
			attempt := func(waiter *quorum.Waiter) {
				c := &Call{Try: Try{Waiter: waiter}}
				if q.Begin(t.Context(), c, "job") != nil {
					return
				}
				time.Sleep(time.Millisecond)
				asked++
				q.End(c, "job", nil, &quorum.MissError{Reason: quorum.Held, Holder: "other", AtHome: true})
			}
			var all sync.WaitGroup
			all.Go(func() { attempt(&quorum.Waiter{ID: "us"}) })
			synctest.Wait()
			// Two calls begin during the first attempt. One of them makes the second attempt, and the other may share its
			// refusal.
			all.Go(func() { attempt(waiter) })
			attempt(waiter)
			all.Wait()
			if want := map[bool]int{true: 2, false: 3}[waiter != nil]; asked != want {
				t.Errorf("%s: %d attempts were made, want %d", who, asked, want)
			}
		})
	}
}
