package exceptions

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/internal/sim/rng"
	"github.com/quorumlock/quorumlock/redlock"
)

// A lockerSet has the current Locker of each lock client. Replacing one is like restarting its program.
type lockerSet [lockClients]atomic.Pointer[redlock.Locker]

// restartClient replaces a client's Locker. The leases of the old one stay on the nodes.
func (w *world) restartClient(r *rng.Rand, set *lockerSet, client int, maxTTL time.Duration) {
	ahead := wrongClock(r)
	w.judge.note("%s starts with MaxTTL %v, and a clock that is ahead by %v", clientName(client), maxTTL, ahead)
	if old := set[client].Swap(w.newLocker(client, w.list(), maxTTL, ahead)); old != nil {
		_ = old.Close() // nothing depends on it
	}
}

// A lockerOwner uses package redlock. It moves its lease between the clients with Recover and Resume.
type lockerOwner struct {
	*owner
	lockers *lockerSet

	// lease is the latest lease, and client is the number of the client that has it.
	lease  *redlock.Lease
	client int
}

// A leaseCall is a call that returns a lease.
type leaseCall struct {
	name string
	// newToken is true if the token of the lease, if it has one, must be a new one.
	newToken bool
	do       func(*redlock.Locker, []redlock.AcquireOption) (*redlock.Lease, error)
}

// call makes a call at any client, and continues with the lease that it returns.
func (o *lockerOwner) call(r *rng.Rand, c leaseCall, opts ...redlock.AcquireOption) {
	client := r.Pick(lockClients)
	locker := o.lockers[client].Load()
	o.beforeCall(r, client)
	ttl, sent := someTTL(r, locker.MaxTTL()), time.Now()
	by := fmt.Sprintf("%s with TTL %v at %s", c.name, ttl, clientName(client))
	o.judge.note("%s calls %s", o.name, by)
	opts = append(opts, redlock.WithHolder(o.name), redlock.WithTTL(ttl), redlock.WithoutRenewal(), redlock.WithPermits(o.permits))
	lease, err := c.do(locker, opts)
	if err != nil {
		o.judge.note("%s gets %.90v", o.name, err)
		return
	}
	if c.newToken && lease.Token() != 0 {
		o.judge.issued(keyOf(lease), lease.Token(), sent, by)
	}
	o.toldBy(lease, by)
	if o.lease != nil {
		_, _ = o.lease.Detach() // it may have ended
	}
	o.lease, o.client = lease, client
}

func keyOf(lease *redlock.Lease) string { return redlock.PermitName(lockName, lease.Slot()) }

func (o *lockerOwner) toldBy(lease *redlock.Lease, by string) {
	o.told([]string{keyOf(lease)}, time.Now().Add(lease.Remaining()), by)
}

func (o *lockerOwner) acquire(r *rng.Rand) {
	o.call(r, leaseCall{"TryAcquire", true, func(l *redlock.Locker, opts []redlock.AcquireOption) (*redlock.Lease, error) {
		return l.TryAcquire(context.Background(), lockName, opts...)
	}})
}

func (o *lockerOwner) keep(r *rng.Rand) {
	lease, client := o.lease, o.client
	extend := func(r *rng.Rand) {
		o.beforeCall(r, client)
		ttl := someTTL(r, o.lockers[client].Load().MaxTTL())
		if err := lease.ExtendFor(context.Background(), ttl); err == nil {
			o.toldBy(lease, fmt.Sprintf("ExtendFor %v at %s", ttl, clientName(client)))
		}
	}
	//nolint:gocritic // a repeated choice is more likely
	o.choose(r, extend, o.recover, o.recover, o.resume, o.resume, func(r *rng.Rand) { together(r, o.recover, extend) })
}

// takeoverOptions returns some of the options for a takeover, and their names.
func takeoverOptions(r *rng.Rand) (opts []redlock.AcquireOption, names string) {
	switch r.Pick(5) {
	case 0:
		return []redlock.AcquireOption{redlock.WithStillHeld()}, "(WithStillHeld)"
	case 1, 2:
		return []redlock.AcquireOption{redlock.WithStillHeld(), redlock.WithoutToken()}, "(WithStillHeld, WithoutToken)"
	}
	return nil, "()"
}

func (o *lockerOwner) recover(r *rng.Rand) {
	opts, names := takeoverOptions(r)
	o.call(r, leaseCall{"Recover" + names, true, func(l *redlock.Locker, opts []redlock.AcquireOption) (*redlock.Lease, error) {
		return l.Recover(context.Background(), lockName, opts...)
	}}, opts...)
}

// resume resumes the lease's own ticket, or the one without a token that FindTicket returns.
func (o *lockerOwner) resume(r *rng.Rand) {
	opts, names := takeoverOptions(r)
	ticket, finds := o.lease.Ticket(), r.Share(0.7)
	if finds {
		names += " after FindTicket"
	}
	o.call(r, leaseCall{"Resume" + names, finds, func(l *redlock.Locker, opts []redlock.AcquireOption) (_ *redlock.Lease, err error) {
		if finds {
			if ticket, _, err = l.FindTicket(context.Background(), keyOf(o.lease), o.name); err != nil {
				return nil, err
			}
		}
		return l.Resume(context.Background(), ticket, slices.Clone(opts)...)
	}}, opts...)
}

func (o *lockerOwner) release(r *rng.Rand) {
	o.beforeCall(r, o.client)
	_ = o.lease.Release(context.Background()) // a lock that stays expires
}
