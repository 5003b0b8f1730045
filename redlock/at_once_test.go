package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// Calls that try once are answered as soon as the nodes can decide, and what they are told is true.

// fewTrips is the time for a few round trips.
const fewTrips = 12 * trip

// wantSoon fails the test unless call returns after a few round trips.
func wantSoon(t *testing.T, what string, call func() error) error {
	t.Helper()
	start := time.Now()
	err := call()
	if took := time.Since(start); took > fewTrips {
		t.Errorf("%s took %v, want %v at most; it returned %v", what, took, fewTrips, err)
	}
	return err
}

// A node that misses the grants of all permits shows them as free to whoever looks there.
func TestAPermitThatOneNodeTakesForFreeIsHeld(t *testing.T) {
	calls := map[string]func(ctx context.Context, l *redlock.Locker) error{
		"TryDo": func(ctx context.Context, l *redlock.Locker) error {
			return l.TryDo(ctx, "pool", func(context.Context, *redlock.Lease) error { return nil }, redlock.WithPermits(3))
		},
		"TryAcquire": func(ctx context.Context, l *redlock.Locker) error {
			_, err := l.TryAcquire(ctx, "pool", redlock.WithPermits(3))
			return err
		},
	}
	for name, call := range calls {
		for missing := range 5 {
			inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
				f.nodes[missing].Cut()
				l := f.locker()
				for range 3 {
					tryPermit(t, l, redlock.WithPermits(3), redlock.WithoutRenewal())
				}
				sleep(time.Second)
				f.nodes[missing].Restore()
				err := wantSoon(t, name, func() error { return call(t.Context(), f.locker()) })
				if held, is := errors.AsType[*redlock.HeldError](err); !is || held.Split {
					t.Errorf("%s without node %d: %v, want that all permits are held", name, missing, err)
				}
			})
		}
	}
}

// A waiting client that reaches nothing but the lock's home leaves its value there most of the time.
func TestAValueOnTheHomeAloneKeepsNobodyOut(t *testing.T) {
	inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
		home := f.home("job").Name()
		cutOff := f.seen(func(n quorum.Node) quorum.Node {
			if n.Name() == home {
				return n
			}
			return altered{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
				<-ctx.Done()
				return failed(batch, ctx.Err())
			}}
		})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		waits(ctx, cutOff, "job")
		l := f.locker()
		for range 50 {
			sleep(101 * time.Millisecond)
			must(t, wantSoon(t, "TryDo", func() error {
				return l.TryDo(t.Context(), "job", func(context.Context, *redlock.Lease) error { return nil }, redlock.WithHomeFirst())
			}))
		}
	})
}

func TestAHolderIsNamedByAMajority(t *testing.T) {
	inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
		releaseAtEnd(t, mustTry(t, f.locker(redlock.WithHolder("owner")), "job"))
		l := f.locker()
		mustRelease(t, mustTry(t, l, "other"))
		f.asks()
		err := wantSoon(t, "TryAcquire", func() error {
			_, err := l.TryAcquire(t.Context(), "job", redlock.WithHomeFirst())
			return err
		})
		if held, is := errors.AsType[*redlock.HeldError](err); !is || held.Holder != "owner" || held.RetryAfter <= 0 {
			t.Errorf("TryAcquire: %v, want that the owner has it, and for how long", err)
		}
		if n := f.asks(); n != 3 {
			t.Errorf("%d nodes were asked, want a majority", n)
		}
	})
}

func TestAnOutageIsNotTakenForDistance(t *testing.T) {
	inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
		l := f.locker()
		mustRelease(t, mustTry(t, l, "first"))
		mustRelease(t, mustTry(t, l, "second"))
		near := l.Stats().Latency
		f.each(3, (*memnode.Node).Cut)
		for range 10 {
			_, err := l.TryAcquire(t.Context(), "third")
			wantIs(t, "TryAcquire without a majority", err, redlock.ErrNoQuorum)
		}
		if far := l.Stats().Latency; far != near {
			t.Errorf("the nodes seem to be %v away, and were %v", far, near)
		}
		f.each(3, (*memnode.Node).Restore)
	})
}

func TestTheFirstRoundIsNotTakenForDistance(t *testing.T) {
	inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
		const connecting = 200 * time.Millisecond
		l := f.locker()
		f.each(5, func(n *memnode.Node) { n.Delay(connecting, 0) })
		first := mustTry(t, l, "first")
		f.each(5, func(n *memnode.Node) { n.Delay(trip/2, trip/2) })
		mustRelease(t, first)
		mustRelease(t, mustTry(t, l, "second"))
		if far := l.Stats().Latency; far > 2*trip {
			t.Errorf("the nodes seem to be %v away, want %v", far, trip)
		}
	})
}

// One node is silent, and one stays in quarantine for long. That is known after the first check, and the next ones take a
// second, since they ask the silent node.
func TestWhoTriesOnceDoesNotWaitForALongQuarantine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3)
		f.each(3, func(n *memnode.Node) { n.Delay(trip/2, trip/2) })
		l := f.locker()
		mustRelease(t, mustTry(t, l, "job"))
		synctest.Wait()
		f.nodes[0].Cut()
		f.nodes[1].Wipe()
		_, _ = l.TryAcquire(t.Context(), "job")
		sleep(3 * time.Second)
		atOnce := 0
		for range 50 {
			sleep(37 * time.Millisecond)
			start := time.Now()
			_, err := l.TryAcquire(t.Context(), "job")
			wantIs(t, "TryAcquire", err, redlock.ErrNoQuorum)
			if time.Since(start) < fewTrips {
				atOnce++
			}
		}
		if atOnce < 50 {
			t.Errorf("%d of 50 calls were answered at once", atOnce)
		}
	})
}

func TestStatusDoesNotWaitForANodeThatHangs(t *testing.T) {
	inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
		l := f.locker()
		releaseAtEnd(t, mustTry(t, l, "job"))
		f.nodes[2].Cut()
		defer f.nodes[2].Restore()
		var status redlock.Status
		err := wantSoon(t, "Status", func() (err error) {
			status, err = l.Status(t.Context(), "job")
			return err
		})
		if err != nil || !status.Held {
			t.Errorf("Status: %+v, %v", status, err)
		}
		for i, node := range status.Nodes {
			if (node.Err != nil) != (i == 2) || node.Held != (i != 2) {
				t.Errorf("node %d: %+v", i, node)
			}
		}
	})
}

func TestCloseRepeatsReleasesThatHaveFailed(t *testing.T) {
	for _, times := range []int32{1, 2, 3} {
		inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
			var left atomic.Int32 // how often a connection breaks under a release
			l := f.seen(func(n quorum.Node) quorum.Node {
				return altered{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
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
				t.Errorf("after %d failures, Close takes %v and leaves %+v on a node that works", times, time.Since(start), keys)
			}
		})
	}
}

func TestAPermitIsAnnouncedOnceItsHomeIsBack(t *testing.T) {
	inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
		l, two := f.locker(), redlock.WithPermits(2)
		first, second := tryPermit(t, l, two), tryPermit(t, l, two)
		if second.Slot() == 0 {
			first, second = second, first
		}
		releaseAtEnd(t, first)
		call := waits(t.Context(), f.locker(), "pool", two)
		sleep(300 * time.Millisecond)
		home := f.home("pool")
		home.Refuse(errors.New("connection refused"))
		freed := time.Now()
		mustRelease(t, second)
		sleep(20 * trip)
		home.Refuse(nil)
		releaseAtEnd(t, takes(t, "the waiting call", call, freed, 100*time.Millisecond))
	})
}

// Providers close connections that were idle for minutes, here for a second. The client finds out only when it asks. This
// also happens to a process that its platform freezes between two calls.
func TestConnectionsThatWereClosedMeanwhileFailNoCall(t *testing.T) {
	inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
		l := f.seen(func(n quorum.Node) quorum.Node {
			var asked atomic.Int64
			asked.Store(time.Now().UnixNano())
			return altered{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
				if now := time.Now().UnixNano(); now-asked.Swap(now) >= int64(time.Second) {
					return failed(batch, io.EOF)
				}
				return n.Ask(ctx, batch)
			}}
		})
		for range 3 {
			mustRelease(t, mustTry(t, l, "job"))
			sleep(time.Minute)
		}
	})
}

// What a release says about the lease does not depend on who waits, nor on what other nodes have forgotten.
func TestReleaseIfHeldKnowsWhatWasHeld(t *testing.T) {
	tests := map[string]func(f *fleet){
		"a node hangs": func(f *fleet) { f.nodes[1].Cut() },
		"two nodes restart without data": func(f *fleet) {
			f.each(2, func(n *memnode.Node) {
				n.Kill(false)
				n.Restart()
			})
		},
		"two nodes restart with their data": func(f *fleet) { f.each(2, (*memnode.Node).NewRun) },
	}
	for name, spoil := range tests {
		for _, waited := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, others wait: %t", name, waited), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := newFleet(t, 3)
					f.each(3, func(n *memnode.Node) { n.Delay(trip/2, trip/2) })
					l := f.locker()
					f.nodes[0].Cut() // it misses the grant
					lease := mustTry(t, l, "job", redlock.WithoutRenewal())
					f.nodes[0].Restore()
					if name != "a node hangs" {
						sleep(time.Second)
						must(t, lease.Extend(t.Context()))
					}
					if waited {
						ctx, cancel := context.WithCancel(t.Context())
						defer cancel()
						waits(ctx, l, "job")
					}
					spoil(f)
					held, err := lease.ReleaseIfHeld(t.Context())
					if err != nil || !held {
						t.Errorf("held: %t, %v", held, err)
					}
					f.nodes[1].Restore()
				})
			})
		}
	}
}

// Workers acquire and release one lock, and hand it to each other, while another goroutine releases every lease that
// Locker.Leases returns. That is allowed even before the call that acquired the lease has returned.
func TestLeases_CanBeReleasedByAnotherGoroutine(t *testing.T) {
	const workers, rounds = 4, 100
	f := newFleet(t, 3)
	l := f.locker()
	var working sync.WaitGroup
	for range workers {
		working.Go(func() {
			for range rounds {
				lease, err := l.Acquire(t.Context(), "job")
				if err != nil {
					t.Errorf("Acquire: %v", err)
					return
				}
				giveBack(t, lease)
			}
		})
	}
	running, done := context.WithCancel(t.Context())
	go func() { working.Wait(); done() }()
	for running.Err() == nil {
		for _, lease := range l.Leases() {
			giveBack(t, lease)
		}
		runtime.Gosched()
	}
	if s := l.Stats(); s.Acquired != workers*rounds || s.Released != s.Acquired || len(l.Leases()) > 0 {
		t.Errorf("%d leases were acquired, %d released, and %d are left; want %d, each released once",
			s.Acquired, s.Released, len(l.Leases()), workers*rounds)
	}
}
