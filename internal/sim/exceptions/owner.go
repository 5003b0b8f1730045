package exceptions

import (
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/sim/rng"
	"github.com/quorumlock/quorumlock/redlock"
)

// A protocol is one way to use a lock. Its methods report each successful reply to their owner.
type protocol interface {
	acquire(r *rng.Rand)
	// keep makes one of the calls with which a holder extends or takes over its lease.
	keep(r *rng.Rand)
	release(r *rng.Rand)
}

// An owner acquires the lock again and again under one name, at changing clients. It knows only what replies have told it.
type owner struct {
	*world
	name    string
	permits int

	// state guards the fields below, because an owner sometimes makes two calls at once.
	state sync.Mutex
	// until is the deadline of the latest lease, and holds is true from an acquisition until the owner is done with the lease.
	until time.Time
	holds bool
	// rollBack, unless nil, is a fault that follows the owner's next successful replies, whose number is in repliesLeft.
	rollBack    func()
	repliesLeft int
}

// stopMargin is the time before its deadline at which an owner makes no more calls for a lease.
const stopMargin = 150 * time.Millisecond

// play starts the owner.
func (o *owner) play(p protocol) {
	o.repeat(func(r *rng.Rand) {
		o.sleep(r.UpTo(250 * time.Millisecond))
		if o.judge.inQuarantine() {
			o.sleep(r.UpTo(time.Second))
		}
		crashes := o.judge.crashes()
		if p.acquire(r); o.left() <= 0 {
			return
		}
		o.setHolds(true)
		defer o.setHolds(false)
		// Most leases are short, so that snapshots have stale keys. Many of those that meet a fault outlast its quarantine.
		persistent := r.Share(0.8)
		for calls := oneOf(r, 0, 0, 1, 2, 6); o.ctx.Err() == nil; calls-- {
			pause := 300 * time.Millisecond
			if o.judge.inQuarantine() {
				pause = 700 * time.Millisecond
			}
			o.sleep(r.UpTo(min(o.left()/2, pause)))
			if latest := o.judge.crashes(); persistent && (latest > crashes || o.judge.inQuarantine()) {
				calls, crashes = max(calls, 3), latest
			}
			if calls <= 0 || o.left() < stopMargin {
				break
			}
			p.keep(r)
		}
		if r.Share(0.05) || o.left() < stopMargin {
			time.Sleep(o.left()) // the lease expires
			return
		}
		o.shorten(time.Now())
		p.release(r)
		o.sleep(r.UpTo(400 * time.Millisecond)) // another owner gets a chance
	})
}

func (o *owner) setHolds(holds bool) {
	o.state.Lock()
	defer o.state.Unlock()
	o.holds = holds
}

func (o *owner) deadline() time.Time {
	o.state.Lock()
	defer o.state.Unlock()
	return o.until
}

func (o *owner) left() time.Duration { return time.Until(o.deadline()) }

// told records a successful reply. A reply that arrives after the deadline does not count: the owner has stopped by then.
func (o *owner) told(keys []string, until time.Time, by string) {
	o.state.Lock()
	defer o.state.Unlock()
	if o.holds && !time.Now().Before(o.until) {
		return
	}
	o.until = later(o.until, until)
	o.judge.promised(promise{owner: o.name, keys: keys, until: o.until, by: by}, o.permits)
	if o.repliesLeft--; o.repliesLeft == 0 {
		o.rollBack()
		o.rollBack = nil
	}
}

// beforeCall may inject or prepare faults for a call at a client.
func (o *owner) beforeCall(r *rng.Rand, client int) {
	o.provoke(r, client)
	o.state.Lock()
	defer o.state.Unlock()
	share := o.forgottenKeeps
	if !time.Now().Before(o.until) {
		share = o.forgottenReleases
	}
	if o.holds && r.Share(share) && !o.judge.inQuarantine() {
		o.rollBack, o.repliesLeft = o.prepareRollback(r, client), oneOf(r, 1, 1, 1, 2)
	}
}

// choose makes one of the calls, and the run's favorite more often than the others.
func (o *owner) choose(r *rng.Rand, calls ...func(*rng.Rand)) {
	oneOf(r, calls[o.favorite%len(calls)], oneOf(r, calls...))(r)
}

// shorten gives up the time after until.
func (o *owner) shorten(until time.Time) {
	o.state.Lock()
	defer o.state.Unlock()
	if until.Before(o.until) {
		o.until = until
		o.judge.shortened(o.name, until)
	}
}

// allKeys returns the keys of all permits.
func (o *owner) allKeys() (keys []string) {
	for slot := range o.permits {
		keys = append(keys, redlock.PermitName(lockName, slot))
	}
	return keys
}

// together makes two calls at about the same time, as a client does that repeats a request.
func together(r *rng.Rand, first, second func(*rng.Rand)) {
	var calls sync.WaitGroup
	other := rng.New(r.Roll())
	calls.Go(func() { first(&other) })
	time.Sleep(r.UpTo(12 * time.Millisecond))
	second(r)
	calls.Wait()
}

// someTTL returns a TTL in whole milliseconds that a client with this MaxTTL accepts, also from a lock library.
func someTTL(r *rng.Rand, maxTTL time.Duration) time.Duration {
	longest := maxTTL * 9 / 10
	return oneOf(r, longest, r.Between(time.Second, longest)).Truncate(time.Millisecond)
}

// validity returns how long an owner may rely on a TTL.
func validity(ttl time.Duration) time.Duration {
	return clock.Drift{Rate: clock.DefaultRate}.Validity(ttl)
}
