package stampede

import (
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A renewer renews the claims of a Cache on the data server while their loads run, many at a time. Its goroutine runs only
// while there are claims. The leases renew themselves.
type renewer[V any] struct {
	cache *Cache[V]

	mu      sync.Mutex
	claims  map[*Claim[V]]clock.Instant // time of each claim's next renewal
	running bool
	next    clock.Instant // time at which the goroutine next checks for due claims
	// wakeup notifies the goroutine that a claim is due before next, or that no claims are left.
	wakeup chan struct{}
}

func newRenewer[V any](c *Cache[V]) *renewer[V] {
	return &renewer[V]{cache: c, claims: make(map[*Claim[V]]clock.Instant), wakeup: make(chan struct{}, 1)}
}

const (
	// maxRenewInterval limits the time between two renewals, so that a load that nobody can use is canceled soon after its key
	// is invalidated. Only a renewal notices the invalidation.
	maxRenewInterval = 250 * time.Millisecond
	// renewAhead is how early a claim may be renewed, so that claims with similar due times are renewed together. This
	// bounds how often the renewer scans all claims, however many there are.
	renewAhead = 20 * time.Millisecond
)

// renewInterval returns the time between two renewals. Invalidating one key does not cancel the load of a batch, so the
// claims of a batch are renewed only often enough to keep them from expiring.
func (cl *Claim[V]) renewInterval() time.Duration {
	if cl.batched {
		return cl.settings.lockTTL / 4
	}
	return min(cl.settings.lockTTL/3, maxRenewInterval)
}

// add renews a claim until remove is called.
func (r *renewer[V]) add(cl *Claim[V]) {
	r.mu.Lock()
	defer r.mu.Unlock()
	at := r.cache.cfg.clock.Now().Add(cl.renewInterval())
	r.claims[cl] = at
	if !r.running {
		r.running = true
		r.cache.wg.Go(r.run)
	} else if at.Before(r.next) {
		r.wake()
	}
}

// remove stops renewing a claim, and waits for any renewal in flight.
func (r *renewer[V]) remove(cl *Claim[V]) {
	r.mu.Lock()
	delete(r.claims, cl)
	if len(r.claims) == 0 {
		r.wake()
	}
	r.mu.Unlock()
	cl.renewals.Wait()
}

func (r *renewer[V]) wake() {
	select {
	case r.wakeup <- struct{}{}:
	default:
	}
}

func (r *renewer[V]) run() {
	timer := r.cache.cfg.clock.NewTimer(maxRenewInterval)
	defer timer.Stop()
	for {
		due, wait := r.due()
		if wait == 0 {
			return
		}
		for _, cl := range due {
			cl.renew()
		}
		timer.Reset(wait)
		select {
		case <-timer.C():
		case <-r.wakeup:
		}
	}
}

// due returns the claims to renew now, and how long to wait until the next claim is due. wait is 0 if no claims are left,
// and the goroutine must then exit.
func (r *renewer[V]) due() (due []*Claim[V], wait time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.claims) == 0 {
		r.running = false
		return nil, 0
	}
	now, next := r.cache.cfg.clock.Now(), clock.Forever
	for cl, at := range r.claims {
		if !now.Add(renewAhead).Before(at) {
			at = now.Add(cl.renewInterval())
			r.claims[cl] = at
			if !cl.renewing && cl.ctx.Err() == nil { // skip a claim whose previous renewal is in flight, or whose time is over
				cl.renewing = true
				cl.renewals.Add(1)
				due = append(due, cl)
			}
		}
		next = min(next, at)
	}
	r.next = next
	return due, next.Sub(now)
}

// renew renews the claim without waiting.
func (cl *Claim[V]) renew() {
	c := cl.cache
	c.data.renew(cl.ctx, cl.names, cl.id, cl.settings.lockTTL, func(valid bool, err error) {
		defer c.renewer.renewed(cl)
		switch {
		case cl.ctx.Err() != nil:
		case err != nil: // keep loading: the next renewal may succeed, and store.lua checks the claim anyway
			c.reportLater(cl.key, "renew", err)
			if cl.lease != nil && cl.lease.Context().Err() != nil { // neither the lock nor the claim keeps other loaders out
				cl.lost()
			}
		case !valid:
			cl.lost()
		}
	})
}

// renewed records that the renewal of cl is no longer in flight.
func (r *renewer[V]) renewed(cl *Claim[V]) {
	r.mu.Lock()
	defer r.mu.Unlock()
	cl.renewing = false
	cl.renewals.Done()
}
