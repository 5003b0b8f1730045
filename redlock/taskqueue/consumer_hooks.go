package taskqueue

import (
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/callbacks"
)

// Hooks are functions that a Consumer calls when something happens to a task. Each may be nil.
//
// A Consumer calls its hooks in the background, one at a time and in the order of the events, and drops none. So a slow hook
// delays later hooks, but never the extension of a task, its outcome, or the cancellation of its context. While more than
// 4,096 calls are queued, the Consumer fetches no more tasks. [Consumer.Run] returns after the last call.
type Hooks struct {
	_ struct{}

	// Done is called when a task is done and the server has recorded it.
	Done func(DoneEvent)
	// Failed is called when a handler failed and the server has recorded what happens to the task. Without this hook, the
	// default logger of package slog gets a warning if the failure made the task a dead letter, at most one a minute.
	Failed func(FailedEvent)
	// Lost is called when a handler's context is canceled because the task was canceled or may have been taken over.
	Lost func(LostEvent)
	// Refused is called when the server rejected an outcome because the task was canceled or taken over. It is also called
	// if the task may have been taken over, because the server was unreachable for longer than the visibility timeout.
	Refused func(RefusedEvent)
	// Reclaimed is called when this Consumer has taken over a task from an unresponsive consumer.
	Reclaimed func(ReclaimedEvent)
	// Poisoned is called when a task became a dead letter because its consumers kept dying. Without this hook, the default
	// logger gets a warning, at most one a minute.
	Poisoned func(PoisonedEvent)
	// Deleted is called when the Consumer tried to take over a task whose entry had been deleted.
	Deleted func(DeletedEvent)
	// Released is called when a task was returned to the queue, for one of these reasons: the Consumer is stopping; all
	// workers are busy with slow tasks; the Consumer already has a task that may kill its process (see [WithMaxDeliveries]);
	// the task's visibility timeout ran out before a worker started it; the Consumer has no handler for the task's kind or cannot
	// decode the task; or the Handler returned [Later].
	Released func(ReleasedEvent)
	// Error is called when a command failed. The command is retried. Error is also called, with Op set to "name", while
	// another live process has a consumer of the same name ([WithName]). Without this hook, the default logger of package
	// slog gets a warning, at most one a minute.
	Error func(ErrorEvent)
}

// maxQueuedHooks bounds the memory that slow hooks use: while more calls are queued, a Consumer fetches no tasks.
const maxQueuedHooks = 4096

// A hookQueue runs the hook and log calls of one Consumer in the background, so that they cannot block the goroutines that
// extend and settle tasks.
type hookQueue struct {
	callbacks.Queue
	group callbacks.Group
}

func (q *hookQueue) add(call func()) { q.Add(&q.group, call) }

// wrap returns hooks that add each call of h to the queue and return at once.
func (q *hookQueue) wrap(h Hooks) Hooks {
	return Hooks{
		Done: queued(q, h.Done), Failed: queued(q, h.Failed), Lost: queued(q, h.Lost), Refused: queued(q, h.Refused),
		Reclaimed: queued(q, h.Reclaimed), Poisoned: queued(q, h.Poisoned), Deleted: queued(q, h.Deleted),
		Released: queued(q, h.Released), Error: queued(q, h.Error),
	}
}

func queued[E any](q *hookQueue, hook func(E)) func(E) {
	if hook == nil {
		return nil
	}
	return func(event E) { q.add(func() { hook(event) }) }
}

// A DoneEvent describes a task that is done.
type DoneEvent struct {
	// Task is the [Task.ID] of the task.
	Task string
	// Attempt identifies the delivery.
	Attempt Attempt
	// Took is how long the Handler ran.
	Took time.Duration
}

// A FailedEvent describes a failed try.
type FailedEvent struct {
	// Task is the [Task.ID] of the task.
	Task string
	// Attempt identifies the delivery.
	Attempt Attempt
	// Took is how long the Handler ran.
	Took time.Duration
	// Err is the error of the Handler.
	Err error
	// Result says what happened to the task. It is 0 if the entry had been deleted or the reply was lost.
	Result FailResult
}

// A LostEvent describes an attempt whose task was canceled or may have been taken over by another consumer.
type LostEvent struct {
	// Task is the [Task.ID] of the task.
	Task string
	// Attempt identifies the delivery.
	Attempt Attempt
	// Err is the cause with which the Handler's context was canceled.
	Err error
}

// A RefusedEvent describes a rejected outcome.
type RefusedEvent struct {
	// Task is the [Task.ID] of the task.
	Task string
	// Attempt identifies the delivery.
	Attempt Attempt
	// Err is [ErrAttemptLost], [ErrCancelled] or [ErrSettled]. With ErrSettled, it also matches [ErrUnknown] if the server
	// may have accepted this outcome in an earlier call whose reply was lost.
	Err error
}

// A ReclaimedEvent describes a task that was taken over.
type ReclaimedEvent struct {
	// Task is the [Task.ID] of the task.
	Task string
	// Attempt is the new attempt, by the consumer that took the task over.
	Attempt Attempt
}

// A PoisonedEvent describes a task that became a dead letter because its consumers kept dying. Attempt is the last attempt;
// its Deliveries include deliveries under earlier entry IDs.
type PoisonedEvent struct {
	// Task is the [Task.ID] of the task.
	Task string
	// Attempt is the last delivery.
	Attempt Attempt
}

// A DeletedEvent describes a pending entry that was deleted from the stream.
type DeletedEvent struct {
	// Stream is the key of the queue's stream.
	Stream string
	// ID is the ID of the deleted entry.
	ID string
}

// A ReleasedEvent describes a task that was released. It is now a new entry of the stream, or a delayed task.
type ReleasedEvent struct {
	// Task is the [Task.ID] of the task.
	Task string
	// Attempt identifies the delivery.
	Attempt Attempt
}

// An ErrorEvent describes a failed command.
type ErrorEvent struct {
	// Queue is the name of the queue.
	Queue string
	// Op is the operation that failed: "read", "reclaim", "extend", "settle", "move", "name" or "drop".
	Op string
	// Err is the reason for the failure.
	Err error
}
