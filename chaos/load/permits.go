package load

import (
	"context"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// ContendForPermits returns a function for [experiment.Load].Work that acquires and releases permits of the load's first
// lock, in competition with the other clients. The sizes are assigned to the clients round-robin, and give the number of
// permits that each client assumes. The workload uses the [LockUse] fields Rest, Hold, Wait, Hurry, Abandon, Calls,
// HomeFirst and Job.
func ContendForPermits(how LockUse, sizes ...int) func(ctx context.Context, c *experiment.Client) {
	return func(ctx context.Context, c *experiment.Client) {
		how.contend(ctx, c, func(ctx context.Context, w *contender) {
			for w.Sleep(ctx, w.rand.UpTo(w.Rest)) {
				terms := w.terms()
				terms.Permits = sizes[c.Number()%len(sizes)]
				usePermit(ctx, w, terms)
			}
		})
	}
}

// usePermit makes one attempt.
func usePermit(ctx context.Context, w *contender, terms experiment.Terms) {
	attemptContext, cancel := w.attemptContext(ctx, 0)
	terms.Wait = w.rand.Share(w.Wait)
	held, err := w.AcquirePermit(attemptContext, w.Load().Locks[0], terms)
	cancel()
	if err != nil {
		return
	}
	w.Sleep(ctx, w.rand.UpTo(w.Hold))
	held.Observe()
	if !w.rand.Share(w.Abandon) || w.Calm() {
		w.release(ctx, held.Release)
	}
}
