package profile

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/load"
	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/sim/rng"
	"github.com/quorumlock/quorumlock/redlock"
)

// takeoverScenario generates scenarios in which clients call Resume and Recover, while nodes restart with old data. Such a
// node can have the key of a lease that was released, although another client holds the lock by now.
func takeoverScenario(seed uint64) experiment.Scenario {
	d := newDraft("takeover", "clients resume and recover leases, while nodes restart with stale keys", seed, 12)
	d.Nodes = []int{1, 3, 5}[d.Pick(3)]
	d.Load.TTL = []time.Duration{500 * time.Millisecond, time.Second}[d.Pick(2)]
	for range 3 + d.Pick(3) {
		d.Schedule = append(d.Schedule, experiment.Fault{
			Kind:  []experiment.FaultKind{experiment.RollBack, experiment.RollBack, experiment.StandIn, experiment.Kill}[d.Pick(4)],
			Nodes: d.Some(1+d.Pick(d.Nodes), d.Nodes), On: experiment.Acquired,
			At: d.UpTo(d.For * 8 / 10), For: d.Between(d.Load.TTL/10, d.Load.TTL/2),
		})
	}
	for range 2 + d.Pick(3) {
		f := experiment.Fault{
			Kind:  []experiment.FaultKind{experiment.Cut, experiment.DropReply}[d.Pick(2)],
			Nodes: []int{d.Pick(d.Nodes)}, Clients: []int{d.Pick(d.Load.Clients)},
			At: d.UpTo(d.For * 9 / 10), For: d.Between(20*time.Millisecond, d.Load.TTL),
		}
		d.Schedule = append(d.Schedule, f)
	}
	s := d.guarded(d.finish(load.LockUse{Rest: 20 * time.Millisecond, Wait: 0.7, Renew: 0.05, Whole: 0.1}, 0), redlock.GuardDefault)
	open := s.Load.Open
	s.Load.Open = func(m experiment.Member) (experiment.Lock, error) {
		lock, err := open(m)
		if err != nil {
			return nil, err
		}
		locker, can := lock.(takeoverLocker)
		if !can {
			return nil, errors.Join(errors.New("chaos: this lock cannot resume leases"), lock.Close())
		}
		return &takeoverLock{locker, m.Clock, experiment.ClientName(m.Client), rng.New(seed, uint64(m.Client), takeoverDraws)}, nil
	}
	return s
}

// takeoverDraws separates the random numbers of a takeoverLock from all others of a run.
const takeoverDraws = 3

// A takeoverLocker is a lock with the methods of [redlock.Locker] that take over a lease.
type takeoverLocker interface {
	experiment.Lock
	FindTicket(ctx context.Context, name, holder string) (ticket string, left time.Duration, err error)
	Resume(ctx context.Context, ticket string, opts ...redlock.AcquireOption) (*redlock.Lease, error)
	Recover(ctx context.Context, name string, opts ...redlock.AcquireOption) (*redlock.Lease, error)
}

// A takeoverLock gets the leases of waiting calls through Resume and Recover. The history shows each such call as one
// acquisition, so the usual invariants apply. The client must make one call at a time, because its calls share a holder label.
type takeoverLock struct {
	takeoverLocker
	clock clock.Clock
	label string
	rand  rng.Rand
}

// Acquire implements [experiment.Lock]. While a call waits, it keeps looking for a lease with its own label, as a restarted
// process does. Every earlier lease of the client has been released, so such a key is a leftover or a stale copy.
func (l *takeoverLock) Acquire(ctx context.Context, name string, terms experiment.Terms) (experiment.Lease, error) {
	if !terms.Wait {
		return l.takeoverLocker.Acquire(ctx, name, terms)
	}
	for {
		if lease, err := l.takeOver(ctx, name, "", terms); err == nil {
			return lease, nil
		}
		briefly, cancel := context.WithTimeout(ctx, terms.TTL/10)
		lease, err := l.takeoverLocker.Acquire(briefly, name, terms)
		gaveUp := briefly.Err() != nil && ctx.Err() == nil
		cancel()
		switch {
		case err == nil:
			return l.transfer(ctx, name, lease, terms)
		case !gaveUp:
			return nil, err
		}
	}
}

// A detachableLease is a lease with the methods of [redlock.Lease] that pass it on.
type detachableLease interface {
	Detach() (ticket string, err error)
	Token() uint64
}

// transfer detaches half of the leases, and takes each over again a little later, as another process would. The lease is still
// held then, so it may also be taken over during a quarantine, as the gateway does for a renewal.
func (l *takeoverLock) transfer(ctx context.Context, name string, lease experiment.Lease, terms experiment.Terms) (experiment.Lease, error) {
	detachable, can := lease.(detachableLease)
	deadline, _ := ctx.Deadline()
	if !can || time.Until(deadline) < terms.TTL/2 || l.rand.Share(0.5) {
		return lease, nil
	}
	ticket, err := detachable.Detach()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline) // the end of the run must not leave the keys behind
	defer cancel()
	_ = clock.SleepOn(ctx, l.clock, l.rand.UpTo(terms.TTL/5), nil)
	var opts []redlock.AcquireOption
	if l.rand.Share(0.5) {
		opts = append(opts, redlock.WithStillHeld(), redlock.WithoutToken())
	}
	taken, err := l.takeOver(ctx, name, ticket, terms, opts...)
	if err != nil {
		return nil, err
	}
	return continuedLease{taken, cmp.Or(taken.Token(), detachable.Token())}, nil
}

// A continuedLease is a lease that was taken over. If it has no token of its own, it keeps the token of the earlier lease.
type continuedLease struct {
	*redlock.Lease
	token uint64
}

func (l continuedLease) Token() uint64 { return l.token }

// takeOver calls Recover or Resume, at random. If ticket is empty, it looks the ticket up by the client's label.
func (l *takeoverLock) takeOver(
	ctx context.Context, name, ticket string, terms experiment.Terms, opts ...redlock.AcquireOption,
) (lease *redlock.Lease, err error) {
	opts = append(opts, redlock.WithTTL(terms.TTL), redlock.WithHolder(l.label))
	if !terms.Renew {
		opts = append(opts, redlock.WithoutRenewal())
	}
	if l.rand.Share(0.5) {
		return l.Recover(ctx, name, opts...)
	}
	if ticket == "" {
		if ticket, _, err = l.FindTicket(ctx, name, l.label); err != nil {
			return nil, err
		}
	}
	return l.Resume(ctx, ticket, opts...)
}
