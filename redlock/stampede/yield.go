package stampede

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A batch holds the claims of all its keys until its loader returns. If the loader waits for a key that another loader has
// claimed, the two can wait for each other although the data has no cycle. They may be in different processes, so neither
// can see the deadlock. A batch therefore yields when its loader has waited for somebody else's load for maxNestedWait: other
// callers may then load the batch's keys. The batch's load goes on, and stores every key that nobody has taken over.
const maxNestedWait = time.Second

// A nestedWait is the wait for a flight by a call that comes from a loader. Its channels are nil for other calls.
type nestedWait struct {
	// overdue fires every maxNestedWait. The call then calls yieldBatches.
	overdue <-chan time.Time
	// yielded is closed if the flight belongs to another call and has yielded. The call then starts again.
	yielded <-chan struct{}

	scope *loadScope
	timer clock.Timer
	// ownLoad reports whether the flight runs the call's own loader, so that the call waits for nobody else.
	ownLoad func() bool
}

// watchNestedWait returns the nestedWait of a call. first is true if the call has started the flight.
func (c *Cache[V]) watchNestedWait(ctx context.Context, fl *flight[V], first bool) nestedWait {
	w := nestedWait{scope: scopeOf(ctx)}
	if w.scope == nil {
		return w
	}
	w.timer = c.cfg.clock.NewTimer(maxNestedWait)
	w.overdue = w.timer.C()
	if !first {
		w.yielded = fl.yielded
	}
	w.ownLoad = func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return first && fl.loadSeq != 0
	}
	return w
}

// yieldBatches makes every batch yield whose loader waits for this call, directly or through other loaders.
func (w nestedWait) yieldBatches() {
	if w.ownLoad() {
		return
	}
	for s := w.scope; s != nil && !s.ended.Load(); s = s.outer {
		if s.yield != nil {
			s.yield()
		}
	}
	w.timer.Reset(maxNestedWait)
}

func (w nestedWait) stop() {
	if w.timer != nil {
		w.timer.Stop()
	}
}

// yield lets other callers load the key of a flight whose load is running. cl is the load's claim, or nil. Only the flight's
// goroutine calls yield, and only once.
func (c *Cache[V]) yield(fl *flight[V], cl *Claim[V]) {
	if cl != nil {
		cl.yield()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeFlight(fl)
	close(fl.yielded)
}

// yield releases the lock, and lets any caller replace the claim. Until one does, the claim stays valid for its owner. It
// gets an ID that states a TTL of 0, which all versions of this package take for an expired claim; see claimLeft.
func (cl *Claim[V]) yield() {
	c := cl.cache
	c.renewer.remove(cl)
	id := claimID(cl.Token(), 0)
	err := c.data.rename(context.WithoutCancel(cl.ctx), cl.names, cl.id, id, cl.settings.lockTTL)
	cl.by.reportError(cl.key, "renew", err)
	cl.id = id // after an error, the claim under the old ID expires
	cl.releaseLease(cl.ctx)
	c.renewer.add(cl)
}
