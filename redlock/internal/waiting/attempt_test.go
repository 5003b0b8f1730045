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
)

// Very many polls at once stand in line. Who tries once has a line of its own, and does not wait for one of them.
func TestNobodyWaitsForAPollThatStandsInLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clk := clock.Process()
		nodes := memnode.Cluster(3, clk)
		for _, node := range nodes {
			node.(*memnode.Node).Delay(100*time.Millisecond, 0)
		}
		e, err := quorum.NewEngine(nodes, quorum.Config{Clock: clk})
		if err != nil {
			t.Fatal(err)
		}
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
			t.Errorf("it waits for %v before it asks", took)
		}
		polls.Wait()
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	})
}

// A waiting call that one node has refused asks all others next. A call that tries once would not.
func TestOneNodesRefusalIsOnlyForThoseWhoWait(t *testing.T) {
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
			// Two calls begin during that attempt. Either one makes the second attempt, and the other gets its refusal.
			all.Go(func() { attempt(waiter) })
			attempt(waiter)
			all.Wait()
			if want := map[bool]int{true: 2, false: 3}[waiter != nil]; asked != want {
				t.Errorf("%s: %d attempts were made, want %d", who, asked, want)
			}
		})
	}
}
