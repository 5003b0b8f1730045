package redlock_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// "Wait 2 s, then work for up to 20 s" is one call.
func TestMaxWaitLimitsTheWaitAlone(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		held := mustTry(t, f.locker(), "job")
		go func() {
			sleep(time.Second)
			mustRelease(t, held)
		}()
		err := l.Do(t.Context(), "job", func(ctx context.Context, _ *redlock.Lease) error {
			sleep(20 * time.Second)
			return ctx.Err()
		}, redlock.WithMaxWait(2*time.Second))
		if err != nil {
			t.Errorf("Do: %v", err)
		}
	})
}

func TestMaxWaitEnds(t *testing.T) {
	const ms = time.Millisecond
	hold := func(f *fleet) {
		mustTry(f.t, f.locker(redlock.WithHolder("billing-7")), "job", redlock.WithTTL(30*time.Second))
	}
	refuse := func(f *fleet) { f.each(3, func(n *memnode.Node) { n.Refuse(errors.New("connection refused")) }) }
	type test struct {
		spoil      func(*fleet)
		limit      time.Duration
		deadline   time.Duration // of ctx
		least      time.Duration // what the call takes
		most       time.Duration
		want, wont error
	}
	tests := map[string]test{
		"somebody holds the lock":                 {hold, 2 * time.Second, 0, 2 * time.Second, 2 * time.Second, redlock.ErrHeld, redlock.ErrNoQuorum},
		"without waiting":                         {hold, 0, 0, 0, 0, redlock.ErrHeld, redlock.ErrNoQuorum},
		"the time was used up before":             {hold, -time.Second, 0, 0, 0, redlock.ErrHeld, redlock.ErrNoQuorum},
		"a moment":                                {hold, 1, 0, 1, 1, redlock.ErrHeld, redlock.ErrNoQuorum},
		"a deadline comes earlier":                {hold, time.Hour, 3 * time.Second, 3 * time.Second, 3 * time.Second, redlock.ErrHeld, redlock.ErrNoQuorum},
		"a deadline comes later":                  {hold, 2 * time.Second, time.Hour, 2 * time.Second, 2 * time.Second, redlock.ErrHeld, redlock.ErrNoQuorum},
		"too few nodes answer":                    {refuse, 2 * time.Second, 0, 2 * time.Second, 2 * time.Second, redlock.ErrNoQuorum, redlock.ErrHeld},
		"too few nodes answer, without waiting":   {refuse, 0, 0, 0, 0, redlock.ErrNoQuorum, redlock.ErrHeld},
		"nodes that hang are waited for, briefly": {func(f *fleet) { f.each(3, (*memnode.Node).Cut) }, 100 * ms, 0, 100 * ms, time.Second, redlock.ErrNoQuorum, redlock.ErrHeld},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, tc test) {
		tc.spoil(f)
		ctx := t.Context()
		if tc.deadline > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, tc.deadline)
			defer cancel()
		}
		start := time.Now()
		err := f.locker().Do(ctx, "job", func(context.Context, *redlock.Lease) error {
			t.Error("the lock was acquired")
			return nil
		}, redlock.WithMaxWait(tc.limit))
		took := time.Since(start)
		if !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, tc.want) || errors.Is(err, tc.wont) {
			t.Errorf("error %v, want one that is DeadlineExceeded and %v, and not %v", err, tc.want, tc.wont)
		}
		if took < tc.least || took > tc.most {
			t.Errorf("it took %v, want %v to %v", took, tc.least, tc.most)
		}
		if errors.Is(tc.want, redlock.ErrHeld) && !strings.Contains(err.Error(), `"job" is held by billing-7; it expires in `) {
			t.Errorf("%q does not say who has the lock, and for how long", err)
		}
	})
}

// Whoever waits behind others has made no attempt of its own. It learns all the same who has the lock now, and for how
// long at most.
func TestMaxWaitSaysHowThingsAreNow(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		first := mustTry(t, f.locker(redlock.WithHolder("first")), "job")
		go func() { _, _ = l.Acquire(context.Background(), "job", redlock.WithHolder("third")) }() // ends with the Locker
		go func() {
			sleep(time.Second)
			f.each(5, func(n *memnode.Node) { n.Drop("job") })
			mustTry(t, f.locker(redlock.WithHolder("second")), "job", redlock.WithoutRenewal())
		}()
		sleep(500 * time.Millisecond)
		_, err := l.Acquire(t.Context(), "job", redlock.WithMaxWait(4*time.Second))
		held, is := errors.AsType[*redlock.HeldError](err)
		if !is || held.Holder != "second" || held.RetryAfter != 6500*time.Millisecond {
			t.Errorf("error %v, want that second has the lock for 6.5s", err)
		}
		_ = first.Release(t.Context()) // it was lost
	})
}

// A call whose time is over leaves nothing behind: neither a key nor a place in the queue.
func TestAfterMaxWaitNothingIsLeft(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		held := mustTry(t, f.locker(), "job")
		for range 3 {
			_, err := l.Acquire(t.Context(), "job", redlock.WithMaxWait(time.Second))
			wantIs(t, "Acquire", err, redlock.ErrHeld)
		}
		if n := l.Stats().Waiting; n != 0 {
			t.Errorf("%d calls wait", n)
		}
		mustRelease(t, held)
		f.forgotten(l)
		mustRelease(t, mustTry(t, f.locker(), "job"))
	})
}

// TryDo waits only while several calls compete, or seem to.
func TestMaxWaitOfTryDo(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		for i, value := range []string{"a", "a", "b", "b", "c"} {
			f.nodes[i].Put("job", value, time.Minute)
		}
		start := time.Now()
		err := f.locker().TryDo(t.Context(), "job", func(context.Context, *redlock.Lease) error { return nil },
			redlock.WithMaxWait(100*time.Millisecond))
		wantIs(t, "TryDo", err, context.DeadlineExceeded)
		wantIs(t, "TryDo", err, redlock.ErrHeld)
		if took := time.Since(start); took != 100*time.Millisecond {
			t.Errorf("it took %v, want 100ms", took)
		}
	})
}

// A lock that is on its way to a call when its time is over arrives in as little time as an answer would.
func TestMaxWaitEndsDuringAHandOver(t *testing.T) {
	type test struct {
		spoil func(*fleet)
		want  error
	}
	tests := map[string]test{
		"which succeeds": {func(*fleet) {}, nil},
		"which fails":    {func(f *fleet) { f.each(3, func(n *memnode.Node) { n.Refuse(errors.New("connection refused")) }) }, redlock.ErrNoQuorum},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, tc test) {
		l := f.locker()
		f.each(5, func(n *memnode.Node) { n.Delay(10*time.Millisecond, 0) }) // also keeps requests in their order
		held := mustTry(t, l, "job")
		go func() {
			sleep(2*time.Second - 5*time.Millisecond)
			tc.spoil(f)
			_ = held.Release(context.Background())
		}()
		start := time.Now()
		lease, err := l.Acquire(t.Context(), "job", redlock.WithMaxWait(2*time.Second))
		wantIs(t, "Acquire", err, tc.want)
		if took := time.Since(start); took > 2*time.Second+100*time.Millisecond {
			t.Errorf("it took %v", took)
		}
		if err == nil {
			mustRelease(t, lease)
		}
	})
}
