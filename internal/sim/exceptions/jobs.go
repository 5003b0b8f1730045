package exceptions

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/internal/sim/rng"
	"github.com/quorumlock/quorumlock/redlock"
)

// runJobs starts a client that keeps trying to run a job with a hold. So it finds a lock soon after it has become free.
func (w *world) runJobs(client int, locker *redlock.Locker) {
	name := fmt.Sprint("machine", client)
	w.repeat(func(r *rng.Rand) {
		w.sleep(r.UpTo(400 * time.Millisecond))
		ttl, length := oneOf(r, time.Second, shortTTL, longTTL), oneOf(r, longTTL, r.Between(time.Second, longTTL))
		option, by := redlock.WithMinHold(length), "WithMinHold"
		renewed := r.Share(0.4)
		if renewed {
			length = oneOf(r, length, longTTL+r.UpTo(longTTL/2))
			option, by = redlock.WithRenewedHold(length), "WithRenewedHold"
		}
		sent := time.Now()
		h := &hold{
			owner: name, by: fmt.Sprintf("%s(%v), TTL %v", by, length.Round(time.Millisecond), ttl),
			until: sent.Add(validity(length)), mayEnd: renewed, certain: sent.Add(validity(ttl)),
		}
		ran := false
		err := locker.TryDo(w.ctx, lockName, func(_ context.Context, lease *redlock.Lease) error {
			ran = true
			w.judge.holdBegan(lockName, h)
			w.provoke(r, client)
			time.Sleep(r.UpTo(oneOf(r, 100*time.Millisecond, 2*time.Second)))
			w.disturbRelease(r, client)
			err := lease.Release(context.Background()) // TryDo would not report a release that has failed
			w.judge.note("%s has released the lock: %.90v", name, fmt.Sprint(err))
			if renews := len(locker.Leases()) > 0; err == nil && !renews {
				w.judge.promised(promise{owner: name, keys: []string{lockName}, until: h.until, by: "the release with " + h.by}, 1)
			}
			return nil
		}, redlock.WithHolder(name), redlock.WithTTL(ttl), option)
		if ran {
			w.judge.holdEnded(h, errors.Join(err, locker.AwaitHolds(context.Background())) != nil)
		}
	})
}

// disturbRelease may cut a client off from some of the nodes.
func (w *world) disturbRelease(r *rng.Rand, client int) {
	if !r.Share(0.4) {
		return
	}
	for _, i := range r.Some(1+r.Pick(len(w.servers)), len(w.servers)) {
		w.cut(r, client, w.servers[i], r.UpTo(2*shortTTL))
	}
}
