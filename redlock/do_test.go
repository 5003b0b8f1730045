package redlock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// A deed is a call of Do, as seen by its work.
type deed struct {
	*fleet
	ctx       context.Context
	lease     *redlock.Lease
	locker    *redlock.Locker
	endCaller func() // ends the context that Do was called with
}

func TestDo(t *testing.T) {
	failed := errors.New("failed")
	type test struct {
		fn   func(d deed) error
		want []error
	}
	tests := map[string]test{
		"returns nil if fn does":                               {func(deed) error { return nil }, nil},
		"returns the error of fn":                              {func(deed) error { return failed }, []error{failed}},
		"joins a loss to no error":                             {func(d deed) error { d.lose(d.ctx); return nil }, []error{redlock.ErrLost}},
		"joins a loss to fn's error":                           {func(d deed) error { d.lose(d.ctx); return failed }, []error{failed, redlock.ErrLost}},
		"tells a loss though fn has released the lock":         {func(d deed) error { d.lose(d.ctx); _ = d.lease.Release(d.ctx); return nil }, []error{redlock.ErrLost}},
		"a failed release does not hide fn's error":            {func(d deed) error { d.each(5, (*memnode.Node).Cut); return failed }, []error{failed}},
		"a failed release does not make done work look undone": {func(d deed) error { d.each(5, (*memnode.Node).Cut); return nil }, nil},
		"fn may release the lock with its own context":         {func(d deed) error { return d.lease.Release(d.ctx) }, nil},
		"fn ends with its caller":                              {func(d deed) error { d.endCaller(); return ended(d.ctx) }, []error{context.Canceled}},
		"fn ends with the Locker":                              {func(d deed) error { _ = d.locker.Close(); <-d.ctx.Done(); return nil }, []error{redlock.ErrClosed}},
		"the caller leaves during the release":                 {func(d deed) error { time.AfterFunc(time.Millisecond, d.endCaller); return nil }, nil},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, tc test) {
		f.each(5, func(n *memnode.Node) { n.Delay(10*time.Millisecond, 10*time.Millisecond) })
		caller, endCaller := context.WithCancel(t.Context())
		defer endCaller()
		l := f.locker()
		err := l.Do(caller, "job", func(ctx context.Context, lease *redlock.Lease) error {
			if !lease.Valid() {
				t.Error("fn runs without a valid lease")
			}
			return tc.fn(deed{f, ctx, lease, l, endCaller})
		})
		if len(tc.want) == 0 && err != nil {
			t.Errorf("Do: %v, want nil", err)
		}
		for _, want := range tc.want {
			wantIs(t, "Do", err, want)
		}
		if errors.Is(err, context.Canceled) { // what the caller has left is released
			f.gone()
		}
	})
}

// lose disconnects all nodes and waits until ctx ends, which must happen when the lease does.
func (f *fleet) lose(ctx context.Context) {
	f.each(5, (*memnode.Node).Cut)
	wantIs(f.t, "fn's context", ended(ctx), redlock.ErrLost)
	f.each(5, (*memnode.Node).Restore)
}

func TestDoReleasesAfterAPanic(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		func() {
			defer func() {
				if recover() != "oops" {
					t.Error("the panic did not reach the caller")
				}
			}()
			_ = l.Do(t.Context(), "job", func(context.Context, *redlock.Lease) error { panic("oops") })
		}()
		mustRelease(t, mustTry(t, l, "job"))
	})
}

// Three machines start the same job on the same schedule, but a second apart.
func TestTryDoRunsOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		ran := 0
		for i, want := range []error{nil, redlock.ErrHeld, redlock.ErrHeld} {
			err := f.locker().TryDo(t.Context(), "job", func(context.Context, *redlock.Lease) error {
				ran++
				return nil
			}, redlock.WithMinHold(10*time.Second))
			if !errors.Is(err, want) {
				t.Errorf("machine %d: %v, want %v", i+1, err, want)
			}
			sleep(time.Second)
		}
		if ran != 1 {
			t.Errorf("the job ran %d times", ran)
		}
	})
}
