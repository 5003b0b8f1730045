package quorum_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
)

// A journal is an observer that writes down which nodes go down and come up.
type journal struct {
	mu    sync.Mutex
	lines []string
}

func (j *journal) add(format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lines = append(j.lines, fmt.Sprintf(format, args...))
}

func (j *journal) observer() quorum.Observer {
	return quorum.Observer{
		Down: func(node string, err error) { j.add("%s down: %v", node, err) },
		Up:   func(node string) { j.add("%s up", node) },
	}
}

func (j *journal) want(t *testing.T, lines ...string) {
	t.Helper()
	j.mu.Lock()
	defer j.mu.Unlock()
	if got, want := strings.Join(j.lines, "\n"), strings.Join(lines, "\n"); got != want {
		t.Errorf("the observer was told:\n%s\nwant:\n%s", got, want)
	}
}

// openBreakers lets three extensions time out on the unreachable nodes. When it returns, the circuit breakers of those nodes
// have just opened, so the nodes are suspended.
func (f *fleet) openBreakers(claim *quorum.Claim) {
	f.t.Helper()
	for range 3 {
		next := f.now() + terms.Timeout
		_ = claim.Extend(f.t.Context())
		f.sleepUntil(next)
	}
}

// After three consecutive failures, a node is suspended: it gets no requests until its backoff has elapsed, and then a
// single trial request. A successful reply ends the suspension.
func TestSuspension_SkipsFailingNodeUntilTrialRequestSucceeds(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var j journal
		f := newFleet(t, 3, withObserver(j.observer()))
		claim := f.acquire("a")
		f.nodes[2].Cut()
		f.openBreakers(claim)
		const down = "mem-3 down: node mem-3: context deadline exceeded"
		j.want(t, down)
		asks := len(f.taps[2].asked())

		for range 5 { // all within the backoff of 100ms
			f.extend(claim)
			f.sleepUntil(f.now() + 19*ms)
		}
		if got := len(f.taps[2].asked()); got != asks {
			t.Errorf("the suspended node was asked %d times", got-asks)
		}

		f.sleepUntil(f.now() + 5*ms)
		for range 5 { // only one of these is the trial request
			f.extend(claim)
		}
		if got := len(f.taps[2].asked()) - asks; got != 1 {
			t.Errorf("after its pause the node was asked %d times at once, want once", got)
		}

		f.nodes[2].Restore()
		f.sleepUntil(f.now() + 2*sec)
		f.extend(claim)
		j.want(t, down, "mem-3 up")
		f.sleepUntil(f.now() + ms)
		before := len(f.taps[2].asked())
		_ = claim.Extend(t.Context())
		synctest.Wait()
		if got := len(f.taps[2].asked()) - before; got != 1 {
			t.Errorf("the node that is back was asked %d times, want once", got)
		}
	})
}

// The engine normally skips suspended nodes. If the other nodes are too few to form a quorum, the suspended nodes get the
// request too: they may have recovered, and without them the operation would certainly fail.
func TestSuspension_SuspendedNodeGetsRequestIfQuorumNeedsIt(t *testing.T) {
	type test struct {
		size, votes int
		down        []int
		asked       bool // whether the suspended nodes get the request
	}
	inBubbles(t, map[string]test{
		"one of three":             {3, 0, []int{3}, false},
		"two of three":             {3, 0, []int{2, 3}, true},
		"two of five, four needed": {5, 4, []int{1, 2}, true},
		"one of three, all needed": {3, 3, []int{3}, true},
		"the only one":             {1, 0, []int{1}, true},
		"one of five, four needed": {5, 4, []int{5}, false},
	}, func(t *testing.T, tc test) {
		f := newFleet(t, tc.size, withVotes(tc.votes))
		claim := f.acquire("a")
		f.each((*memnode.Node).Cut, tc.down...)
		f.openBreakers(claim)
		f.each((*memnode.Node).Restore, tc.down...)
		err := claim.Extend(t.Context())
		synctest.Wait()
		if err != nil {
			t.Errorf("Extend = %v, want nil: all nodes have recovered", err)
		}
		for _, i := range tc.down {
			asks := f.taps[i-1].asked(quorum.Extend)
			last := asks[len(asks)-1].from
			if got := last == f.clock.Now(); got != tc.asked {
				t.Errorf("node %d was asked = %v, want %v", i, got, tc.asked)
			}
		}
	})
}

// The error names every failed node and its cause, including nodes that were skipped because they are suspended.
func TestMissError_IncludesSuspendedNodes(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		f := newFleet(t, 5, withVotes(3))
		claim := f.acquire("a")
		f.each((*memnode.Node).Cut, 1, 2)
		f.openBreakers(claim)
		f.nodes[3].Refuse(&quorum.NodeError{Node: "mem-4", Code: "NOAUTH", Permanent: true, Err: errors.New("NOAUTH authentication required")})
		f.nodes[4].Delay(0, ms) // so that the other nodes reply first
		miss := f.acquireFails("b", terms)
		want := "3 of 5 nodes failed, and the quorum is 3" +
			"; nodes mem-1, mem-2: context deadline exceeded" +
			"; node mem-4: NOAUTH authentication required"
		if got := miss.Error(); got != want {
			t.Errorf("Error() = %q, want %q", got, want)
		}
		if !errors.Is(miss, quorum.ErrSuspended) {
			t.Errorf("the miss is not ErrSuspended to errors.Is: %v", miss)
		}
		var node *quorum.NodeError
		if !errors.As(miss, &node) || node.Node != "mem-1" {
			t.Errorf("errors.As gives %v, want the first node's failure", node)
		}
		if miss.Permanent() {
			t.Error("Permanent() = true for one of five nodes")
		}
	})
}

// A suspended node still receives releases, in the background.
func TestRelease_ReachesSuspendedNodes(t *testing.T) {
	onFleet(t, 3, func(_ *testing.T, f *fleet) {
		claim := f.acquire("a")
		f.nodes[2].Cut()
		f.openBreakers(claim)
		f.nodes[2].Restore()
		f.release(claim)
		synctest.Wait()
		f.wantValues("- - -", "released")
	})
}

// A suspended node gets one trial request per backoff interval. A release that has nothing to remove from that node sends no
// request, so it must not use up the trial. Otherwise a caller that reacquires right after each release would never send the
// node a request, and would never notice that the node has recovered.
func TestSuspension_ReleaseDoesNotConsumeTrialRequest(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var j journal
		f := newFleet(t, 3, withObserver(j.observer()))
		claim := f.acquire("a")
		f.nodes[2].Cut()
		f.openBreakers(claim)
		f.release(claim)
		f.sleepUntil(20 * sec)
		if _, err := f.Inspect(t.Context(), key, 500*ms); err != nil { // one more failure raises the backoff to 1s
			t.Fatal(err)
		}
		f.nodes[2].Restore()
		claim = f.acquire("b")
		for i := range 10 {
			f.sleepUntil(f.now() + 2*sec)
			f.release(claim)
			claim = f.acquire(fmt.Sprint("c", i))
		}
		j.want(t, "mem-3 down: node mem-3: context deadline exceeded", "mem-3 up")
	})
}

// A node is stalled when at least 8 requests have been unanswered for more than 200ms. It is then skipped, although no
// request has timed out yet.
func TestStalledNode_IsSkippedBeforeRequestsTimeOut(t *testing.T) {
	acquire := func(f *fleet, i int) (asked bool) {
		f.t.Helper()
		before := len(f.taps[2].asked(quorum.Acquire))
		if _, err := f.Acquire(f.t.Context(), fmt.Sprint("job:", i), "a", terms); err != nil {
			f.t.Fatal(err)
		}
		synctest.Wait()
		return len(f.taps[2].asked(quorum.Acquire)) > before
	}
	type look struct {
		at    time.Duration
		asked bool
	}
	type test struct {
		underWay int
		change   func(f *fleet) // at 30ms
		looks    []look
	}
	inBubbles(t, map[string]test{
		"7 pending requests are not a stall":   {7, nil, []look{{201 * ms, true}}},
		"8 pending for 200ms are not a stall":  {8, nil, []look{{200 * ms, true}}},
		"8 pending for over 200ms are a stall": {8, nil, []look{{200*ms + 1, false}, {499 * ms, false}}},
		"their timeouts suspend the node":      {8, nil, []look{{501 * ms, false}, {1500 * ms, true}}},
		"one reply ends the stall":             {8, func(f *fleet) { f.nodes[2].DropReplies(7); f.nodes[2].Resume() }, []look{{80 * ms, true}}},
		"a reply restarts the stall timer":     {20, func(f *fleet) { f.nodes[2].DropReplies(10); f.nodes[2].Resume(); f.nodes[2].Pause() }, []look{{80 * ms, true}}},
		"two stalled nodes are not skipped":    {8, nil, nil},
	}, func(t *testing.T, tc test) {
		var j journal
		f := newFleet(t, 3, withObserver(j.observer()))
		f.nodes[2].Pause()
		if tc.looks == nil {
			f.nodes[1].Pause()
			for range tc.underWay + 1 {
				go func() { _, _ = f.Acquire(t.Context(), key, "a", terms) }()
			}
			f.sleepUntil(260 * ms)
			go func() { _, _ = f.Acquire(t.Context(), key, "b", terms) }()
			synctest.Wait()
			if got, want := len(f.taps[2].asked(quorum.Acquire)), tc.underWay+2; got != want {
				t.Errorf("the node was asked %d times of %d", got, want)
			}
			return
		}
		for i := range tc.underWay {
			acquire(f, i)
		}
		if tc.change != nil {
			f.sleepUntil(30 * ms)
			tc.change(f)
		}
		for i, l := range tc.looks {
			f.sleepUntil(l.at)
			if l.at < terms.Timeout {
				j.want(t) // a stall does not report the node as down
			}
			if got := acquire(f, 100+i); got != l.asked {
				t.Errorf("with %d under way, at %v the node was asked = %v, want %v", tc.underWay, l.at, got, l.asked)
			}
		}
	})
}

// A canceled call is not a node failure: the request stays in flight, and the node may still reply.
func TestSuspension_IsNotTriggeredByCanceledCalls(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var j journal
		f := newFleet(t, 3, withObserver(j.observer()))
		f.each(func(n *memnode.Node) { n.Delay(50*ms, 50*ms) }, 1, 2, 3)
		calls := map[string]func(ctx context.Context) error{
			"Acquire": func(ctx context.Context) error { _, err := f.Acquire(ctx, key, "a", terms); return err },
			"Resume":  func(ctx context.Context) error { _, err := f.Resume(ctx, key, "a", 0, terms); return err },
			"Inspect": func(ctx context.Context) error { _, err := f.Inspect(ctx, key, terms.Timeout); return err },
		}
		for name, call := range calls {
			for range 4 {
				ctx, cancel := context.WithTimeout(t.Context(), 10*ms)
				if err := call(ctx); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("%s = %v, want the context's error", name, err)
				}
				cancel()
			}
		}
		f.sleepUntil(2 * sec)
		j.want(t)
		for i, p := range f.taps {
			for _, a := range p.asked() {
				if !a.got.Answered() {
					t.Errorf("node %d: the %v sent at %v was abandoned at %v", i+1, a.op.Kind, time.Duration(a.from), time.Duration(a.to))
				}
			}
		}
	})
}

// A node fails once and recovers. Later it stalls, and the engine skips it. The error for the skipped node must not cite the
// earlier, unrelated failure.
func TestStalledNode_ErrorOmitsEarlierFailure(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		f := newFleet(t, 5, withVotes(3))
		claim := f.acquire("a")
		f.each(func(n *memnode.Node) { n.Refuse(errors.New("refused")) }, 1)
		_ = claim.Extend(t.Context())
		synctest.Wait()
		f.each(func(n *memnode.Node) { n.Refuse(nil) }, 1)
		_ = claim.Extend(t.Context())
		synctest.Wait()

		f.nodes[0].Pause()
		for i := range 8 {
			f.mustClaim(f.Acquire(t.Context(), fmt.Sprint("job:", i), "a", terms))
		}
		f.sleepUntil(260 * ms)
		f.each(func(n *memnode.Node) { n.Refuse(errors.New("no")) }, 2, 3)
		miss := f.acquireFails("b", terms)
		if got, want := miss.Nodes[0].Error(), "node mem-1: skipped after repeated failures"; got != want {
			t.Errorf("the stalled node's failure is %q, want %q", got, want)
		}
	})
}
