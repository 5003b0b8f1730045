package taskqueue

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

// A CancelResult says what [Inspector.Cancel] did.
type CancelResult uint8

// Results of [Inspector.Cancel].
const (
	// NotFound means that there is no such task: it is done, or a dead letter, which [Inspector.Purge] deletes.
	NotFound CancelResult = iota
	// Cancelled means that the task is deleted. No consumer had it.
	Cancelled
	// Interrupted means that a consumer has the task. Its outcome does not count, and it does not run again. Within a third of the
	// visibility timeout, its context ends with the cause [ErrCancelled].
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

// cancelledConsumer is the name under which the server keeps running tasks that were cancelled; see cancel.lua.
const cancelledConsumer = "(cancelled)"

// Cancel cancels the task with this [Task.ID], wherever it is: delayed, waiting for its turn or for a consumer, or running. With
// several groups, it does so for all of them. A repeat does no harm.
//
// It searches in steps, as [Inspector.Find], while the queue goes on. So it can miss a task that is both delayed for a retry and
// due again during the search, and then returns [NotFound]: with retries that quick, call it again.
func (i *Inspector) Cancel(ctx context.Context, id string) (CancelResult, error) {
	if err := configError(layer.CheckContext(ctx), checkKey("id", id)); err != nil {
		return NotFound, err
	}
	result := NotFound
	for moved := true; moved; {
		places, err := i.placesOf(ctx, id)
		if err != nil {
			return result, err
		}
		moved = false
		for _, p := range places {
			found, err := i.cancel(ctx, p)
			if result = max(result, found); err != nil {
				return result, err
			}
			moved = moved || found == NotFound // one group's task may have, while another one's was cancelled
		}
	}
	return result, nil
}

// A place is where a task was found: the ID of its entry or, if it is delayed, the text of the member.
type place struct{ entry, delayed string }

// placesOf returns where a task is. Retries are delayed, and come back to the stream when they are due. So it looks at the
// delayed tasks before and after.
func (i *Inspector) placesOf(ctx context.Context, id string) (places []place, err error) {
	before, err := i.delayedMembers(ctx, id)
	if err != nil {
		return nil, err
	}
	entries, err := i.entriesOf(ctx, id)
	if err != nil {
		return nil, err
	}
	after, err := i.delayedMembers(ctx, id)
	for _, m := range append(before, after...) {
		if p := (place{delayed: m.text}); !slices.Contains(places, p) {
			places = append(places, p)
		}
	}
	for _, entry := range entries {
		places = append(places, place{entry: entry})
	}
	return places, err
}

// entriesOf returns the IDs of a task's entries. A task only moves to later entries, so it looks at the first one first, and keeps
// those that have gone since: Cancel finds that out, and looks again.
func (i *Inspector) entriesOf(ctx context.Context, id string) (ids []string, err error) {
	if checkID(id) == nil {
		first, err := i.entries(ctx, i.names.tasks, []string{id})
		if err != nil {
			return nil, err
		}
		ids = slices.Collect(maps.Keys(first))
	}
	err = i.search(ctx, i.names.tasks, "+", fieldTask, id, func(found []string) error {
		ids = append(ids, found...)
		return nil
	})
	return ids, err
}

// cancel cancels the task at a place.
func (i *Inspector) cancel(ctx context.Context, p place) (CancelResult, error) {
	n, err := i.run(ctx, 1, cancelScript, []string{i.names.tasks, i.names.delayed}, cancelledConsumer, p.entry, p.delayed)
	if n[0] < 0 || n[0] > int64(Interrupted) {
		return NotFound, replyError(cancelScript.Name, n)
	}
	return CancelResult(n[0]), err //nolint:gosec // it is in range
}
