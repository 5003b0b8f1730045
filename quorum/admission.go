package quorum

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/quorum/internal/liveness"
)

// maxSlots concurrent calls of one kind are enough to saturate nearby nodes and this process. More would only delay the replies
// until they time out. maxPollSlots applies to acquires with Terms.Poll.
const maxSlots, maxPollSlots = 512, 128

// awaitSlot waits for a slot of a. If ctx is done first, it returns the zero slot and ctx's error. A caller whose operation must
// reach the nodes in any case, such as a release, may ignore the error and proceed without a slot.
func awaitSlot(ctx context.Context, a liveness.Admission) (liveness.Slot, error) {
	slot, ok := a.TryBegin()
	if ok {
		return slot, nil
	}
	Waiting(ctx)
	if slot, ok = a.Begin(ctx); !ok {
		return slot, ContextError(ctx)
	}
	return slot, nil
}

// withUpkeepSlot calls f with a slot: at once if a slot is free, and otherwise later, from a goroutine. f must not block, and is
// responsible for ending the slot. The caller must be counted in Engine.calls or Engine.work, which Close waits for.
func (e *Engine) withUpkeepSlot(f func(liveness.Slot)) {
	if slot, ok := e.upkeep.TryBegin(); ok {
		f(slot)
		return
	}
	e.spawn(func() {
		slot, _ := e.upkeep.Begin(context.Background()) // Begin fails only if its context is canceled
		f(slot)
	})
}

// AwaitTurn waits for an admission slot; the engine limits how many acquires run concurrently. While the caller holds the
// slot, it may set [Terms.InTurn] in calls of Acquire. Calling end frees the slot. AwaitTurn returns the same errors as
// Acquire.
func (e *Engine) AwaitTurn(ctx context.Context, params Terms) (end func(), err error) {
	if err := e.begin(); err != nil {
		return nil, err
	}
	defer e.calls.Done()
	slot, err := e.beginAttempt(ctx, params)
	return slot.End, err
}

// beginAttempt waits for an admission slot for an acquire. While waiting it checks periodically for an outage, and fails
// without contacting the nodes if it finds one. In an outage every slot is held for a full timeout, so the queue would
// otherwise grow without bound.
func (e *Engine) beginAttempt(ctx context.Context, params Terms) (slot liveness.Slot, err error) {
	slots, timeout := e.attempts, params.Timeout
	if params.Poll {
		slots = e.polls
	}
	if slot, ok := slots.TryBegin(); ok {
		return slot, nil
	}
	waiting, giveUp := context.WithCancel(ctx)
	defer giveUp()
	var checkOutage func()
	checkOutage = func() {
		if e.inOutage() {
			giveUp()
		} else if waiting.Err() == nil {
			timeout *= 2 // back off: thousands of these timers would burden a process that is already short of CPU
			time.AfterFunc(timeout, checkOutage)
		}
	}
	time.AfterFunc(timeout, checkOutage)
	if slot, err = awaitSlot(waiting, slots); err != nil && ctx.Err() == nil {
		return slot, e.outage()
	}
	return slot, err
}

// inOutage reports whether so many circuit breakers are open that no call can reach a quorum. Unlike tooFewHealthy, it
// ignores nodes that are only stalled, because a process that is short of CPU can mistake healthy nodes for stalled ones.
func (e *Engine) inOutage() bool { return len(e.peers)-len(e.outage().Nodes) < e.need }

// outage returns the NoQuorum error for a call that gave up before sending anything. The error lists the nodes that are
// down.
func (e *Engine) outage() *MissError {
	failure := &MissError{Reason: NoQuorum, RetryAfter: NoExpiry, Size: len(e.peers), Need: e.need}
	for _, p := range e.peers {
		if p.health.State().Down {
			failure.Nodes = append(failure.Nodes, p.suspendedError())
		}
	}
	return failure
}
