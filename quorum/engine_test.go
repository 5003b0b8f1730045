package quorum_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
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

func TestNewEngine_ValidatesNodesAndConfig(t *testing.T) {
	clk := clock.Process()
	nodes := func(names ...string) []quorum.Node {
		var list []quorum.Node
		for _, name := range names {
			list = append(list, memnode.New(name, clk))
		}
		return list
	}
	tests := map[string]struct {
		nodes []quorum.Node
		cfg   quorum.Config
		need  int
		errs  []string // parts of the error
	}{
		"a majority by default": {nodes("a", "b", "c"), quorum.Config{Clock: clk}, 2, nil},
		"a single node":         {nodes("a"), quorum.Config{Clock: clk}, 1, nil},
		"more than a majority":  {nodes("a", "b", "c"), quorum.Config{Clock: clk, Votes: 3}, 3, nil},
		"fewer than a majority": {nodes("a", "b", "c", "d"), quorum.Config{Clock: clk, Votes: 2}, 0, []string{"2 votes: the quorum must be at least a majority (3) and at most all 4"}},
		"more than all":         {nodes("a"), quorum.Config{Clock: clk, Votes: 2}, 0, []string{"2 votes: the quorum must be at least a majority (1) and at most all 1"}},
		"no nodes":              {nil, quorum.Config{Clock: clk}, 0, []string{"no nodes"}},
		"no clock":              {nodes("a"), quorum.Config{}, 0, []string{"no clock"}},
		"a nil node":            {append(nodes("a"), nil), quorum.Config{Clock: clk}, 0, []string{"node 2 of 2 is nil"}},
		"a node twice":          {nodes("a", "b", "a"), quorum.Config{Clock: clk}, 0, []string{"node a is listed twice"}},
		"a drift rate of NaN":   {nodes("a"), quorum.Config{Clock: clk, Drift: clock.Drift{Rate: math.NaN()}}, 0, []string{"drift rate NaN"}},
		"several errors are all reported": {
			nodes("a", "a"),
			quorum.Config{Votes: 7, Drift: clock.Drift{Step: -1}},
			0,
			[]string{"node a is listed twice", "7 votes", "no clock", "drift step"},
		},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			e, err := quorum.NewEngine(tc.nodes, tc.cfg)
			if len(tc.errs) == 0 {
				if err != nil {
					t.Fatalf("NewEngine = %v", err)
				}
				defer e.Close()
				if e.Size() != len(tc.nodes) || e.Need() != tc.need {
					t.Errorf("engine needs %d of %d, want %d of %d", e.Need(), e.Size(), tc.need, len(tc.nodes))
				}
				return
			}
			if err == nil {
				t.Fatal("NewEngine = nil, want an error")
			}
			for _, want := range tc.errs {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("NewEngine = %q, want it to contain %q", err, want)
				}
			}
		})
	}
}

func TestInspect_ReportsEachNodesState(t *testing.T) {
	onFleet(t, 4, func(t *testing.T, f *fleet) {
		f.each(put("x", time.Hour), 1)
		f.each(put("y", 0), 2)
		f.each((*memnode.Node).Cut, 4)
		answers, err := f.Inspect(t.Context(), key, 300*ms)
		if err != nil || f.now() != 300*ms {
			t.Errorf("Inspect = %v at %v, want nil at 300ms", err, f.now())
		}
		var got []string
		for _, a := range answers {
			got = append(got, fmt.Sprintf("%s %v %q %v %v", a.Node, a.Verdict, a.Holder, a.Remaining == quorum.NoExpiry, a.Err))
		}
		want := []string{
			`mem-1 other "x" false <nil>`,
			`mem-2 other "y" true <nil>`,
			`mem-3 free "" false <nil>`,
			`mem-4 failed "" false context deadline exceeded`,
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("answers are %q, want %q", got, want)
		}
		f.wantValues("x y - -", "after Inspect")
	})
}

// When its context expires, Inspect returns the context's error and the replies that have arrived so far.
func TestInspect_ReturnsPartialResultsOnCancel(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		f.nodes[1].Pause()
		ctx, cancel := context.WithTimeout(t.Context(), 100*ms)
		defer cancel()
		answers, err := f.Inspect(ctx, key, 300*ms)
		if !errors.Is(err, context.DeadlineExceeded) || f.now() != 100*ms {
			t.Errorf("Inspect = %v at %v, want the context's error at 100ms", err, f.now())
		}
		if answers[0].Verdict != quorum.Free || answers[1].Answered() || answers[1].Node != "mem-2" || answers[2].Verdict != quorum.Free {
			t.Errorf("answers are %+v, want those of mem-1 and mem-3", answers)
		}
	})
}

// Reach returns when a majority of the nodes has replied, or when every node has replied or failed. It writes nothing.
func TestReach_ReturnsOnceMajorityReplies(t *testing.T) {
	type test struct {
		fault func(f *fleet)
		took  time.Duration
	}
	inBubbles(t, map[string]test{
		"one hangs":    {func(f *fleet) { f.each((*memnode.Node).Pause, 2) }, 0},
		"two are slow": {func(f *fleet) { f.each(func(n *memnode.Node) { n.Delay(0, 50*ms) }, 1, 2) }, 50 * ms},
		"two are cut":  {func(f *fleet) { f.each((*memnode.Node).Cut, 1, 2) }, 300 * ms},
		"all refuse":   {func(f *fleet) { f.each(func(n *memnode.Node) { n.Refuse(errors.New("no")) }, 1, 2, 3) }, 0},
	}, func(t *testing.T, tc test) {
		f := newFleet(t, 3)
		tc.fault(f)
		before := f.values()
		if err := f.Reach(t.Context(), 300*ms); err != nil || f.now() != tc.took {
			t.Errorf("Reach = %v at %v, want nil at %v", err, f.now(), tc.took)
		}
		f.wantValues(before, "after Reach")
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		f.each((*memnode.Node).Cut, 1, 2, 3)
		if err := f.Reach(ctx, 300*ms); !errors.Is(err, context.Canceled) {
			t.Errorf("Reach = %v, want the context's error", err)
		}
	})
}

// If the caller's context expires before the nodes have replied, the time spent waiting must not count as a latency sample.
func TestLatency_IgnoresCanceledRounds(t *testing.T) {
	onFleet(t, 1, func(t *testing.T, f *fleet) {
		f.nodes[0].Pause()
		ctx, cancel := context.WithTimeout(t.Context(), 100*ms)
		defer cancel()
		if _, err := f.Acquire(ctx, key, "a", terms); err == nil {
			t.Fatal("Acquire = nil, want the context's error")
		}
		if got := f.Latency(); got != 0 {
			t.Errorf("Latency() = %v before the first decision, want 0", got)
		}
	})
}

// Close fails all in-flight calls, undoes their partial writes, waits for its goroutines, and closes each node once.
func TestClose_AbortsCallsAndUndoesTheirWrites(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		held := f.mustClaim(f.Acquire(t.Context(), "held", "h", terms))
		loose := f.mustClaim(f.Acquire(t.Context(), "loose", "l", terms))
		synctest.Wait()
		f.each(func(n *memnode.Node) { n.Delay(100*ms, 100*ms) }, 1, 2, 3)

		calls := map[string]func() error{
			"Acquire": func() error { _, err := f.Acquire(t.Context(), key, "a", terms); return err },
			"Extend":  func() error { return held.Extend(t.Context()) },
			"Release": func() error { return loose.Release(t.Context(), 0) },
			"Inspect": func() error { _, err := f.Inspect(t.Context(), key, sec); return err },
			"Reach":   func() error { return f.Reach(t.Context(), sec) },
			"Resume":  func() error { _, err := f.Resume(t.Context(), "held", "h", 0, terms); return err },
		}
		var ended sync.WaitGroup
		for name, call := range calls {
			ended.Go(func() {
				if err := call(); !errors.Is(err, quorum.ErrClosed) {
					t.Errorf("%s = %v during Close, want ErrClosed", name, err)
				}
				if got := f.now(); got != 50*ms {
					t.Errorf("%s returned at %v, want 50ms: the time of Close", name, got)
				}
			})
		}
		f.sleepUntil(50 * ms)
		if err := f.Close(); err != nil {
			t.Errorf("Close = %v", err)
		}
		ended.Wait()
		if got := f.now(); got != 400*ms {
			t.Errorf("Close returned at %v, want 400ms: the acquire's answer and its release", got)
		}
		for i, p := range f.taps {
			if p.closes != 1 {
				t.Errorf("node %d was closed %d times, want once", i+1, p.closes)
			}
			if got := fmt.Sprint(f.nodes[i].Keys()); !strings.Contains(got, "held") || strings.Contains(got, "loose") || strings.Contains(got, key) {
				t.Errorf("node %d has the keys %s, want only the lock that is still held", i+1, got)
			}
		}
		for name, call := range calls {
			if err := call(); !errors.Is(err, quorum.ErrClosed) {
				t.Errorf("%s = %v after Close, want ErrClosed", name, err)
			}
		}
		f.wantSerial()
	})
}

// Concurrent calls of Close shut the engine down once, and each call waits for the shutdown.
func TestClose_IsIdempotentUnderConcurrentCalls(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		f.nodes[0].Pause()
		_ = f.acquire("a")
		var all sync.WaitGroup
		for range 4 {
			all.Go(func() {
				if err := f.Close(); err != nil {
					t.Errorf("Close = %v", err)
				}
				if got := f.now(); got != 450*ms {
					t.Errorf("Close returned at %v, want 450ms: when it gives up on the hung node", got)
				}
			})
		}
		all.Wait()
		if err := f.Close(); err != nil {
			t.Errorf("a later Close = %v, want nil", err)
		}
		if got := f.taps[0].closes; got != 1 {
			t.Errorf("the node was closed %d times, want once", got)
		}
	})
}

func TestClose_ReportsEachNodesError(t *testing.T) {
	clk := clock.Process()
	e, err := quorum.NewEngine([]quorum.Node{
		badCloser{memnode.New("mem-1", clk)}, memnode.New("mem-2", clk), badCloser{memnode.New("mem-3", clk)},
	}, quorum.Config{Clock: clk})
	testkit.Must(t, err)
	err = e.Close()
	if err == nil || err.Error() != "node mem-1: stuck\nnode mem-3: stuck" {
		t.Errorf("Close = %v, want both nodes' errors", err)
	}
}

type badCloser struct{ *memnode.Node }

func (c badCloser) Close() error { return errors.New("stuck") }

// An undo is a background request that removes a failed attempt's value from a node. Close tries to send every pending undo.
// Even if nodes do not reply, Close returns within a few request timeouts.
func TestClose_CleansUpKeysOfFailedAcquireWithinBoundedTime(t *testing.T) {
	type test struct {
		fault func(f *fleet)
		most  time.Duration
		kept  string
	}
	inBubbles(t, map[string]test{
		"lost answers are undone twice": {
			func(f *fleet) { f.each(func(n *memnode.Node) { n.DropReplies(1) }, 1, 2, 3) },
			600 * ms, "- - -",
		},
		"all nodes are unreachable": {
			func(f *fleet) { f.each((*memnode.Node).Cut, 1, 2, 3) },
			1600 * ms, "- - -",
		},
		"answers that never come in time": {
			func(f *fleet) { f.each(func(n *memnode.Node) { n.Delay(0, time.Minute) }, 1, 2, 3) },
			1600 * ms, "- - -",
		},
		"one node is unreachable": {
			func(f *fleet) { f.each((*memnode.Node).Cut, 2) },
			1600 * ms, "a - a", // the lock was acquired before Close
		},
	}, func(t *testing.T, tc test) {
		f := newFleet(t, 3)
		tc.fault(f)
		go func() { _, _ = f.Acquire(t.Context(), key, "a", terms) }()
		f.sleepUntil(10 * ms)
		if err := f.Close(); err != nil {
			t.Errorf("Close = %v", err)
		}
		if got := f.now() - 10*ms; got > tc.most {
			t.Errorf("Close took %v, want no more than %v", got, tc.most)
		}
		f.wantValues(tc.kept, "after Close")
	})
}

// The reply to an acquire is lost, so the engine schedules a second release (an undo) for just after the last moment at
// which the node could execute the acquire. Close must wait for that moment instead of sending the undo early, and must send
// the undo only once.
func TestClose_WaitsForScheduledReleaseOfUnansweredAcquire(t *testing.T) {
	onFleet(t, 1, func(t *testing.T, f *fleet) {
		f.reply(1, func(op quorum.Op, ask func() quorum.Answer) quorum.Answer {
			if answer := ask(); op.Kind != quorum.Acquire {
				return answer
			}
			return quorum.Answer{Err: errors.New("lost"), Slack: 300 * ms}
		})
		_ = f.acquireFails("a", terms)
		f.sleepUntil(100 * ms)
		testkit.Must(t, f.Close())
		if got := f.now(); got != 800*ms+1 {
			t.Errorf("Close returned at %v, want just after 800ms: until then the node may write", got)
		}
		f.wantAsked("acquire release release")
	})
}

// Calls that race with Close either succeed or return ErrClosed.
func TestClose_IsSafeDuringConcurrentCalls(t *testing.T) {
	for range 100 {
		onFleet(t, 3, func(t *testing.T, f *fleet) {
			var all sync.WaitGroup
			for i := range 6 {
				all.Go(func() {
					for j := range 5 {
						claim, err := f.Acquire(t.Context(), fmt.Sprint(key, i), fmt.Sprint(j), terms)
						if err == nil {
							_ = claim.Extend(t.Context())
							err = claim.Release(t.Context(), 0)
						}
						if err != nil && !errors.Is(err, quorum.ErrClosed) {
							t.Errorf("a call = %v, want nil or ErrClosed", err)
						}
					}
				})
			}
			if err := f.Close(); err != nil {
				t.Errorf("Close = %v", err)
			}
			all.Wait()
		})
	}
}

// Close is called while an extension waits for paused nodes. synctest fails the test if a goroutine is left behind.
func TestClose_FailsPendingExtendAndWaitsForInFlightRequests(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		claim := f.acquire("a")
		f.nodes[1].Pause()
		f.nodes[2].Pause()
		extended := make(chan error, 1)
		go func() { extended <- claim.Extend(context.Background()) }()
		synctest.Wait()
		if len(extended) > 0 {
			t.Fatalf("Extend returned %v, want it to wait for the paused nodes", <-extended)
		}

		testkit.Must(t, f.Close())
		for _, node := range f.Nodes() {
			if node.Asked > 0 {
				t.Errorf("Close returned while %d requests were under way: %+v", node.Asked, node)
			}
		}
		if err := <-extended; !errors.Is(err, quorum.ErrClosed) {
			t.Errorf("Extend returned %v, want %v", err, quorum.ErrClosed)
		}
	})
}

// A closingClock runs a callback during a chosen call of Now.
type closingClock struct {
	clock.Clock
	reads atomic.Int32 // calls of Now that remain until the callback runs
	then  func()
}

func (c *closingClock) Now() clock.Instant {
	if c.reads.Add(-1) == 0 {
		c.then()
	}
	return c.Clock.Now()
}

// An openNode records whether it receives a request after Close.
type openNode struct {
	*memnode.Node
	answered func(quorum.Kind)
	closed   atomic.Bool
	late     atomic.Bool
}

func (n *openNode) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	if n.closed.Load() {
		n.late.Store(true)
	}
	defer n.answered(batch[0].Kind)
	return n.Node.Ask(ctx, batch)
}

func (n *openNode) Close() error {
	n.closed.Store(true)
	return n.Node.Close()
}

// If Resume needs a new fencing token, it sends two rounds of requests: an extension, and then a round that agrees on the
// token. To close the engine at every point between the two rounds, the test calls Close from inside the clock's Now method,
// at a later call of Now in each iteration.
func TestClose_NoRequestReachesClosedNode(t *testing.T) {
	for moment := range int32(8) {
		clk := &closingClock{Clock: clock.Process()}
		node := &openNode{Node: memnode.New("mem-1", clk.Clock), answered: func(quorum.Kind) {}}
		e, err := quorum.NewEngine([]quorum.Node{node}, quorum.Config{Clock: clk})
		testkit.Must(t, err)
		numbered := terms
		numbered.TokenHint, numbered.MaxTTL = 1, terms.TTL
		_, err = e.Acquire(t.Context(), key, "a", numbered)
		testkit.Must(t, err)
		ended := make(chan struct{})
		clk.then = func() {
			go func() { defer close(ended); _ = e.Close() }()
			select {
			case <-ended:
			case <-time.After(20 * ms): // Close is waiting for Resume, which is correct
			}
		}
		node.answered = func(k quorum.Kind) {
			if k == quorum.Extend {
				clk.reads.Store(moment + 1)
			}
		}
		_, _ = e.Resume(t.Context(), key, "a", 0, numbered)
		_ = e.Close()
		if node.late.Load() {
			t.Errorf("Close at clock reading %d after the extension: the node received a request after it was closed", moment+1)
		}
	}
}

// Look and LookAtAll return one answer for each key, or an error.
func TestLook_ReturnsOneAnswerPerKey(t *testing.T) {
	looks := map[string]func(*quorum.Engine, context.Context, []string) ([]quorum.Answer, error){
		"Look": func(e *quorum.Engine, ctx context.Context, keys []string) ([]quorum.Answer, error) {
			return e.Look(ctx, keys, terms.Timeout)
		},
		"LookAtAll": func(e *quorum.Engine, ctx context.Context, keys []string) ([]quorum.Answer, error) {
			return e.LookAtAll(ctx, keys, terms.Timeout)
		},
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for name, look := range looks {
		onFleet(t, 3, func(t *testing.T, f *fleet) {
			f.acquire("a")
			if answers, err := look(f.Engine, t.Context(), nil); len(answers) != 0 || err != nil {
				t.Errorf("%s without keys = %v, %v, want no answers and no error", name, answers, err)
			}
			answers, err := look(f.Engine, t.Context(), []string{key, "free"})
			if err != nil || len(answers) != 2 || answers[0].Holder != "a" || answers[1].Verdict != quorum.Free {
				t.Errorf("%s = %+v, %v, want one key held by a and one free key", name, answers, err)
			}
			if answers, err := look(f.Engine, ended, []string{key}); !errors.Is(err, context.Canceled) {
				t.Errorf("%s with a canceled context = %+v, %v, want context.Canceled", name, answers, err)
			}
			testkit.Must(t, f.Close())
			if answers, err := look(f.Engine, t.Context(), []string{key}); !errors.Is(err, quorum.ErrClosed) {
				t.Errorf("%s after Close = %+v, %v, want ErrClosed", name, answers, err)
			}
		})
	}
}

// One node fails before the engine knows of it, and the others become much slower than the measured latency. Look must return
// the first reply of the slow nodes, wherever the failed node is in the key's preference order.
func TestLook_WaitsForSlowNodesIfOneNodeFails(t *testing.T) {
	faults := map[string]func(*memnode.Node){"dead": func(n *memnode.Node) { n.Kill(false) }, "frozen": (*memnode.Node).Pause}
	for name, inject := range faults {
		for faulty := range 3 {
			onFleet(t, 3, func(t *testing.T, f *fleet) {
				for _, n := range f.nodes {
					n.Delay(ms, 0)
				}
				f.release(f.acquire("first"))
				f.acquire("holder")
				for _, n := range f.nodes {
					n.Delay(100*ms, 0)
				}
				f.nodes[faulty].Delay(0, 0)
				inject(f.nodes[faulty])
				began := time.Now()
				answers, err := f.Look(t.Context(), []string{key}, terms.Timeout)
				if took := time.Since(began); err != nil || answers[0].Holder != "holder" || took > 150*ms {
					t.Errorf("node %d is %s: Look = %+v, %v after %v, want the lock's holder within 150ms", faulty, name, answers, err, took)
				}
			})
		}
	}
}

// An unreadNode fails each request just after its deadline, as a driver does if the process is too busy to read the reply.
type unreadNode struct{ quorum.Node }

func (unreadNode) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	<-ctx.Done()
	time.Sleep(ms)
	answers := make([]quorum.Answer, len(batch))
	for i := range answers {
		answers[i].Err = quorum.ErrBusy
	}
	return answers
}

// A caller retries after ErrBusy, so neither a timeout of Look nor the error of a dead node may hide it.
func TestLook_ReportsBusyProcess(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		for busy := range 3 {
			nodes := make([]quorum.Node, 3)
			for i := range nodes {
				node := memnode.New(fmt.Sprint("mem-", i), clock.Process())
				node.Kill(false)
				nodes[i] = node
			}
			nodes[busy] = unreadNode{nodes[busy]}
			if _, err := newEngine(t, nodes, clock.Process()).Look(t.Context(), []string{key}, terms.Timeout); !errors.Is(err, quorum.ErrBusy) {
				t.Errorf("the reply of node %d is not read in time: Look = %v, want ErrBusy", busy, err)
			}
		}
	})
}

// LookAtAll reports the holder even if the nodes that decide have become much slower than the measured latency. Otherwise a
// full semaphore would try all of its permits.
func TestLookAtAll_WaitsForSlowNodes(t *testing.T) {
	for name, test := range map[string]struct{ slow, emptied []int }{
		"all nodes are slow":                             {slow: []int{0, 1, 2}},
		"one node is slow, and another has lost the key": {slow: []int{1}, emptied: []int{0}},
	} {
		onFleet(t, 3, func(t *testing.T, f *fleet) {
			for _, n := range f.nodes {
				n.Delay(ms, 0)
			}
			f.release(f.acquire("first"))
			f.release(f.acquire("second"))
			f.acquire("holder")
			time.Sleep(10 * ms) // in virtual time; the last node gets the key too
			for _, i := range test.emptied {
				f.nodes[i].Drop(key)
			}
			for _, i := range test.slow {
				f.nodes[i].Delay(100*ms, 0)
			}
			answers, err := f.LookAtAll(t.Context(), []string{key}, terms.Timeout)
			if err != nil || answers[0].Verdict != quorum.Other || answers[0].Holder != "holder" {
				t.Errorf("%s: LookAtAll = %+v, %v, want the lock's holder", name, answers, err)
			}
		})
	}
}

// When Acquire first fails on quarantined nodes, its error contains only an estimate of the remaining quarantine, and the
// engine starts a background check for the exact time. AwaitOpening reports whether a retry could have a different result.
// It must return true after that check, even if the check finished before AwaitOpening was called.
func TestAwaitOpening_AdvisesRetryOnlyIfQuarantineWasCheckedSinceAttempt(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const left = 2 * sec
		rules := &quorum.GuardRules{Guard: &quorum.Guard{MaxTTL: 30 * sec, Size: 3}}
		nodes := make([]quorum.Node, 3)
		for i := range nodes {
			up := clock.Drift{}.Quarantine(rules.Guard.MaxTTL) - left
			nodes[i] = memnode.New(fmt.Sprint("mem-", i), clock.Process(), memnode.Unopened(up))
		}
		e := newEngine(t, nodes, clock.Process(), func(c *quorum.Config) { c.Guard = rules })
		missed := func() *quorum.MissError {
			_, err := e.Acquire(t.Context(), key, "me", terms)
			miss, ok := errors.AsType[*quorum.MissError](err)
			if !ok || miss.Reason != quorum.InQuarantine {
				t.Fatalf("Acquire: %v, want a miss because of the quarantine", err)
			}
			synctest.Wait()
			return miss
		}
		if !e.AwaitOpening(t.Context(), missed()) {
			t.Error("AwaitOpening = false after the first check, want true")
		}
		again := missed()
		if got := again.RetryAfter.Round(10 * ms); got != left {
			t.Errorf("RetryAfter of the second attempt = %v, want %v", got, left)
		}
		if e.AwaitOpening(t.Context(), again) {
			t.Error("AwaitOpening = true, want false: no check has finished since the attempt")
		}
	})
}
