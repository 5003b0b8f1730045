package redlock_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestClose_FailsWaitersWithErrClosed(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		holder, waiter := f.locker(), f.locker()
		mustTry(t, holder, "job")
		call := goAcquire(t.Context(), waiter, "job")
		sleep(time.Second)
		f.close(waiter)
		wantIs(t, "Acquire", (<-call).err, redlock.ErrClosed)
	})
}

// A Locker that is closed while an attempt succeeds leaves no key behind.
func TestClose_DuringAttemptLeavesNoKeys(t *testing.T) {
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
				if n := f.nodesWithKeys(); n != 0 {
					t.Fatalf("closed after %v: %d nodes still have the key of the failed attempt, want 0", at, n)
				}
			}
			f.each(5, (*memnode.Node).Wipe)
		}
	})
}

func TestClose_RetriesFailedReleases(t *testing.T) {
	for _, times := range []int32{1, 2, 3} {
		withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
			var left atomic.Int32 // the number of release requests that will still fail
			l := f.seen(func(n quorum.Node) quorum.Node {
				return interceptedNode{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
					if n.Name() == f.nodes[0].Name() && batch[0].Kind == quorum.Release && left.Add(-1) >= 0 {
						return failed(batch, errors.New("connection reset by peer"))
					}
					return n.Ask(ctx, batch)
				}}
			})
			lease := mustTry(t, l, "job")
			sleep(10 * trip)
			left.Store(times)
			mustRelease(t, lease)
			for left.Load() > 0 {
				sleep(trip)
			}
			start := time.Now()
			f.close(l)
			if keys := f.nodes[0].Keys(); len(keys) > 0 || time.Since(start) > fewTrips {
				t.Errorf("after %d failed releases, Close took %v and left %+v on a healthy node; want a prompt return and no keys", times, time.Since(start), keys)
			}
		})
	}
}

func TestClose_IsSafeToCallConcurrently(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		f.nodes[0].Cut()
		l := f.locker()
		mustTry(t, l, "job")
		var group sync.WaitGroup
		for range 3 {
			group.Go(func() { f.close(l) })
		}
		group.Wait()
	})
}

func TestClose_EndsLeasesButLeavesTheirKeys(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		lease := mustTry(t, l, "job")
		f.close(l)
		wantIs(t, "cause", context.Cause(lease.Context()), redlock.ErrClosed)
		wantIs(t, "Release after Close", lease.Release(t.Context()), redlock.ErrClosed)
		if f.nodesWithKeys() != 5 {
			t.Error("Close removed the keys of a lease that was not released")
		}
		sleep(11 * time.Second)
		if n := f.nodesWithKeys(); n != 0 {
			t.Errorf("%d nodes have the key after its TTL: something still renews it", n)
		}
		for what, call := range map[string]func() error{
			"TryAcquire": func() error { _, err := l.TryAcquire(t.Context(), "x"); return err },
			"Acquire":    func() error { _, err := l.Acquire(t.Context(), "x"); return err },
			"Status":     func() error { _, err := l.Status(t.Context(), "x"); return err },
			"Resume":     func() error { _, err := l.Resume(t.Context(), lease.Ticket()); return err },
			"Extend":     func() error { return lease.Extend(t.Context()) },
		} {
			wantIs(t, what+" after Close", call(), redlock.ErrClosed)
		}
		f.close(l)
	})
}
