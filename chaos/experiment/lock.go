package experiment

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// A Lock is the lock under test, as one client uses it. [Redlock] opens this project's lock; write an adapter to test
// another library. Methods may be called concurrently, and also for the same name if load.LockUse.Calls is above one.
type Lock interface {
	// Acquire acquires the lock. It tries once or, with terms.Wait, blocks until it succeeds or ctx ends.
	Acquire(ctx context.Context, name string, terms Terms) (Lease, error)
	// Close closes the client's connections. It does not release held leases.
	Close() error
}

// Terms are the options for acquiring a lease.
type Terms struct {
	_ struct{}

	// TTL is how long nodes keep the lock unless it is extended.
	TTL time.Duration
	// Renew makes the lock extend the lease automatically until it is released.
	Renew bool
	// Wait makes Acquire wait while another client holds the lock.
	Wait bool
	// Permits is the number of leases that the name may have at once. 0 stands for 1. Only [Redlock] supports more than
	// one; see [Client.AcquirePermit].
	Permits int
	// Shared requests a reader's lease, which may be valid together with other shared leases. Only [Redlock] supports it.
	Shared bool
	// HomeFirst makes the lock try the name's preferred node before the other nodes. Job makes a call that does not wait
	// retry if several clients split the vote, as for a job that one of them must run. Only [Redlock] supports these two
	// fields.
	HomeFirst, Job bool
}

// A Lease is a held lock. [*redlock.Lease] implements it.
//
// Two more methods are optional. If it has Token() uint64, the fencing tokens are checked too. If it has
// TokenRaised() bool, which reports whether the token took another round trip, the history records that.
type Lease interface {
	// Context returns a context that is cancelled when the lease ends.
	Context() context.Context
	// Remaining returns how long the lease is still valid, and 0 or less once it has ended.
	Remaining() time.Duration
	// Votes returns how many nodes granted the lease.
	Votes() int
	// Extend extends the lease.
	Extend(ctx context.Context) error
	// Release releases the lock.
	Release(ctx context.Context) error
}

// Redlock returns a function for [Load].Open that opens this project's lock. Unless opts say otherwise, the holder is
// the client's name and the restart guard is off, except on groups, which require it. Groups are opened by their URLs
// ([Topology.URLs]). The clock is always the member's, and the hooks always report renewals and related events to the run.
func Redlock(opts ...redlock.Option) func(Member) (Lock, error) {
	return func(m Member) (Lock, error) {
		raised := new(sync.Map)
		guard := redlock.GuardOff
		if m.Topology != Independent {
			guard = redlock.GuardDefault
		}
		hooks := unloggedHooks()
		hooks.Renewed = func(e redlock.RenewedEvent) { m.Renewed(e.Name) }
		hooks.Jeopardy = func(e redlock.JeopardyEvent) { m.Jeopardized(e.Name, e.Err) }
		hooks.Acquired = func(e redlock.AcquiredEvent) {
			if e.TokenRaised {
				raised.Store(raisedToken{e.Name, e.Token}, true)
			}
		}
		hooks.NodeQuarantined = func(e redlock.QuarantinedEvent) { m.Quarantined(e.Node, e.Left) }
		all := slices.Concat([]redlock.Option{
			redlock.WithHolder(ClientName(m.Client)), redlock.WithGuard(guard),
		}, opts, []redlock.Option{
			redlock.WithClock(m.Clock),
			redlock.WithHooks(hooks),
		})
		open := func() (*redlock.Locker, error) { return m.Topology.NewLocker(context.Background(), m.Redis, all...) }
		if m.Nodes != nil {
			open = func() (*redlock.Locker, error) { return redlock.NewWithNodes(m.Nodes, all...) }
		}
		locker, err := open()
		if err != nil {
			return nil, err
		}
		return redlockLock{locker, raised}, nil
	}
}

// redlockLock adapts [redlock.Locker] to [Lock].
type redlockLock struct {
	*redlock.Locker
	raised *sync.Map // the tokens that took another round trip, until their leases are returned
}

// A raisedToken is one of those tokens, which are unique for each name.
type raisedToken struct {
	name  string
	token uint64
}

func (o redlockLock) lease(lease *redlock.Lease) redlockLease {
	_, raised := o.raised.LoadAndDelete(raisedToken{lease.Name(), lease.Token()})
	return redlockLease{lease, raised}
}

// A redlockLease also reports whether its token took another round trip.
type redlockLease struct {
	*redlock.Lease
	raised bool
}

// TokenRaised reports whether the nodes' token counters differed.
func (l redlockLease) TokenRaised() bool { return l.raised }

func (o redlockLock) Acquire(ctx context.Context, name string, terms Terms) (Lease, error) {
	opts := []redlock.AcquireOption{redlock.WithTTL(terms.TTL)}
	if !terms.Renew {
		opts = append(opts, redlock.WithoutRenewal())
	}
	if terms.Permits != 0 {
		opts = append(opts, redlock.WithPermits(terms.Permits))
	}
	if terms.Shared {
		opts = append(opts, redlock.WithShared())
	}
	if terms.HomeFirst {
		opts = append(opts, redlock.WithHomeFirst())
	}
	acquire := o.Locker.TryAcquire
	switch {
	case terms.Wait:
		acquire = o.Locker.Acquire
	case terms.Job:
		acquire = o.acquireForJob
	}
	lease, err := acquire(ctx, name, opts...)
	if err != nil {
		return nil, err // not a non-nil Lease that holds a nil pointer
	}
	return o.lease(lease), nil
}

// acquireForJob acquires the lock with [redlock.Locker.TryDo], whose work lasts as long as the lease.
func (o redlockLock) acquireForJob(ctx context.Context, name string, opts ...redlock.AcquireOption) (*redlock.Lease, error) {
	acquired, ended := make(chan *redlock.Lease, 1), make(chan error, 1)
	go func() {
		ended <- o.TryDo(ctx, name, func(_ context.Context, lease *redlock.Lease) error {
			acquired <- lease
			<-lease.Context().Done()
			return nil
		}, opts...)
	}()
	select {
	case lease := <-acquired:
		return lease, nil
	case err := <-ended:
		return nil, err
	}
}

// answerTo classifies the error of a call that did not wait for the named lock.
func answerTo(name string, terms Terms, err error) Answer {
	held, is := errors.AsType[*redlock.HeldError](err)
	switch {
	case terms.Wait || !is || held.Name != name:
		return ""
	case held.Split:
		return IsContended
	}
	return IsHeld
}

// PermitName returns the name of the lock that implements a permit. The events of the permit's leases use this name.
func PermitName(name string, slot int) string { return redlock.PermitName(name, slot) }

// unloggedHooks returns hooks that discard the warnings about outages, quarantines and lost leases, which are expected during faults.
func unloggedHooks() redlock.Hooks {
	h := redlock.LogHooks(slog.New(slog.DiscardHandler))
	h.Resumed, h.Held, h.Split, h.Released, h.Healed, h.NodeUp, h.NodeOpened, h.ClockStepped = nil, nil, nil, nil, nil, nil, nil, nil
	return h
}
