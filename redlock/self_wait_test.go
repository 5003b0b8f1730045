package redlock_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// Locks are not reentrant, so a call that waits for a lock which its caller holds would deadlock. It returns a ConfigError
// at once.
func TestAcquire_DetectsSelfDeadlock(t *testing.T) {
	idle := func(context.Context, *redlock.Lease) error { return errors.New("ran") }
	tests := map[string]func(d doCall) error{
		"Do within Do": func(d doCall) error { return d.locker.Do(d.ctx, "job", idle) },
		"Acquire within Do": func(d doCall) error {
			_, err := d.locker.Acquire(d.ctx, "job", redlock.WithParent(context.Background()))
			return err
		},
		"with a limit": func(d doCall) error { return d.locker.Do(d.ctx, "job", idle, redlock.WithMaxWait(time.Hour)) },
		"through another lock": func(d doCall) error {
			return d.locker.Do(d.ctx, "other job", func(ctx context.Context, _ *redlock.Lease) error { return d.locker.Do(ctx, "job", idle) })
		},
		"through the parent of another lock": func(d doCall) error {
			return d.locker.Do(context.Background(), "other job", func(ctx context.Context, _ *redlock.Lease) error {
				return d.locker.Do(ctx, "job", idle)
			}, redlock.WithParent(d.ctx))
		},
		"in a helper with contexts of its own": func(d doCall) error {
			type key struct{}
			ctx, cancel := context.WithCancel(context.WithValue(d.ctx, key{}, "trace"))
			defer cancel()
			ctx, cancelLate := context.WithTimeout(wrapped{ctx}, time.Hour)
			defer cancelLate()
			return d.locker.Do(ctx, "job", idle)
		},
		"in a goroutine": func(d doCall) error {
			done := make(chan error)
			go func() { done <- d.locker.Do(d.ctx, "job", idle) }()
			return <-done
		},
		"with another Locker on the same nodes": func(d doCall) error { return d.fleet.locker().Do(d.ctx, "job", idle) },
		"with another Locker that already has a waiter": func(d doCall) error {
			other := d.fleet.locker()
			go func() { _, _ = other.Acquire(context.Background(), "job") }() // returns when the Locker is closed
			synctest.Wait()
			return other.Do(d.ctx, "job", idle)
		},
	}
	outer := map[string]func(ctx context.Context, l *redlock.Locker, work func(context.Context)) error{
		"the context of Do": func(ctx context.Context, l *redlock.Locker, work func(context.Context)) error {
			return l.Do(ctx, "job", func(ctx context.Context, _ *redlock.Lease) error { work(ctx); return nil })
		},
		"the context of a lease": func(ctx context.Context, l *redlock.Locker, work func(context.Context)) error {
			lease, err := l.Acquire(ctx, "job")
			if err == nil {
				work(lease.Context())
				err = lease.Release(ctx)
			}
			return err
		},
	}
	for whose, hold := range outer {
		inBubbles(t, tests, func(t *testing.T, f *fleet, nested func(doCall) error) {
			l := f.locker()
			testkit.Must(t, hold(t.Context(), l, func(ctx context.Context) {
				start := time.Now()
				err := nested(doCall{fleet: f, ctx: ctx, locker: l})
				wantInvalidConfig(t, err, `waiting for "job" would never end: the caller holds it`)
				if took := time.Since(start); took != 0 {
					t.Errorf("with %s, the error came after %v, want it at once", whose, took)
				}
			}))
		})
	}
}

// wrapped is a third-party context type that is canceled together with the context that it wraps.
type wrapped struct{ context.Context }

// detached hides the cancellation of the context that it wraps, as programs did before context.WithoutCancel existed.
type detached struct{ context.Context }

func (detached) Done() <-chan struct{} { return nil }

// The detection of self-deadlocks must not affect nested calls that do not wait for the caller's own lock.
func TestDo_AllowsNestedCallsThatCannotDeadlock(t *testing.T) {
	type test struct {
		run  func(d doCall) error
		want error
	}
	tests := map[string]test{
		"TryAcquire of the same name returns ErrHeld": {func(d doCall) error { _, err := d.locker.TryAcquire(d.ctx, "job"); return err }, redlock.ErrHeld},
		"Acquire of the same name with MaxWait 0 returns ErrHeld": {func(d doCall) error {
			_, err := d.locker.Acquire(d.ctx, "job", redlock.WithMaxWait(0))
			return err
		}, redlock.ErrHeld},
		"another name": {func(d doCall) error { return d.locker.Do(d.ctx, "other job", noWork) }, nil},
		"another name that somebody holds for a while": {func(d doCall) error {
			mustTry(d.t, d.fleet.locker(), "other job", redlock.WithoutRenewal())
			return d.locker.Do(d.ctx, "other job", noWork)
		}, nil},
		"the same name in another namespace": {func(d doCall) error {
			return d.fleet.locker(redlock.WithNamespace("tests")).Do(d.ctx, "job", noWork)
		}, nil},
		"the same name on other nodes, held by somebody for a while": {func(d doCall) error {
			others := newFleet(d.t, 3)
			mustTry(d.t, others.locker(), "job", redlock.WithoutRenewal())
			return others.locker().Do(d.ctx, "job", noWork)
		}, nil},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, tc test) {
		l := f.locker()
		err := l.Do(t.Context(), "job", func(ctx context.Context, _ *redlock.Lease) error {
			return tc.run(doCall{fleet: f, ctx: ctx, locker: l})
		})
		if !errors.Is(err, tc.want) {
			t.Errorf("error %v, want %v", err, tc.want)
		}
	})
}

// A goroutine whose context is detached from Do's may wait for the same lock, and gets it after Do has returned.
func TestDo_DetachedGoroutineMayWaitForSameLock(t *testing.T) {
	tests := map[string]func(context.Context) (context.Context, context.CancelFunc){
		"WithoutCancel": func(ctx context.Context) (context.Context, context.CancelFunc) {
			return context.WithoutCancel(ctx), func() {}
		},
		"WithoutCancel and a timeout": func(ctx context.Context) (context.Context, context.CancelFunc) {
			return context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
		},
		"with a context type of its own": func(ctx context.Context) (context.Context, context.CancelFunc) {
			return context.WithTimeout(detached{ctx}, time.Minute)
		},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, detach func(context.Context) (context.Context, context.CancelFunc)) {
		l, later := f.locker(), make(chan error)
		err := l.Do(t.Context(), "job", func(ctx context.Context, _ *redlock.Lease) error {
			go func() {
				ctx, cancel := detach(ctx)
				defer cancel()
				later <- l.Do(ctx, "job", func(ctx context.Context, _ *redlock.Lease) error { return ctx.Err() })
			}()
			sleep(5 * time.Second)
			return nil
		})
		testkit.Must(t, errors.Join(err, <-later))
	})
}

// A callback of Do calls Do for the same lock while the nodes are down. Without the nodes, the inner call cannot see that
// its own caller holds the lock. It must report the deadlock as soon as the nodes reply again.
func TestAcquire_DetectsSelfDeadlockAfterOutage(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		err := l.Do(t.Context(), "job", func(ctx context.Context, _ *redlock.Lease) error {
			f.each(5, func(n *memnode.Node) { n.Refuse(errors.New("connection refused")) })
			go func() {
				sleep(2 * time.Second)
				f.each(5, func(n *memnode.Node) { n.Refuse(nil) })
			}()
			return l.Do(ctx, "job", noWork)
		})
		wantInvalidConfig(t, err)
	})
}
