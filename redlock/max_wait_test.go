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

// WithMaxWait limits only the wait for the lock: a call that may wait for 2 s can then work for 20 s.
func TestMaxWait_DoesNotLimitDurationOfDoCallback(t *testing.T) {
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

func TestMaxWait_ErrorReportsDeadlineAndCause(t *testing.T) {
	const ms = time.Millisecond
	hold := func(f *fleet) {
		mustTry(f.t, f.locker(redlock.WithHolder("billing-7")), "job", redlock.WithTTL(30*time.Second))
	}
	refuse := func(f *fleet) { f.each(3, func(n *memnode.Node) { n.Refuse(errors.New("connection refused")) }) }
	type test struct {
		disrupt    func(*fleet)
		limit      time.Duration
		deadline   time.Duration // the timeout of ctx; 0 for none
		least      time.Duration // least and most bound the duration of the call
		most       time.Duration
		want, wont error
	}
	tests := map[string]test{
		"somebody holds the lock":                 {hold, 2 * time.Second, 0, 2 * time.Second, 2 * time.Second, redlock.ErrHeld, redlock.ErrNoQuorum},
		"without waiting":                         {hold, 0, 0, 0, 0, redlock.ErrHeld, redlock.ErrNoQuorum},
		"a negative limit":                        {hold, -time.Second, 0, 0, 0, redlock.ErrHeld, redlock.ErrNoQuorum},
		"a limit of 1ns":                          {hold, 1, 0, 1, 1, redlock.ErrHeld, redlock.ErrNoQuorum},
		"a deadline comes earlier":                {hold, time.Hour, 3 * time.Second, 3 * time.Second, 3 * time.Second, redlock.ErrHeld, redlock.ErrNoQuorum},
		"a deadline comes later":                  {hold, 2 * time.Second, time.Hour, 2 * time.Second, 2 * time.Second, redlock.ErrHeld, redlock.ErrNoQuorum},
		"too few nodes answer":                    {refuse, 2 * time.Second, 0, 2 * time.Second, 2 * time.Second, redlock.ErrNoQuorum, redlock.ErrHeld},
		"too few nodes answer, without waiting":   {refuse, 0, 0, 0, 0, redlock.ErrNoQuorum, redlock.ErrHeld},
		"nodes that hang are waited for, briefly": {func(f *fleet) { f.each(3, (*memnode.Node).Cut) }, 100 * ms, 0, 100 * ms, time.Second, redlock.ErrNoQuorum, redlock.ErrHeld},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, tc test) {
		tc.disrupt(f)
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

// A call that is queued behind another call of its Locker makes no attempt of its own. When its MaxWait expires, its error
// must still name the current holder and the remaining TTL.
func TestMaxWait_QueuedCallReportsCurrentHolder(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		first := mustTry(t, f.locker(redlock.WithHolder("first")), "job")
		go func() { _, _ = l.Acquire(context.Background(), "job", redlock.WithHolder("third")) }() // returns when the Locker is closed
		go func() {
			sleep(time.Second)
			f.each(5, func(n *memnode.Node) { n.Drop("job") })
			mustTry(t, f.locker(redlock.WithHolder("second")), "job", redlock.WithoutRenewal())
		}()
		sleep(500 * time.Millisecond)
		_, err := l.Acquire(t.Context(), "job", redlock.WithMaxWait(4*time.Second))
		held, is := errors.AsType[*redlock.HeldError](err)
		if !is || held.Holder != "second" || held.RetryAfter != 6500*time.Millisecond {
			t.Errorf(`error %v, want a HeldError with Holder "second" and RetryAfter 6.5s`, err)
		}
		_ = first.Release(t.Context()) // fails, because the lease was lost
	})
}

// A call whose MaxWait has expired leaves neither a key nor an entry in the wait queue.
func TestMaxWait_LeavesNoKeyOrQueueEntry(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		held := mustTry(t, f.locker(), "job")
		for range 3 {
			_, err := l.Acquire(t.Context(), "job", redlock.WithMaxWait(time.Second))
			wantIs(t, "Acquire", err, redlock.ErrHeld)
		}
		if n := l.Stats().Waiting; n != 0 {
			t.Errorf("Stats.Waiting = %d, want 0", n)
		}
		mustRelease(t, held)
		f.wantNoState(l)
		mustRelease(t, mustTry(t, f.locker(), "job"))
	})
}

// TryDo does not wait for a holder, but it does retry after a split vote, in which no client got a majority. WithMaxWait
// limits how long TryDo retries.
func TestMaxWait_LimitsTryDoRetriesOfSplitVote(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		for i, value := range []string{"a", "a", "b", "b", "c"} {
			f.nodes[i].Put("job", value, time.Minute)
		}
		start := time.Now()
		err := f.locker().TryDo(t.Context(), "job", noWork,
			redlock.WithMaxWait(100*time.Millisecond))
		wantIs(t, "TryDo", err, context.DeadlineExceeded)
		wantIs(t, "TryDo", err, redlock.ErrHeld)
		if took := time.Since(start); took != 100*time.Millisecond {
			t.Errorf("it took %v, want 100ms", took)
		}
	})
}

// If MaxWait expires while the lock is being handed over to the call, the call waits for the outcome of the hand-over, which
// takes no longer than a normal request.
func TestMaxWait_CallAwaitsResultOfHandOverInProgressAtDeadline(t *testing.T) {
	type test struct {
		disrupt func(*fleet)
		want    error
	}
	tests := map[string]test{
		"the hand-over succeeds": {func(*fleet) {}, nil},
		"the hand-over fails":    {func(f *fleet) { f.each(3, func(n *memnode.Node) { n.Refuse(errors.New("connection refused")) }) }, redlock.ErrNoQuorum},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, tc test) {
		l := f.locker()
		f.each(5, func(n *memnode.Node) { n.Delay(10*time.Millisecond, 0) }) // also keeps requests in their order
		held := mustTry(t, l, "job")
		go func() {
			sleep(2*time.Second - 5*time.Millisecond)
			tc.disrupt(f)
			_ = held.Release(context.Background())
		}()
		start := time.Now()
		lease, err := l.Acquire(t.Context(), "job", redlock.WithMaxWait(2*time.Second))
		wantIs(t, "Acquire", err, tc.want)
		if took := time.Since(start); took > 2*time.Second+100*time.Millisecond {
			t.Errorf("Acquire took %v, want at most 2.1s", took)
		}
		if err == nil {
			mustRelease(t, lease)
		}
	})
}
