package redlock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// A doCall has the values that a test case can use while it runs as the callback of Do.
type doCall struct {
	*fleet
	ctx       context.Context
	lease     *redlock.Lease
	locker    *redlock.Locker
	endCaller func() // cancels the context that was passed to Do
}

func TestDo_ReturnsErrorsOfWorkAndLease(t *testing.T) {
	failed := errors.New("failed")
	type test struct {
		fn   func(d doCall) error
		want []error
	}
	tests := map[string]test{
		"returns nil if fn does":                           {func(doCall) error { return nil }, nil},
		"returns the error of fn":                          {func(doCall) error { return failed }, []error{failed}},
		"returns ErrLost after a loss if fn returns nil":   {func(d doCall) error { d.lose(d.ctx); return nil }, []error{redlock.ErrLost}},
		"joins ErrLost to the error of fn":                 {func(d doCall) error { d.lose(d.ctx); return failed }, []error{failed, redlock.ErrLost}},
		"returns ErrLost although fn has called Release":   {func(d doCall) error { d.lose(d.ctx); _ = d.lease.Release(d.ctx); return nil }, []error{redlock.ErrLost}},
		"a failed release does not hide fn's error":        {func(d doCall) error { d.each(5, (*memnode.Node).Cut); return failed }, []error{failed}},
		"a failed release is not an error if fn succeeded": {func(d doCall) error { d.each(5, (*memnode.Node).Cut); return nil }, nil},
		"fn may release the lock with its own context":     {func(d doCall) error { return d.lease.Release(d.ctx) }, nil},
		"canceling the caller's context cancels fn":        {func(d doCall) error { d.endCaller(); return awaitCause(d.ctx) }, []error{context.Canceled}},
		"closing the Locker cancels fn":                    {func(d doCall) error { _ = d.locker.Close(); <-d.ctx.Done(); return nil }, []error{redlock.ErrClosed}},
		"cancellation during the release is not an error":  {func(d doCall) error { time.AfterFunc(time.Millisecond, d.endCaller); return nil }, nil},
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
			return tc.fn(doCall{f, ctx, lease, l, endCaller})
		})
		if len(tc.want) == 0 && err != nil {
			t.Errorf("Do: %v, want nil", err)
		}
		for _, want := range tc.want {
			wantIs(t, "Do", err, want)
		}
		if errors.Is(err, context.Canceled) { // Do releases the lock even though its context was canceled
			f.wantNoKeys()
		}
	})
}

// lose disconnects all nodes until ctx is canceled, checks that the cause is ErrLost, and reconnects the nodes.
func (f *fleet) lose(ctx context.Context) {
	f.each(5, (*memnode.Node).Cut)
	wantIs(f.t, "fn's context", awaitCause(ctx), redlock.ErrLost)
	f.each(5, (*memnode.Node).Restore)
}

func TestDo_ReleasesLockAfterPanic(t *testing.T) {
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

// Three machines start the same scheduled job one second apart. The minimum hold time makes the later two skip it.
func TestTryDo_MinHoldRunsScheduledJobOnce(t *testing.T) {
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
			t.Errorf("the job ran %d times, want once", ran)
		}
	})
}
