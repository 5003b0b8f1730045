package main

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// Mutex has the methods of *redsync.Mutex that most code calls. A *redsync.Mutex satisfies it, and so does the result of
// NewMutex, so code that takes a Mutex works with both libraries.
type Mutex interface {
	Name() string
	LockContext(ctx context.Context) error
	TryLockContext(ctx context.Context) error
	ExtendContext(ctx context.Context) (bool, error)
	UnlockContext(ctx context.Context) (bool, error)
	Until() time.Time
}

// NewMutex replaces redsync's NewMutex. Like a *redsync.Mutex, the result is for one goroutine at a time, and its lock
// expires after the TTL unless the caller extends it. Automatic renewal is off, because existing code may rely on that
// expiry instead of unlocking. LockContext gives up after five seconds, about as long as redsync's 32 tries take, unless
// opts include redlock.WithMaxWait.
func NewMutex(locker *redlock.Locker, name string, opts ...redlock.AcquireOption) Mutex {
	defaults := []redlock.AcquireOption{redlock.WithoutRenewal(), redlock.WithMaxWait(5 * time.Second)}
	return &leaseMutex{locker: locker, name: name, opts: append(defaults, opts...)}
}

type leaseMutex struct {
	locker *redlock.Locker
	name   string
	opts   []redlock.AcquireOption
	// lease is nil while the mutex is unlocked.
	lease *redlock.Lease
}

func (m *leaseMutex) Name() string { return m.name }

func (m *leaseMutex) LockContext(ctx context.Context) error {
	return m.keep(m.locker.Acquire(ctx, m.name, m.opts...))
}

func (m *leaseMutex) TryLockContext(ctx context.Context) error {
	return m.keep(m.locker.TryAcquire(ctx, m.name, m.opts...))
}

// keep stores a new lease. A failed attempt must not discard a lease that the mutex already holds.
func (m *leaseMutex) keep(lease *redlock.Lease, err error) error {
	if err == nil {
		m.lease = lease
	}
	return err
}

func (m *leaseMutex) ExtendContext(ctx context.Context) (bool, error) {
	if m.lease == nil {
		return false, redlock.ErrReleased
	}
	err := m.lease.Extend(ctx)
	return err == nil, err
}

// UnlockContext returns false and redlock.ErrLost if the lock had expired or its key was gone, where redsync returns
// ErrLockAlreadyExpired.
func (m *leaseMutex) UnlockContext(ctx context.Context) (bool, error) {
	if m.lease == nil {
		return false, redlock.ErrReleased
	}
	held, err := m.lease.ReleaseIfHeld(ctx)
	m.lease = nil
	if err == nil && !held {
		err = redlock.ErrLost
	}
	return err == nil, err
}

// Until returns the zero time unless the lock is held.
func (m *leaseMutex) Until() time.Time {
	if m.lease == nil || !m.lease.Valid() {
		return time.Time{}
	}
	return m.lease.Expires()
}
