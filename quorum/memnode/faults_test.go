package memnode_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
)

// A bench is one node in virtual time. Requests to it time out after a second.
type bench struct {
	*testing.T
	*memnode.Node
	clk   clock.Clock
	start clock.Instant
}

// onBench runs test in virtual time, and fails it if a goroutine outlives the node.
func onBench(t *testing.T, test func(b *bench)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		clk := clock.Process()
		b := &bench{T: t, Node: memnode.New("mem-1", clk), clk: clk, start: clk.Now()}
		defer b.Close()
		test(b)
	})
}

// onBenches runs test on a new bench for each case.
func onBenches[C any](t *testing.T, cases map[string]C, test func(b *bench, tc C)) {
	t.Helper()
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) { onBench(t, func(b *bench) { test(b, tc) }) })
	}
}

const (
	giveUp = time.Second
	ttl    = 30 * time.Second
)

func op(kind quorum.Kind) quorum.Op {
	return quorum.Op{Kind: kind, Key: "k", Value: "mine", TTL: ttl}
}

// ask sends one operation, and fails the test if the call overruns its deadline.
func (b *bench) ask(o quorum.Op) quorum.Answer {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.Context(), giveUp)
	defer cancel()
	sent := b.clk.Now()
	answer := b.Ask(ctx, []quorum.Op{o})[0]
	if took := b.clk.Now().Sub(sent); took > giveUp {
		b.Errorf("%v took %v, past its deadline", o.Kind, took)
	}
	return answer
}

// want sends an operation, checks its verdict, and returns the answer.
func (b *bench) want(verdict quorum.Verdict, o quorum.Op) quorum.Answer {
	b.Helper()
	answer := b.ask(o)
	if answer.Verdict != verdict {
		b.Fatalf("%v = %v (%v), want %v", o.Kind, answer.Verdict, answer.Err, verdict)
	}
	return answer
}

// wantLost sends an operation that must time out exactly at its deadline.
func (b *bench) wantLost(o quorum.Op) {
	b.Helper()
	sent := b.clk.Now()
	if answer := b.want(quorum.Failed, o); !errors.Is(answer.Err, context.DeadlineExceeded) {
		b.Errorf("error = %v, want the deadline's", answer.Err)
	}
	if took := b.clk.Now().Sub(sent); took != giveUp {
		b.Errorf("it failed after %v, want the deadline's %v", took, giveUp)
	}
}

// wantAtOnce sends an operation that must fail immediately with err.
func (b *bench) wantAtOnce(err error, o quorum.Op) {
	b.Helper()
	sent := b.clk.Now()
	if answer := b.want(quorum.Failed, o); !errors.Is(answer.Err, err) {
		b.Errorf("error = %v, want %v", answer.Err, err)
	}
	if took := b.clk.Now().Sub(sent); took != 0 {
		b.Errorf("it failed after %v, want at once", took)
	}
}

// wait advances virtual time by d, and waits for all events that are due.
func (b *bench) wait(d time.Duration) {
	timer := b.clk.NewTimer(d)
	<-timer.C()
	synctest.Wait()
}

// values returns the node's keys as "key=value".
func (b *bench) values() []string {
	var list []string
	for _, held := range b.Keys() {
		list = append(list, held.Key+"="+held.Value)
	}
	return list
}

func (b *bench) wantValues(want ...string) {
	b.Helper()
	if got := b.values(); !slices.Equal(got, want) {
		b.Errorf("the node keeps %q, want %q", got, want)
	}
}

func TestDelay_RequestRunsAfterCallerTimedOut(t *testing.T) {
	onBench(t, func(b *bench) {
		b.Delay(3*time.Second, 0)
		b.wantLost(op(quorum.Acquire))
		b.wantValues()
		b.wait(2 * time.Second)
		b.wantValues("k=mine")
		if left := b.Keys()[0].Remaining; left != ttl {
			b.Errorf("remaining = %v, want %v: a TTL counts from when it is set", left, ttl)
		}
	})
}

func TestDelay_RequestAndReplyDelaysAddUp(t *testing.T) {
	onBench(t, func(b *bench) {
		b.Delay(100*time.Millisecond, 200*time.Millisecond)
		answer := b.want(quorum.Mine, op(quorum.Acquire))
		if took := b.clk.Now().Sub(b.start); took != 300*time.Millisecond {
			b.Errorf("the round trip took %v, want 300ms", took)
		}
		if late := b.Time() - answer.NodeTime; late != 200*time.Millisecond {
			b.Errorf("the answer's node time is %v old, want 200ms", late)
		}
		b.Delay(0, 0)
		b.want(quorum.Mine, op(quorum.Acquire))
		if took := b.clk.Now().Sub(b.start); took != 300*time.Millisecond {
			b.Errorf("after the delay's end it took %v", took-300*time.Millisecond)
		}
	})
}

func TestPause_QueuedRequestsRunInOrderOnResume(t *testing.T) {
	onBench(t, func(b *bench) {
		b.Pause()
		other := op(quorum.Acquire)
		other.Value = "theirs"
		b.wantLost(op(quorum.Acquire))
		b.wantLost(other)
		b.wantValues()
		b.Resume()
		b.wantValues("k=mine")
		if holder := b.want(quorum.Other, other).Holder; holder != "mine" {
			b.Errorf("holder = %q, want the first in order", holder)
		}
	})
}

func TestCut_LosesRequestsAndReplies(t *testing.T) {
	onBench(t, func(b *bench) {
		b.Cut()
		b.wantLost(op(quorum.Acquire))
		b.Restore()
		b.wait(ttl)
		b.wantValues()

		b.Delay(0, giveUp/2) // the link is cut while the reply is in flight
		go func() { b.wait(giveUp / 4); b.Cut() }()
		b.wantLost(op(quorum.Acquire))
		b.wantValues("k=mine")
		b.Restore()
		b.want(quorum.Mine, op(quorum.Extend))
	})
}

func TestKill_KeepsOrLosesDataAsRequested(t *testing.T) {
	type test struct {
		keep bool
		want []string
	}
	onBenches(t, map[string]test{
		"with persistence":    {true, []string{"k=mine"}},
		"without persistence": {false, nil},
	}, func(b *bench, tc test) {
		b.want(quorum.Mine, op(quorum.Acquire))
		b.Kill(tc.keep)
		b.wantAtOnce(memnode.ErrKilled, op(quorum.Release))
		b.Restart()
		b.wantValues(tc.want...)
		b.wait(ttl)
		b.wantValues()
	})
}

func TestKill_LosesInFlightRequests(t *testing.T) {
	onBenches(t, map[string]func(b *bench){
		"held by a pause":                 func(b *bench) { b.Pause() },
		"delayed until after the restart": func(b *bench) { b.Delay(giveUp*3/4, 0) },
	}, func(b *bench, reach func(b *bench)) {
		reach(b)
		restarted := make(chan struct{})
		go func() { b.wait(giveUp / 2); b.Kill(true); b.Restart(); close(restarted) }()
		if answer := b.want(quorum.Failed, op(quorum.Acquire)); !errors.Is(answer.Err, memnode.ErrKilled) {
			b.Errorf("error = %v, want %v", answer.Err, memnode.ErrKilled)
		}
		<-restarted
		b.Delay(0, 0)
		b.wantValues()
		b.want(quorum.Mine, op(quorum.Acquire))
	})
}

func TestClose_FailsInFlightRequests(t *testing.T) {
	onBenches(t, map[string]func(b *bench){
		"queued by a pause": func(b *bench) { b.Pause() },
		"reply delayed":     func(b *bench) { b.Delay(0, giveUp*3/4) },
		"request delayed":   func(b *bench) { b.Delay(giveUp*3/4, 0) },
	}, func(b *bench, reach func(b *bench)) {
		reach(b)
		got := make(chan quorum.Answer)
		go func() { got <- b.ask(op(quorum.Acquire)) }()
		synctest.Wait()
		if err := errors.Join(b.Close(), b.Close()); err != nil {
			b.Error(err)
		}
		if answer := <-got; !errors.Is(answer.Err, memnode.ErrClosed) {
			b.Errorf("error = %v, want %v", answer.Err, memnode.ErrClosed)
		}
		if passed := b.clk.Now().Sub(b.start); passed != 0 {
			b.Errorf("closing took %v", passed)
		}
		b.wantAtOnce(memnode.ErrClosed, op(quorum.Acquire))
	})
}
