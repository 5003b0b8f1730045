package redlock_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestExactlyOneOfAHundredWins(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		winner := mustTry(t, f.locker(), "job")
		var wins, held atomic.Int32
		var group sync.WaitGroup
		l := f.locker()
		for range 100 {
			group.Go(func() {
				switch _, err := l.TryAcquire(t.Context(), "job"); {
				case err == nil:
					wins.Add(1)
				case errors.Is(err, redlock.ErrHeld):
					held.Add(1)
				default:
					t.Errorf("TryAcquire: %v", err)
				}
			})
		}
		group.Wait()
		if wins.Load() != 0 || held.Load() != 100 {
			t.Errorf("%d won and %d were refused while somebody held the lock", wins.Load(), held.Load())
		}
		mustRelease(t, winner)
	})
}

// Calls of one Locker share an attempt. Who loses to another call learns that the lock is held, and for how long at most.
func TestALockThatAnotherCallHasJustWonHasATimeLimit(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		f.each(5, func(n *memnode.Node) { n.Delay(trip/2, trip/2) })
		l := f.locker()
		refusals := make(chan error, 2)
		for range 2 {
			go func() {
				_, err := l.TryAcquire(t.Context(), "job")
				refusals <- err
			}()
		}
		err := errors.Join(<-refusals, <-refusals)
		var held *redlock.HeldError
		if !errors.As(err, &held) || held.Endless || held.RetryAfter <= 0 || held.RetryAfter > redlock.DefaultTTL {
			t.Errorf("the call that lost got %v, want held, and for a TTL at most", err)
		}
	})
}

func TestWaitersTakeTurns(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		f.each(5, func(n *memnode.Node) { n.Delay(100*time.Microsecond, 100*time.Microsecond) })
		var inside, most, turns atomic.Int32
		var group sync.WaitGroup
		for range 8 {
			l := f.locker()
			group.Go(func() {
				for range 10 {
					lease, err := l.Acquire(t.Context(), "job")
					if err != nil {
						t.Errorf("Acquire: %v", err)
						return
					}
					most.Store(max(most.Load(), inside.Add(1)))
					sleep(3 * time.Millisecond)
					inside.Add(-1)
					turns.Add(1)
					mustRelease(t, lease)
				}
			})
		}
		group.Wait()
		if most.Load() != 1 || turns.Load() != 80 {
			t.Errorf("%d turns with up to %d at once, want 80 with 1", turns.Load(), most.Load())
		}
		f.gone()
	})
}

func TestARefusalTellsWhoHasTheLockAndForHowLong(t *testing.T) {
	type test struct {
		take func(f *fleet)
		want redlock.HeldError
	}
	tests := map[string]test{
		"a lease": {func(f *fleet) {
			mustTry(f.t, f.locker(), "job", redlock.WithHolder("billing-7"), redlock.WithoutRenewal())
			sleep(4 * time.Second)
		}, redlock.HeldError{Name: "job", Holder: "billing-7", RetryAfter: 6 * time.Second}},
		"another library's lock without a TTL": {func(f *fleet) {
			f.each(5, func(n *memnode.Node) { n.Put("job", "b2hsYWxhbGFsYWxhbGFsYQ==", 0) })
		}, redlock.HeldError{Name: "job"}},
		"votes that are split": {func(f *fleet) {
			for i, value := range []string{"a", "a", "b", "b", "c"} {
				f.nodes[i].Put("job", value, time.Minute)
			}
		}, redlock.HeldError{Name: "job", Split: true, RetryAfter: time.Minute}},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, tc test) {
		tc.take(f)
		_, err := f.locker().TryAcquire(t.Context(), "job")
		held, is := errors.AsType[*redlock.HeldError](err)
		if !is || held.Name != tc.want.Name || held.Holder != tc.want.Holder || held.Split != tc.want.Split || held.RetryAfter != tc.want.RetryAfter {
			t.Errorf("%+v, error %v, want %+v", held, err, tc.want)
		}
	})
}

func TestTooFewNodesIsNoQuorumNamingEachNode(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		f.nodes[0].Kill(true)
		f.nodes[2].Cut()
		f.nodes[4].Refuse(errors.New("connection refused"))
		start := time.Now()
		_, err := f.locker().TryAcquire(t.Context(), "job")
		wantIs(t, "TryAcquire", err, redlock.ErrNoQuorum)
		// The engine adds the node's index, in nanoseconds, to the deadline, so that silent nodes time out in a fixed order.
		if took := time.Since(start) - 2*time.Nanosecond; took > 500*time.Millisecond {
			t.Errorf("took %v, want at most the node deadline of 500ms", took)
		}
		for _, want := range []string{"mem-1: memnode: killed", "mem-3: context deadline exceeded", "mem-5: connection refused"} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("error %q does not say %q", err, want)
			}
		}
		if _, ok := errors.AsType[*redlock.NodeError](err); !ok {
			t.Error("no *NodeError in the error")
		}
		f.gone()
	})
}

func TestAcquireDoesNotWaitForWhatDoesNotMend(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		f.each(3, func(n *memnode.Node) {
			n.Refuse(&quorum.NodeError{Node: n.Name(), Code: "WRONGPASS", Permanent: true, Err: errors.New("WRONGPASS")})
		})
		_, err := f.locker().Acquire(t.Context(), "job")
		wantIs(t, "Acquire", err, redlock.ErrNoQuorum)
		f.nodes[0].Refuse(nil)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := f.locker().Acquire(ctx, "job"); err != nil {
			t.Errorf("Acquire with a majority: %v", err)
		}
	})
}

func TestCancelAtAnyMomentLeavesNothing(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		f.each(5, func(n *memnode.Node) { n.Delay(10*time.Millisecond, 10*time.Millisecond) })
		f.nodes[4].Delay(30*time.Millisecond, 30*time.Millisecond)
		l := f.locker()
		for at := time.Duration(0); at < 70*time.Millisecond; at += 500 * time.Microsecond {
			ctx, cancel := context.WithCancel(t.Context())
			go func() {
				sleep(at + time.Nanosecond)
				cancel()
			}()
			if lease, err := l.TryAcquire(ctx, "job"); err == nil {
				mustRelease(t, lease)
			} else {
				wantIs(t, "TryAcquire", err, context.Canceled)
			}
			sleep(150 * time.Millisecond)
			if n := f.keys(); n != 0 {
				t.Fatalf("cancelled after %v: %d nodes keep a key", at, n)
			}
			cancel()
		}
	})
}

func TestCloseEndsWaiters(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		holder, waiter := f.locker(), f.locker()
		mustTry(t, holder, "job")
		done := make(chan error)
		go func() {
			_, err := waiter.Acquire(t.Context(), "job")
			done <- err
		}()
		sleep(time.Second)
		f.close(waiter)
		wantIs(t, "Acquire", <-done, redlock.ErrClosed)
	})
}

// A Locker that is closed while an attempt succeeds leaves no key behind.
func TestCloseDuringAnAttemptLeavesNothing(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		f.each(5, func(n *memnode.Node) { n.Delay(10*time.Millisecond, 10*time.Millisecond) })
		for at := time.Duration(0); at < 25*time.Millisecond; at += 500 * time.Microsecond {
			l := f.locker(redlock.WithGuard(redlock.GuardOff)) // otherwise the wiped nodes would be in quarantine
			done := make(chan error)
			go func() {
				_, err := l.TryAcquire(t.Context(), "job")
				done <- err
			}()
			sleep(at + time.Nanosecond)
			f.close(l)
			err := <-done
			if err != nil {
				wantIs(t, "TryAcquire", err, redlock.ErrClosed)
				if n := f.keys(); n != 0 {
					t.Fatalf("closed after %v: %d nodes keep a key that nobody got", at, n)
				}
			}
			f.each(5, (*memnode.Node).Wipe)
		}
	})
}

func TestHooksTellTheStoryOfALock(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		events := &record{}
		l := f.locker(redlock.WithHooks(events.hooks()), redlock.WithHolder("me"))
		lease := mustTry(t, l, "job")
		synctest.Wait() // all five nodes have the key, so none has to be healed
		_, _ = l.TryAcquire(t.Context(), "job")
		sleep(4 * time.Second)
		mustRelease(t, lease)
		want := []string{"acquired job after 1 attempts", "held job by me", "renewed job", "released job <nil>"}
		if got := events.take(); !slices.Equal(got, want) {
			t.Errorf("hooks told %q, want %q", got, want)
		}
	})
}

func TestStatus(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker(redlock.WithHolder("me"))
		free, err := l.Status(t.Context(), "job")
		if err != nil || free.Held || len(free.Nodes) != 5 || free.Ticket != "" {
			t.Errorf("of a free lock: %+v, %v", free, err)
		}
		lease := mustTry(t, l, "job", redlock.WithoutRenewal())
		synctest.Wait()
		f.nodes[0].Wipe()
		f.nodes[1].Kill(true)
		f.nodes[2].Put("job", "other", 0)
		sleep(time.Second)
		split, err := l.Status(t.Context(), "job")
		if !errors.Is(err, redlock.ErrNoQuorum) || split.Held {
			t.Errorf("with two of five nodes: %+v, %v", split, err)
		}
		f.nodes[0].Put("job", split.Nodes[3].Holder, 0)
		f.nodes[2].Wipe()
		partial, _ := l.Status(t.Context(), "job")
		if n := partial.Nodes; n[1].Err == nil || n[2].Held || n[3].Remaining != 9*time.Second || n[3].Holder != "me" || n[0].Remaining >= 0 {
			t.Errorf("nodes %+v", n)
		}
		mustRelease(t, lease)
	})
}

func mustStatus(t *testing.T, l *redlock.Locker) redlock.Status {
	t.Helper()
	status, err := l.Status(t.Context(), "job")
	must(t, err)
	return status
}

func TestStatusOfAHeldLockResumesIt(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker(redlock.WithHolder("me"))
		lease := mustTry(t, l, "job", redlock.WithoutRenewal())
		sleep(time.Second)
		f.nodes[3].Kill(true)
		status := mustStatus(t, l)
		if !status.Held || status.Holder != "me" || status.Remaining != 9*time.Second {
			t.Errorf("status %+v, want held by me for 9s", status)
		}
		resumed, err := f.locker().Resume(t.Context(), status.Ticket)
		if err != nil || resumed.Token() <= lease.Token() {
			t.Errorf("Resume: error %v, token %d; want one greater than %d", err, resumed.Token(), lease.Token())
		}
	})
}

func TestStatusWithTooFewNodesStillTellsWhatItKnows(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		f.each(3, func(n *memnode.Node) { n.Kill(true) })
		status, err := f.locker().Status(t.Context(), "job")
		wantIs(t, "Status", err, redlock.ErrNoQuorum)
		if len(status.Nodes) != 5 || status.Nodes[0].Err == nil || status.Nodes[4].Err != nil {
			t.Errorf("nodes %+v", status.Nodes)
		}
	})
}
