package taskqueue

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/quorumlock/quorumlock/redlock/internal/notice"
)

// An errorLog writes warnings about a Consumer or a Maintainer to the default logger, since their Run methods retry after an
// error instead of returning it. Each Notice rate-limits one kind of warning.
type errorLog struct {
	queue string
	// calls runs log calls in the background for a Consumer. It is nil for a Maintainer.
	calls *hookQueue
	// commands warns of failed commands.
	commands notice.Notice
	// unmoved warns of failed commands of moveLoop, which may fail while tasks are otherwise processed normally.
	unmoved notice.Notice
	// duplicates warns that two live consumers have the same name.
	duplicates notice.Notice

	// unhandled warns of tasks whose kind has no handler.
	unhandled notice.Notice
	// unreadable warns of tasks that cannot be decoded.
	unreadable notice.Notice
	// dead warns of tasks that became dead letters.
	dead notice.Notice
	// lostGroup and lostIndex warn that the server has lost the consumer's group, or the index of ordering keys.
	lostGroup, lostIndex notice.Notice
}

// consumerImpacts maps an operation of a Consumer to the consequence of its failure, for the log. "drop" is missing, because
// failing to leave the group does no harm.
var consumerImpacts = map[string]string{
	"read":    "the consumer of queue %s cannot fetch tasks",
	"reclaim": "the consumer of queue %s cannot fetch tasks",
	"extend":  "the consumer of queue %s cannot extend the visibility timeout of its tasks, so they may be redelivered",
	"settle":  "the consumer of queue %s cannot acknowledge its tasks, so they may be redelivered",
}

// consumerFailed logs a failed command of a Consumer.
func (l *errorLog) consumerFailed(op string, err error) {
	switch impact := consumerImpacts[op]; {
	case op == "move" && isServerError(err): // skip connection errors: the next read logs them
		l.warn(&l.unmoved, fmt.Sprintf("the consumer of queue %s cannot move delayed tasks to the queue when they are due", l.queue), err)
	case op == "name":
		l.warn(&l.duplicates, fmt.Sprintf("two live consumers of queue %s have the same name, so both may run the same tasks", l.queue), err)
	case impact != "":
		l.warn(&l.commands, fmt.Sprintf(impact, l.queue), err)
	}
}

// unhandledTask logs a task that none of the group's consumers could handle.
func (l *errorLog) unhandledTask(j *job, err error) {
	if other, ok := errors.AsType[*kindError](err); ok {
		l.unhandled.Warn(fmt.Sprintf("taskqueue: tasks of queue %s are waiting, because no running consumer has a handler for their kind: "+
			"add one with HandleKind, or run a consumer that has one", l.queue), "kind", other.kind, "task", j.taskID())
		return
	}
	l.unreadable.Warn(fmt.Sprintf("taskqueue: tasks of queue %s cannot be decoded, and will be retried: "+
		"if they come from a newer version, update the consumers", l.queue), "task", j.taskID(), "err", err)
}

// deadLetter logs that a task became a dead letter. attrs are the log attributes that identify the task.
func (l *errorLog) deadLetter(err error, attrs ...any) {
	l.calls.add(func() {
		l.dead.Warn(fmt.Sprintf("taskqueue: tasks of queue %s were moved to the dead-letter queue, and will not be retried: "+
			"list them with redlock queue dead, and retry them with redlock queue requeue", l.queue), append(attrs, "err", err)...)
	})
}

// stuckHandler logs a handler that has not returned after its context was canceled with cause. The warning is not rate-limited, so
// that it names every such task. Each one occupies a worker, which limits their number.
func (l *errorLog) stuckHandler(j *job, cause error) {
	if errors.Is(cause, context.DeadlineExceeded) {
		cause = fmt.Errorf("the task timeout has elapsed: %w", cause)
	}
	attrs := []any{"task", j.taskID(), "cause", cause}
	l.calls.add(func() {
		slog.Warn(fmt.Sprintf("taskqueue: a handler of queue %s is still running %v after its context was canceled, so it occupies a worker "+
			"and delays a shutdown: make the handler return when its context is done", l.queue, stuckAfter), attrs...)
	})
}

// groupLost logs that a consumer's group no longer exists.
func (l *errorLog) groupLost(group string) {
	l.lostGroup.Warn(fmt.Sprintf("taskqueue: a consumer group of queue %s has vanished from Redis, and is created again, but its tasks may be lost: "+
		"unless it was deleted on purpose, give the server appendonly yes and maxmemory-policy noeviction", l.queue), "group", group)
}

// indexLost logs that the index of ordering and uniqueness keys has to be rebuilt.
func (l *errorLog) indexLost() {
	l.lostIndex.Warn(fmt.Sprintf("taskqueue: the index of queue %s has vanished from Redis, and is rebuilt, but new tasks may have ignored "+
		"their ordering and uniqueness keys: give the server maxmemory-policy noeviction", l.queue))
}

// maintainerFailed logs a failed command of a Maintainer.
func (l *errorLog) maintainerFailed(err error) {
	l.warn(&l.commands, fmt.Sprintf("the maintainer of queue %s cannot add tasks that are due", l.queue), err)
}

func (l *errorLog) warn(kind *notice.Notice, impact string, err error) {
	kind.Warn("taskqueue: "+impact+": "+remedyFor(err), "err", notice.WithoutEcho(err))
}

var dataNode = notice.DataNode{
	Rights: "grant the Redis user the command named in the error, on the queue's keys",
	Memory: "raise the maxmemory of the Redis server",
}

// remedyFor returns advice for the operator on how to fix err.
func remedyFor(err error) string {
	switch {
	case errors.Is(err, ErrStale):
		return "a newer leader has taken over; if this repeats, give all maintainers of the queue the same role"
	case errors.Is(err, errDuplicateConsumer):
		return "give each consumer its own name"
	case isCodecError(err):
		return "fix the task that the schedule returns, or its codec"
	}
	return dataNode.Remedy(err)
}
