package redlock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// A criticalSection runs work under a lock on l, and passes the name of that lock to work.
type criticalSection func(ctx context.Context, l *redlock.Locker, work func(name string)) error

// underLease adapts work to the callback type of Do. The callback passes the lease's name to work.
func underLease(work func(name string)) func(context.Context, *redlock.Lease) error {
	return func(_ context.Context, lease *redlock.Lease) error {
		work(lease.Name())
		return nil
	}
}

func doWith(opts ...redlock.AcquireOption) criticalSection {
	return func(ctx context.Context, l *redlock.Locker, work func(string)) error {
		return l.Do(ctx, "job", underLease(work), opts...)
	}
}

var criticalSections = map[string]criticalSection{
	"exclusive":            doWith(),
	"shared":               doWith(redlock.WithShared()),
	"permits":              doWith(redlock.WithPermits(3)),
	"minimum hold":         doWith(redlock.WithMinHold(5 * time.Second)),
	"renewed hold":         doWith(redlock.WithRenewedHold(3 * time.Minute)),
	"shared, renewed hold": doWith(redlock.WithShared(), redlock.WithRenewedHold(3*time.Minute)),
	"DoAll, renewed hold": func(ctx context.Context, l *redlock.Locker, work func(string)) error {
		return l.DoAll(ctx, []string{"another job", "job"}, func(context.Context, *redlock.Leases) error {
			work("job")
			return nil
		}, redlock.WithRenewedHold(3*time.Minute))
	},
	"TryDo": func(ctx context.Context, l *redlock.Locker, work func(string)) error {
		return l.TryDo(ctx, "job", underLease(work))
	},
	"DoAll": func(ctx context.Context, l *redlock.Locker, work func(string)) error {
		return l.DoAll(ctx, []string{"another job", "job"}, func(context.Context, *redlock.Leases) error {
			work("job")
			return nil
		})
	},
	"released by fn": func(ctx context.Context, l *redlock.Locker, work func(string)) error {
		return l.Do(ctx, "job", func(_ context.Context, lease *redlock.Lease) error {
			work("job")
			_ = lease.Release(ctx) // Do reports the outcome
			return nil
		})
	},
	"handed over": func(ctx context.Context, l *redlock.Locker, work func(string)) error {
		waiting, cancel := context.WithCancel(ctx)
		defer cancel()
		return l.Do(ctx, "job", underLease(func(name string) {
			sleep(time.Millisecond) // otherwise the waiter could reach a node before the holder's last requests do
			goAcquire(waiting, l, name)
			sleep(time.Millisecond)
			work(name)
		}))
	},
}

func TestDo_ReturnsErrLostIfReleaseFindsAnotherHolderOnMajority(t *testing.T) {
	replace := func(f *fleet, nodes int, name string) {
		f.each(nodes, func(n *memnode.Node) { n.Put(name, "another holder", time.Minute) })
	}
	tests := map[string]struct {
		// The function during changes the five nodes while the work runs.
		during func(f *fleet, name string)
		// resent marks all replies as replies to a resent request.
		resent bool
		lost   bool
	}{
		"another value on a majority": {lost: true, during: func(f *fleet, name string) { replace(f, 3, name) }},
		"the deciding reply comes last": {lost: true, during: func(f *fleet, name string) {
			replace(f, 3, name)
			f.nodes[0].Delay(0, 10*time.Millisecond)
		}},
		"the deciding reply comes after a denial": {lost: true, during: func(f *fleet, name string) {
			replace(f, 3, name)
			f.nodes[3].Drop(name)
			f.nodes[0].Delay(0, 100*time.Millisecond)
		}},
		"another value on a minority": {during: func(f *fleet, name string) { replace(f, 2, name) }},
		"the key is missing":          {during: func(f *fleet, name string) { f.each(5, func(n *memnode.Node) { n.Drop(name) }) }},
		"the deciding reply is lost": {during: func(f *fleet, name string) {
			replace(f, 3, name)
			f.nodes[0].Cut()
		}},
		"the request was resent": {resent: true, during: func(f *fleet, name string) { replace(f, 5, name) }},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			inBubbles(t, criticalSections, func(t *testing.T, f *fleet, run criticalSection) {
				l := f.seen(func(n quorum.Node) quorum.Node {
					return interceptedNode{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
						answers := n.Ask(ctx, batch)
						answers[0].Resent = tc.resent
						return answers
					}}
				})
				err := run(t.Context(), l, func(name string) {
					sleep(time.Millisecond) // lets the slower nodes grant the lock, too
					tc.during(f, name)
				})
				if errors.Is(err, redlock.ErrLost) != tc.lost || !tc.lost && err != nil {
					t.Errorf("error %v, want ErrLost: %v", err, tc.lost)
				}
				sleep(time.Second) // lets the delayed replies arrive
			})
		})
	}
}

// The replies to the renewal end the claim's validity, but they arrive only after the lease has been released.
func TestDo_ReturnsErrLostIfRenewalInFlightFindsTakeoverFirst(t *testing.T) {
	inBubbles(t, criticalSections, func(t *testing.T, f *fleet, run criticalSection) {
		const ttl = 3 * time.Second
		err := run(t.Context(), f.locker(redlock.WithTTL(ttl)), func(name string) {
			sleep(time.Millisecond)
			f.each(5, func(n *memnode.Node) {
				n.Put(name, "another holder", time.Minute)
				n.Delay(0, 40*time.Millisecond)
			})
			sleep(ttl / 3)
		})
		wantIs(t, "the result", err, redlock.ErrLost)
		sleep(time.Second) // lets the delayed replies arrive
	})
}

func TestDo_SucceedsIfLockIsTakenOverOnlyAfterWorkFinished(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		const ttl = 2 * time.Second
		err := f.locker().Do(t.Context(), "job", func(_ context.Context, lease *redlock.Lease) error {
			sleep(lease.Remaining() - time.Millisecond)
			// The release reaches the nodes only after the lock has expired and another client has acquired it.
			f.each(5, func(n *memnode.Node) {
				n.Delay(50*time.Millisecond, 0)
				time.AfterFunc(40*time.Millisecond, func() { n.Put("job", "next holder", ttl) })
			})
			return nil
		}, redlock.WithTTL(ttl), redlock.WithoutRenewal(), redlock.WithoutClockProbes())
		testkit.Must(t, err)
		sleep(time.Second) // lets the delayed requests finish
	})
}
