package load

import (
	"context"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/internal/sim/rng"
)

// ContendForSeveral returns a function for [experiment.Load].Work that acquires random sets of the load's locks, in random
// order, in competition with the other clients. The workload uses the [LockUse] fields Rest, Hold, Wait and Hurry.
// Sometimes it releases one lock of a set before the rest.
func ContendForSeveral(how LockUse) func(ctx context.Context, c *experiment.Client) {
	return func(ctx context.Context, c *experiment.Client) {
		w := contender{LockUse: how, Client: c, rand: rng.Rand(c.Seed())}
		for w.Sleep(ctx, w.rand.UpTo(w.Rest)) {
			w.useSeveral(ctx)
		}
	}
}

func (w *contender) useSeveral(ctx context.Context) {
	var names []string
	for _, i := range w.rand.Some(1+w.rand.Pick(len(w.Load().Locks)), len(w.Load().Locks)) {
		names = append(names, w.Load().Locks[i])
	}
	attemptContext, cancel := w.attemptContext(ctx, 0)
	held, err := w.AcquireAll(attemptContext, names, experiment.Terms{TTL: w.Load().TTL, Wait: w.rand.Share(w.Wait)})
	cancel()
	if err != nil {
		return
	}
	w.Sleep(ctx, w.rand.UpTo(w.Hold))
	held.Observe()
	w.release(ctx, func(ctx context.Context) error {
		if w.rand.Share(0.2) {
			_ = held.ReleaseOne(ctx, w.rand.Pick(len(names))) // the history has the result
		}
		return held.Release(ctx)
	})
}
