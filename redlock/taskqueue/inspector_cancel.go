package taskqueue

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/taskqueue/internal/script"
)

// A CancelResult says what [Inspector.Cancel] did.
type CancelResult uint8

// Results of [Inspector.Cancel].
const (
	// NotFound means that there is no such task: it is done, was canceled before, or is a dead letter, which [Inspector.Purge] deletes.
	NotFound CancelResult = iota
	// Cancelled means that the task is deleted. No consumer had it.
	Cancelled
	// Interrupted means that a consumer has the task. The task's outcome does not count, and the task does not run again.
	// Within a third of the visibility timeout, the handler's context is canceled with the cause [ErrCancelled].
	Interrupted
)

// String returns the result in one or two words.
func (r CancelResult) String() string {
	if int(r) < len(cancelResults) {
		return cancelResults[r]
	}
	return fmt.Sprintf("CancelResult(%d)", uint8(r))
}

var cancelResults = [...]string{"not found", "cancelled", "interrupted"}

// Cancel cancels the task with this [Task.ID], wherever it is: delayed, waiting for its key or for a consumer, or running.
// With several groups, it cancels the task for all of them. Cancel is safe to repeat.
//
// A running task keeps its [OneAtATime] key and its permit of [WithLimit] until its handler has returned or its process has
// died. Its uniqueness key is free at once. Its [Dedupe] key stays taken until it expires, so use Unique, not Dedupe, for a task
// that you may cancel and publish again.
//
// Cancel takes one or two round trips for a task that still waits for its [Delay] or its [OneAtATime] key. The same holds
// for a task published without these options, until a group finishes or retries it. For other tasks, and for an ID that it
// does not find, Cancel searches the queue in steps. The search also finds a task that moves in the meantime.
func (i *Inspector) Cancel(ctx context.Context, id string) (CancelResult, error) {
	if err := configError(layer.CheckContext(ctx), checkKey("id", id)); err != nil {
		return NotFound, err
	}
	firstEntry := "-"
	if checkID(id) == nil {
		firstEntry = id // a task only moves to later entries, so the search can start at its first entry
	}
	result, groups := NotFound, any(0)
	err := scan(script.Cancel, firstEntry, 2, func(cursors []any) (any, error) {
		return i.runRaw(ctx, script.Cancel, []string{i.names.tasks, i.names.delayed}, append(cursors, id, groups)...)
	}, func(values []any) {
		switch groups = values[1]; values[0] {
		case int64(Cancelled):
			result = max(result, Cancelled)
		case int64(Interrupted):
			result = Interrupted
		}
	})
	return result, err
}

// cancelledConsumer is the pseudo-consumer that owns the pending entries of tasks that were canceled while running. It is
// also the prefix of marker names. A marker is a pseudo-consumer that stores the details of one such task; see canceled.lua.
const cancelledConsumer = "(cancelled)"

// isMarker reports whether a consumer name belongs to a pseudo-consumer for canceled tasks rather than to a process.
func isMarker(consumer string) bool { return strings.HasPrefix(consumer, cancelledConsumer) }

// cancelledTasks returns the tasks of a group that were canceled and are still running, by entry ID.
func (i *Inspector) cancelledTasks(ctx context.Context, group string) (map[string]TaskInfo, error) {
	consumers, err := i.consumers(ctx, group)
	tasks := make(map[string]TaskInfo)
	for _, c := range consumers {
		if text, ok := strings.CutPrefix(c.Name, cancelledConsumer); ok {
			fields := unpackFields(text)
			tasks[fields["entry"]] = TaskInfo{ID: fields[fieldTask], Consumer: fields["consumer"], Idle: c.Idle}
		}
	}
	return tasks, err
}

// cancelledTask describes a pending entry that was canceled. marker has the task's details from cancelledTasks. It is zero
// if an earlier version of this package canceled the task.
func cancelledTask(group string, p redis.XPendingExt, marker TaskInfo) TaskInfo {
	return TaskInfo{
		ID: cmp.Or(marker.ID, p.ID), Entry: p.ID, Added: entryTime(p.ID), Cancelled: true,
		Group: group, Consumer: cmp.Or(marker.Consumer, p.Consumer), Deliveries: int(p.RetryCount), Idle: min(cmp.Or(marker.Idle, p.Idle), p.Idle),
	}
}
