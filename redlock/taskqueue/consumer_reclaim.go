package taskqueue

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/callbacks"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

// leftovers records which tasks of dead consumers a fetcher could not take over yet. It takes them as soon as it can, and before
// any new task.
type leftovers struct {
	// entries is true if a search has ended early, or has not begun, because no worker was free.
	entries bool
	// suspects is true if a search has left suspects, because a consumer runs only one at a time; see suspectDeliveries.
	suspects bool
	// ownSuspects is true if suspects of an earlier process with the same consumer name are left.
	ownSuspects bool
}

// canContinueSearch reports whether a free worker could run a task that the last search has left.
func (f *fetcher) canContinueSearch() bool {
	return f.leftovers.entries || f.leftovers.suspects && f.jobs.suspectCapacity() > 0
}

// search takes over up to room tasks of dead consumers. It returns the time until the next search is due, or 0 if that is unknown.
func (f *fetcher) search(ctx context.Context, room int) time.Duration {
	c := f.reclaimCall(room)
	c.Visibility, c.searchKey, c.searchTTL = f.cfg.visibility, f.searchKey(), jitter(f.cfg.reclaim, 0)
	// After an error there are no leftovers, so that a search that keeps failing does not hold up new tasks.
	result, _ := f.reclaim(ctx, c)
	f.leftovers.entries, f.leftovers.suspects = result.endedEarly, result.suspectsLeft
	return result.nextSearch
}

// recoverOwn takes over the entries that are pending under this consumer's name, but are not in the job table. At first, those are
// the entries of an earlier process with that name. Later they are entries whose delivery was in a lost reply.
func (f *fetcher) recoverOwn(ctx context.Context, room int) {
	c := f.reclaimCall(room)
	c.from, c.sameDelivery = f.member.consumer, f.ownRecovered
	result, ok := f.reclaim(ctx, c)
	f.needsRecovery = !ok || result.endedEarly
	f.leftovers.ownSuspects = f.leftovers.ownSuspects || result.suspectsLeft && !f.ownRecovered
	if !f.needsRecovery && !f.ownRecovered {
		f.ownRecovered, f.nextCheck = true, time.Now()
		_ = f.createGroup() // if the error persists, the first read reports it
	}
}

// fetchBesideSuspects is a step of fetchLoop while suspects wait for the one that this consumer has. It polls for new entries,
// because a blocking read would delay the next suspect.
func (f *fetcher) fetchBesideSuspects(ctx context.Context, room int, now time.Time) {
	switch {
	case f.leftovers.ownSuspects && f.jobs.suspectCapacity() > 0:
		c := f.reclaimCall(room)
		c.from = f.member.consumer
		result, _ := f.reclaim(ctx, c) // after an error, a search finds the suspects when their visibility timeout has expired
		f.leftovers.ownSuspects = result.suspectsLeft || result.endedEarly
	case f.jobs.suspectSettling(now), f.canContinueSearch(): // keep the worker for the next suspect
		f.waitForRoom(ctx, sharedPollInterval)
	default:
		if f.fetch(ctx, room, 0); !f.backlogged {
			f.waitForRoom(ctx, sharedPollInterval)
		}
	}
}

// reclaimCall returns a call that takes over up to room pending entries, however long they have been idle.
func (f *fetcher) reclaimCall(room int) reclaimCall {
	return reclaimCall{
		ReclaimArgs: ReclaimArgs{
			Stream: f.member.stream, Group: f.member.group, Consumer: f.member.consumer, DeadStream: f.names.dead,
			Count: int64(room), MaxDeliveries: int64(f.cfg.maxDeliveries),
		},
		suspectDeliveries: suspectDeliveries, exclude: f.jobs.ids(),
	}
}

// A reclaimSummary sums up the replies to one reclaimCall, which has a reply for each page of pending entries.
type reclaimSummary struct {
	// endedEarly is true if some pending entries may not have been examined.
	endedEarly   bool
	suspectsLeft bool
	nextSearch   time.Duration
}

// reclaim runs c on one page of pending entries after another, and passes the entries that it takes over to the workers. If a call
// fails, it handles the error, and ok is false.
func (f *fetcher) reclaim(ctx context.Context, c reclaimCall) (sum reclaimSummary, ok bool) {
	for {
		c.maxSuspects = f.jobs.suspectCapacity()
		sent := f.clock.Now()
		reply, err := c.run(f.base, f.client)
		if err != nil {
			f.handleError(ctx, "reclaim", err)
			return reclaimSummary{}, false
		}
		f.failures = 0
		f.reportReclaimed(reply)
		for _, j := range reply.jobs {
			c.exclude = append(c.exclude, j.attempt.ID)
		}
		f.admit(reply.jobs, sent)
		c.Count -= int64(len(reply.jobs))
		sum.suspectsLeft, sum.nextSearch = sum.suspectsLeft || reply.suspectsLeft, cmp.Or(sum.nextSearch, reply.nextSearch)
		if c.Cursor = reply.Cursor; c.Cursor == "" || c.Count <= 0 || ctx.Err() != nil {
			sum.endedEarly = c.Cursor != "" || c.Count <= 0
			return sum, true
		}
	}
}

// reportReclaimed calls the hooks for the dead letters, deleted entries and reclaimed tasks in a reply of reclaim.lua.
func (f *fetcher) reportReclaimed(reply reclaimReply) {
	for i, a := range reply.DeadLettered {
		task := reply.deadTasks[i]
		if f.cfg.hooks.Poisoned == nil {
			f.log.deadLetter(errors.New("the maximum number of deliveries was reached: each consumer crashed or stalled while it had the task"),
				"task", task, "entry", a.ID)
		}
		layer.CallHook(f.cfg.hooks.Poisoned, PoisonedEvent{Task: task, Attempt: a})
	}
	for _, id := range reply.Deleted {
		layer.CallHook(f.cfg.hooks.Deleted, DeletedEvent{Stream: f.member.stream, ID: id})
	}
	for _, j := range reply.jobs {
		layer.CallHook(f.cfg.hooks.Reclaimed, ReclaimedEvent{Task: j.taskID(), Attempt: j.attempt})
	}
	if len(reply.jobs) > 0 && f.cfg.hooks.Reclaimed != nil {
		f.hooks.Flush(min(callbacks.Patience, f.cfg.visibility/10)) // so that a quick hook runs before the handlers
	}
}
