package quorum_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A countingNode counts its in-flight acquire requests, and records the peak.
type countingNode struct {
	*memnode.Node
	now, most atomic.Int64
	cost      time.Duration // extra delay for each in-flight acquire
}

func (n *countingNode) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	if batch[0].Kind == quorum.Acquire {
		now := n.now.Add(1)
		defer n.now.Add(-1)
		for most := n.most.Load(); now > most && !n.most.CompareAndSwap(most, now); most = n.most.Load() {
		}
		time.Sleep(time.Duration(now) * n.cost)
	}
	return n.Node.Ask(ctx, batch)
}

// newCountingEngine returns an engine on three countingNodes, each with the given reply delay.
func newCountingEngine(t *testing.T, answer time.Duration) (*quorum.Engine, []*countingNode) {
	t.Helper()
	clk := clock.Process()
	counters, nodes := make([]*countingNode, 3), make([]quorum.Node, 3)
	for i := range nodes {
		counters[i] = &countingNode{Node: memnode.New(fmt.Sprint("mem-", i), clk)}
		counters[i].Delay(answer, 0)
		nodes[i] = counters[i]
	}
	return newEngine(t, nodes, clk), counters
}

// Admission control limits the number of concurrent acquire attempts on a node. Calls beyond the limit wait in a queue, and
// all of them eventually succeed. Extend and Release bypass the queue.
func TestAdmission_LimitsConcurrentAcquiresButNotExtendOrRelease(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const calls, trip = 2000, 20 * ms
		e, nodes := newCountingEngine(t, trip)
		held, err := e.Acquire(t.Context(), "held", "value", terms)
		testkit.Must(t, err)
		var all sync.WaitGroup
		for i := range calls {
			all.Go(func() {
				if _, err := e.Acquire(t.Context(), fmt.Sprint("key-", i), "value", terms); err != nil {
					t.Errorf("call %d: %v", i, err)
				}
			})
		}
		time.Sleep(5 * trip / 2)
		wantWithin(t, "an extension", trip, held.Extend)
		wantWithin(t, "a release", trip, func(ctx context.Context) error { return held.Release(ctx, 0) })
		all.Wait()
		for _, n := range nodes {
			// An attempt returns once it has a quorum, while its request to the last node may still be in flight. A node can
			// therefore see more requests than the admission limit.
			if most := n.most.Load(); most < 256 || most > 1024 {
				t.Errorf("%d attempts at once on one node, want 256 to 1024", most)
			}
		}
	})
}

// The limit on concurrent acquire attempts grows with the estimated round-trip time, so that latency does not cap the
// throughput of distant nodes. Some operations finish without a network round trip, for example because the connection is
// refused. Such an operation must not lower the estimate, and with it the limit.
func TestAdmission_AllowsMoreConcurrentAcquiresWhenRoundTripIsLong(t *testing.T) {
	type test struct {
		nodes int
		last  func(f *fleet, held *quorum.Claim) // runs just before the burst of attempts
	}
	inBubbles(t, map[string]test{
		"after a normal acquire": {3, func(*fleet, *quorum.Claim) {}},
		"after nodes have refused connections": {3, func(f *fleet, _ *quorum.Claim) {
			refuse := func(with error) {
				for _, n := range f.nodes {
					n.Refuse(with)
				}
			}
			refuse(errors.New("connection refused"))
			defer refuse(nil)
			_ = f.acquireFails("refused", terms)
		}},
		"after an extension of a claim that was released": {3, func(f *fleet, held *quorum.Claim) {
			f.release(held)
			_ = held.Extend(f.t.Context())
		}},
		"after the only node was asked as the key's home": {1, func(f *fleet, held *quorum.Claim) {
			f.release(held)
			homeFirst := terms
			homeFirst.HomeFirst = true
			if _, err := f.Acquire(f.t.Context(), key, "home first", homeFirst); err != nil {
				f.t.Error(err)
			}
		}},
	}, func(t *testing.T, tc test) {
		const trip = 200 * ms
		f := newFleet(t, tc.nodes)
		for _, n := range f.nodes {
			n.Delay(trip, 0)
		}
		f.release(f.acquire("first"))
		tc.last(f, f.acquire("second"))
		if took := acquireMany(t, f.Engine, 1200, 0); took > trip*3/2 {
			t.Errorf("1200 calls took %v, where one takes %v", took, trip)
		}
	})
}

// acquireMany starts concurrent Acquire calls, spaced by every, and returns their total duration. All must succeed.
func acquireMany(t *testing.T, e *quorum.Engine, calls int, every time.Duration) time.Duration {
	t.Helper()
	var all sync.WaitGroup
	start := time.Now()
	for i := range calls {
		all.Go(func() {
			if _, err := e.Acquire(t.Context(), fmt.Sprint("key-", i), "value", terms); err != nil {
				t.Errorf("call %d: %v", i, err)
			}
		})
		time.Sleep(every)
	}
	all.Wait()
	return time.Since(start)
}

// The engine starts with a low limit on concurrent attempts, and raises the limit when the first replies reveal a long
// round-trip time. The higher limit must also apply to the calls that are already queued.
func TestAdmission_RaisedLimitAppliesToQueuedCalls(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const trip = 200 * ms
		e, _ := newCountingEngine(t, trip)
		if took := acquireMany(t, e, 1200, 0); took > trip*5/2 {
			t.Errorf("the first 1200 calls took %v, where one takes %v", took, trip)
		}
	})
}

// Replies can be slow because of connection setup or server load instead of network distance. The engine must then keep its
// limit on concurrent attempts, because more attempts would make the replies even slower.
func TestAdmission_DoesNotRaiseLimitWhenSlownessIsNotNetworkLatency(t *testing.T) {
	type test struct{ first, later, cost, every time.Duration }
	inBubbles(t, map[string]test{
		"the first round had to connect": {first: 200 * ms, later: ms},
		"attempts slow each other down":  {first: 60 * ms, later: 60 * ms, cost: ms / 4, every: ms / 5},
	}, func(t *testing.T, tc test) {
		e, nodes := newCountingEngine(t, tc.first)
		_, err := e.Acquire(t.Context(), "first", "value", terms)
		testkit.Must(t, err)
		synctest.Wait()
		for _, n := range nodes {
			n.Delay(tc.later, 0)
			n.cost = tc.cost
		}
		acquireMany(t, e, 2500, tc.every)
		for _, n := range nodes {
			// An attempt returns once it has a quorum, while its request to the last node may still be in flight. A node can
			// therefore see up to twice the admission limit.
			if most := n.most.Load(); most > 1024 {
				t.Errorf("%d concurrent attempts on one node, want at most 512 admitted plus 512 whose vote is in flight", most)
			}
		}
	})
}

// While a majority of the nodes is unresponsive, every call fails within a few timeouts, however many calls are queued.
func TestProveAdmission_QueuedCallsFailWithinFourTimeoutsDuringOutage(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, nodes := newCountingEngine(t, ms)
		for _, n := range nodes[1:] {
			n.Delay(time.Hour, 0)
		}
		var all sync.WaitGroup
		for i := range 20_000 {
			all.Go(func() {
				start := time.Now()
				_, err := e.Acquire(t.Context(), fmt.Sprint("key-", i), "value", terms)
				miss, _ := errors.AsType[*quorum.MissError](err)
				if took := time.Since(start); miss == nil || miss.Reason != quorum.NoQuorum || len(miss.Nodes) != 2 || took > 4*terms.Timeout {
					t.Errorf("call %d: %v after %v, want NoQuorum with two failed nodes within %v", i, err, took, 4*terms.Timeout)
				}
			})
			time.Sleep(terms.Timeout / 2000) // calls arrive at twice the rate at which they are admitted
		}
		all.Wait()
	})
}

func wantWithin(t *testing.T, what string, limit time.Duration, ask func(context.Context) error) {
	t.Helper()
	start := time.Now()
	if err := ask(t.Context()); err != nil || time.Since(start) > limit {
		t.Errorf("%s took %v, error %v; want at most %v", what, time.Since(start), err, limit)
	}
}

// Attempts that poll a held lock (Terms.Poll) have a lower concurrency limit than other attempts. The difference leaves room
// for calls that expect to get their lock, so those calls do not queue behind the polls.
func TestAdmission_PollsDoNotDelayOtherCalls(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, nodes := newCountingEngine(t, 20*ms)
		poll := terms
		poll.Poll = true
		var all sync.WaitGroup
		for i := range 1000 {
			all.Go(func() { _, _ = e.Acquire(t.Context(), fmt.Sprint("key-", i), "value", poll) })
		}
		time.Sleep(75 * ms)
		wantWithin(t, "another call", 20*ms, func(ctx context.Context) error {
			_, err := e.Acquire(ctx, "free", "value", terms)
			return err
		})
		all.Wait()
		if most := nodes[0].most.Load(); most > 256+1 {
			t.Errorf("%d concurrent polls, want at most 128 admitted plus 128 whose last vote is in flight", most)
		}
	})
}

// A call is waiting in the admission queue when its context is canceled or Engine.Retire is called. The call must fail
// without sending anything to the nodes.
func TestAdmission_QueuedCallCanBeCanceled(t *testing.T) {
	type test struct {
		end  func(e *quorum.Engine, cancel func())
		want error
	}
	inBubbles(t, map[string]test{
		"the context is canceled": {func(_ *quorum.Engine, cancel func()) { cancel() }, context.Canceled},
		"the engine is retired":   {func(e *quorum.Engine, _ func()) { e.Retire() }, quorum.ErrClosed},
	}, func(t *testing.T, tc test) {
		e, nodes := newCountingEngine(t, 50*ms)
		busy, free := context.WithCancel(t.Context())
		defer free()
		var all sync.WaitGroup
		for i := range 1024 {
			all.Go(func() { _, _ = e.Acquire(busy, fmt.Sprint("key-", i), "value", terms) })
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		time.Sleep(ms)
		var err error
		all.Go(func() { _, err = e.Acquire(ctx, "late", "value", terms) })
		time.Sleep(ms)
		tc.end(e, cancel)
		all.Wait()
		if !errors.Is(err, tc.want) {
			t.Errorf("error %v, want %v", err, tc.want)
		}
		for _, n := range nodes {
			if slices.ContainsFunc(n.Keys(), func(held memnode.Held) bool { return held.Key == "late" }) {
				t.Error("the canceled call has written its key to a node, want no request")
			}
		}
	})
}

// ErrBusy means that the client is overloaded. Such a failure has the reason Busy, and does not mark the node as down.
func TestErrBusy_DoesNotMarkNodesDown(t *testing.T) {
	busy, errDown := fmt.Errorf("%w: %w", quorum.ErrUnsent, quorum.ErrBusy), errors.New("connection refused")
	type test struct {
		faults []error // by node
		want   quorum.MissReason
	}
	inBubbles(t, map[string]test{
		"all nodes report ErrBusy":        {[]error{busy, busy, busy}, quorum.Busy},
		"two report ErrBusy, one is down": {[]error{busy, busy, errDown}, quorum.Busy},
		"all nodes are down":              {[]error{errDown, errDown, errDown}, quorum.NoQuorum},
	}, func(t *testing.T, tc test) {
		f := newFleet(t, 3)
		held := f.acquire("value")
		for i, fault := range tc.faults {
			f.nodes[i].Refuse(fault)
		}
		for range 5 {
			_, err := f.Acquire(t.Context(), "another", "value", terms)
			wantReason(t, "acquire", err, tc.want)
			// Inspect waits for every node, whereas Acquire may return before its request has reached all of them.
			if _, err := f.Inspect(t.Context(), key, sec); err != nil {
				t.Error(err)
			}
		}
		wantReason(t, "extend", held.Extend(t.Context()), tc.want)
		wantReason(t, "release", held.Release(t.Context(), 0), tc.want)
		for i, n := range f.Nodes() {
			if n.Down != !errors.Is(tc.faults[i], quorum.ErrBusy) {
				t.Errorf("node %d: Down = %v, want true only for errors other than ErrBusy", i, n.Down)
			}
		}
	})
}

func wantReason(t *testing.T, what string, err error, want quorum.MissReason) {
	t.Helper()
	if miss, missed := errors.AsType[*quorum.MissError](err); !missed || miss.Reason != want {
		t.Errorf("%s: error %v, want one with reason %d", what, err, want)
	}
}
