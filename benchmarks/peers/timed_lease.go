package peers

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// timedLease is the lease of a lock that only knows its expiry time. It ends once, at that time or before.
type timedLease struct {
	votes   int // while it is valid
	refresh func(context.Context) (until time.Time, err error)
	unlock  func(context.Context) error

	ctx    context.Context // the lease returns it
	cancel context.CancelCauseFunc
	until  atomic.Pointer[time.Time]
	end    *time.Timer
}

var (
	errExpired  = errors.New("peers: the mutex has expired")
	errUnlocked = errors.New("peers: the mutex was unlocked")
)

func newTimedLease(until time.Time, votes int, refresh func(context.Context) (time.Time, error), unlock func(context.Context) error) *timedLease {
	l := &timedLease{votes: votes, refresh: refresh, unlock: unlock}
	l.ctx, l.cancel = context.WithCancelCause(context.Background())
	l.until.Store(&until)
	l.end = time.AfterFunc(time.Until(until), func() { l.Remaining() })
	return l
}

// Context returns a context that is cancelled when the lease ends.
func (l *timedLease) Context() context.Context { return l.ctx }

// Remaining returns how long the lock is still valid. When that time is over, it ends the lease.
func (l *timedLease) Remaining() time.Duration {
	left := time.Until(*l.until.Load())
	if left <= 0 {
		l.cancel(errExpired)
	}
	if l.ctx.Err() != nil {
		return 0
	}
	return left
}

// Votes returns the votes that the lock requires, while the lease is valid.
func (l *timedLease) Votes() int {
	if l.Remaining() == 0 {
		return 0
	}
	return l.votes
}

// Extend extends the lock. If the lease ends before the reply, it is not extended.
func (l *timedLease) Extend(ctx context.Context) error {
	if l.Remaining() == 0 {
		return context.Cause(l.ctx)
	}
	until, err := l.refresh(ctx)
	if err != nil {
		return err
	}
	if l.Remaining() == 0 {
		return context.Cause(l.ctx)
	}
	l.until.Store(&until)
	l.end.Reset(time.Until(until))
	return nil
}

// Release ends the lease and unlocks the lock.
func (l *timedLease) Release(ctx context.Context) error {
	l.end.Stop()
	l.cancel(errUnlocked)
	return l.unlock(ctx)
}
