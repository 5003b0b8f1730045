package load

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/internal/sim/rng"
)

// A LockUse describes how the clients of [Contend] behave. Shares are from 0 to 1. With the zero value, clients try once,
// hold the lock for a while, and release it.
type LockUse struct {
	_ struct{}

	// Rest is the longest pause between two attempts. Default: TTL/20. Hold is how long a lease is held at most, unless
	// Renew, Whole or Extend selects the lease. Default: TTL/10.
	Rest, Hold time.Duration
	// Beat makes all clients begin their attempts simultaneously, at this interval, instead of after a Rest. It requires
	// that their clocks agree. Default: 0, clients use Rest.
	Beat time.Duration
	// Wait is the share of attempts that wait for a held lock. Hurry is the share whose context ends early, within
	// min(TTL/40, 50ms).
	Wait, Hurry float64
	// Renew is the share of leases that are held for one to two TTLs with automatic renewal. Whole is the share that
	// are used until the last microsecond. Extend is the share that are extended shortly before their end, and then
	// used until the last microsecond.
	Renew, Whole, Extend float64
	// Watch makes clients observe leases of the shares Whole and Extend repeatedly, more often towards the end. Use
	// it in real time, where a client does not wake up in the last microsecond: only observed validity is checked.
	Watch bool
	// Abandon is the share of leases without renewal that are never released.
	Abandon float64
	// Calls is the number of concurrent attempts of each client, for the same locks. Default: one.
	Calls int
	// Register selects the register that the leases protect. Clients read it after acquiring the lock, and write it
	// before they release or abandon the lease, even if it is no longer valid. Registers exist only within one
	// process. Default: none.
	Register experiment.Fencing
	// HomeFirst is the share of attempts that try the preferred node before the other nodes. Job is the share of attempts
	// without a wait that are for a job, see [experiment.Terms].
	HomeFirst, Job float64
	// Shared is the share of attempts for a reader's lease. Readers do not use the Register. A history attributes renewals
	// to a client's latest lease on the name, so do not combine Shared and Calls with Renew or Extend.
	Shared float64
}

// WithWork returns the load with a default Work if it has none: [Contend] with the zero LockUse, or [Ask] with the zero
// CacheUse if the load tests a cache.
func WithWork(l experiment.Load) experiment.Load {
	switch {
	case l.Work != nil:
	case l.Cache != nil:
		l.Work = Ask(CacheUse{})
	default:
		l.Work = Contend(LockUse{})
	}
	return l
}

// Contend returns a function for [experiment.Load].Work that acquires and releases the load's locks in competition with
// the other clients.
func Contend(how LockUse) func(ctx context.Context, c *experiment.Client) {
	return func(ctx context.Context, c *experiment.Client) {
		m := how
		m.Rest, m.Hold = cmp.Or(m.Rest, c.Load().TTL/20), cmp.Or(m.Hold, c.Load().TTL/10)
		m.contend(ctx, c, func(ctx context.Context, w *contender) {
			for w.Sleep(ctx, w.untilNext()) {
				w.round(ctx)
			}
		})
	}
}

// contend calls work with a contender for each of the client's concurrent calls.
func (m LockUse) contend(ctx context.Context, c *experiment.Client, work func(context.Context, *contender)) {
	runConcurrentCalls(ctx, c, m.Calls, func(ctx context.Context, call int, _ time.Duration) {
		work(ctx, &contender{
			LockUse: m, Client: c,
			rand:    rng.New(c.Seed(), uint64(call)),
			options: rng.New(c.Seed(), uint64(call), optionDraws),
		})
	})
}

// runConcurrentCalls calls work in one goroutine for each of the client's concurrent calls; the default is one. Each call gets a
// different offset, apart, and is canceled that long after ctx, so that the calls end in a fixed order.
func runConcurrentCalls(ctx context.Context, c *experiment.Client, calls int, work func(ctx context.Context, call int, apart time.Duration)) {
	calls = max(calls, 1)
	var all sync.WaitGroup
	for call := range calls {
		all.Go(func() {
			apart := time.Duration(c.Number()*calls+call+1) * orderStep
			own, end := cancelLater(ctx, apart)
			defer end()
			work(own, call, apart)
		})
	}
	all.Wait()
}

// orderStep is the time between calls that would otherwise end together. It keeps their order the same in every run.
const orderStep = 97 * time.Nanosecond

// cancelLater returns a context that ends some time after ctx, so that concurrent calls end in a fixed order.
func cancelLater(ctx context.Context, by time.Duration) (own context.Context, end func()) {
	own, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		time.Sleep(by)
		cancel()
	})
	return own, func() {
		stop()
		cancel()
	}
}

// A contender is one worker of a client that competes for locks.
type contender struct {
	LockUse
	*experiment.Client
	rand, options rng.Rand
}

// optionDraws separates the random numbers for a call's options from all others of its client.
const optionDraws = 1

// untilNext returns how long to wait before the next attempt.
func (w *contender) untilNext() time.Duration {
	if w.Beat > 0 {
		return w.Beat - time.Duration(w.Clock().Now())%w.Beat
	}
	return w.rand.UpTo(w.Rest)
}

// A use is what a contender does with a lease.
type use uint8

const (
	briefly use = iota
	renewing
	whole
	extending
)

// round makes one attempt, and uses and releases the lease if it succeeds.
func (w *contender) round(ctx context.Context) {
	name := w.Load().Locks[w.rand.Pick(len(w.Load().Locks))]
	use := w.use()
	terms := w.terms()
	terms.Renew, terms.Wait = use == renewing, w.rand.Share(w.Wait)
	terms.Shared = w.Shared > 0 && w.options.Share(w.Shared)
	attemptContext, cancel := w.attemptContext(ctx, w.Load().TTL)
	held, err := w.Acquire(attemptContext, name, terms)
	cancel()
	if err != nil {
		return
	}
	reads := w.Register != experiment.NoRegister && !terms.Shared && held.ReadRegister(w.Register)
	w.useLease(ctx, held, use)
	if reads {
		held.WriteRegister(w.Register)
	}
	if w.rand.Share(w.Abandon) && !terms.Renew && !w.Calm() {
		w.abandon(ctx, held)
		return
	}
	w.release(ctx, held.Release)
}

// terms draws the options of a call.
func (w *contender) terms() experiment.Terms {
	return experiment.Terms{TTL: w.Load().TTL, HomeFirst: w.options.Share(w.HomeFirst), Job: w.options.Share(w.Job)}
}

// attemptContext returns the context of an attempt. For the share Hurry of attempts it expires early. Otherwise it expires after
// patience, unless that is 0.
func (w *contender) attemptContext(ctx context.Context, patience time.Duration) (context.Context, context.CancelFunc) {
	if w.rand.Share(w.Hurry) {
		patience = w.rand.UpTo(min(w.Load().TTL/40, 50*time.Millisecond))
	} else if patience == 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, patience)
}

// release calls a function that releases leases, also if ctx has ended.
func (w *contender) release(ctx context.Context, release func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), w.Load().TTL)
	defer cancel()
	_ = release(ctx) // the history has the result
}

// lateVotes is how long to wait for late votes, which prolong a lease. It is two node timeouts of a short lease.
const lateVotes = 100 * time.Millisecond

// abandon leaves the lease to its TTL, after recording how long it lasts.
func (w *contender) abandon(ctx context.Context, held *experiment.Held) {
	if w.Sleep(ctx, min(held.Remaining()/2, lateVotes)) {
		held.Observe()
	}
}

func (w *contender) use() use {
	at := w.rand.Float()
	for _, choice := range []struct {
		share float64
		use   use
	}{{w.Renew, renewing}, {w.Whole, whole}, {w.Extend, extending}} {
		if at < choice.share {
			return choice.use
		}
		at -= choice.share
	}
	return briefly
}

// useLease holds the lease for as long as its use requires.
func (w *contender) useLease(ctx context.Context, held *experiment.Held, use use) {
	switch use {
	case briefly:
		w.watchFor(ctx, held, w.rand.UpTo(w.Hold))
	case renewing:
		w.watchFor(ctx, held, w.rand.Between(w.Load().TTL, 2*w.Load().TTL))
	case whole:
		w.useUntilEnd(ctx, held)
	case extending:
		left := held.Remaining()
		if w.Sleep(ctx, left-w.rand.Between(left/100, left/5)) && held.Observe() && held.Extend(ctx) == nil {
			w.useUntilEnd(ctx, held)
		}
	}
}

// watchFor holds the lease for d and observes it several times.
func (w *contender) watchFor(ctx context.Context, held *experiment.Held, d time.Duration) {
	const looks = 4
	for range looks {
		if !w.Sleep(ctx, d/looks) || !held.Observe() {
			return
		}
	}
}

// lastMoment is how long before its end a lease is used for the last time.
const lastMoment = time.Microsecond

// useUntilEnd uses the lease for as long as it is valid. Late votes may prolong it meanwhile.
func (w *contender) useUntilEnd(ctx context.Context, held *experiment.Held) {
	for {
		left := held.Remaining()
		if left <= lastMoment {
			held.Observe()
			return
		}
		if !w.Sleep(ctx, w.nextCheckDelay(left)) {
			return
		}
		if w.Watch {
			held.Observe()
		}
	}
}

// minCheckInterval is the shortest time between two observations of a lease.
const minCheckInterval = time.Millisecond

// nextCheckDelay returns how long to wait before the next observation, when the lease is valid for left.
func (w *contender) nextCheckDelay(left time.Duration) time.Duration {
	if w.Watch {
		return min(max(left/4, minCheckInterval), left)
	}
	return left - lastMoment
}
