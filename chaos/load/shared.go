package load

import (
	"context"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// ReadAndWrite returns a function for [experiment.Load].Work in which the first clients are writers of the load's first
// lock, and all others readers. Every call waits. Readers acquire their next lease at once, so that their leases overlap. A
// lease that its reader will abandon has a quarter of the TTL, so that it expires long before those of other readers. The
// workload uses the [LockUse] fields Rest (for writers), Hold, Hurry (for writers), Abandon (for readers) and Calls.
func ReadAndWrite(how LockUse, writers int) func(ctx context.Context, c *experiment.Client) {
	return func(ctx context.Context, c *experiment.Client) {
		how.contend(ctx, c, func(ctx context.Context, w *contender) {
			if c.Number() < writers {
				for w.Sleep(ctx, w.rand.UpTo(w.Rest)) {
					w.write(ctx)
				}
				return
			}
			for w.Sleep(ctx, w.rand.UpTo(w.Hold/100)) {
				w.read(ctx)
			}
		})
	}
}

// write makes one call for the exclusive lock.
func (w *contender) write(ctx context.Context) {
	attemptContext, cancel := w.attemptContext(ctx, 0)
	held, err := w.Acquire(attemptContext, w.Load().Locks[0], experiment.Terms{TTL: w.Load().TTL, Wait: true})
	cancel()
	if err == nil {
		w.watchFor(ctx, held, w.rand.UpTo(w.Hold))
		w.release(ctx, held.Release)
	}
}

// read makes one call for a shared lease.
func (w *contender) read(ctx context.Context) {
	terms := experiment.Terms{TTL: w.Load().TTL, Wait: true, Shared: true}
	dies := w.rand.Share(w.Abandon) && !w.Calm()
	if dies {
		terms.TTL /= 4
	}
	held, err := w.Acquire(ctx, w.Load().Locks[0], terms)
	if err != nil {
		return
	}
	if w.watchFor(ctx, held, w.rand.Between(w.Hold/2, w.Hold)); !dies {
		w.release(ctx, held.Release)
	}
}
