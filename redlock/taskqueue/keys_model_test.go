package taskqueue_test

import (
	"slices"

	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// A keyModel is the reference implementation of ordering keys, uniqueness keys and cancellation: a list of tasks, each with
// a state for every consumer group.
type keyModel struct {
	// groups are the groups of the trial. They do not exist on the server until started is true.
	groups  []string
	started bool
	// delayed are the tasks that were published with a delay and are not due yet, in the order of publication.
	delayed []*modelTask
	// due are the other tasks, in the order in which they became due.
	due []*modelTask
}

type modelTask struct {
	id, key, unique string
	// untilStarted is true if the task frees its uniqueness key when it starts.
	untilStarted bool
	// long is true for a delay that outlasts the trial.
	long bool
	// shared is true if the task waits until all groups have finished its predecessors.
	shared bool
	// followed is true once a later task with the same ordering key has become due after the groups were created. If this
	// task is shared, it may from then on stop waiting for the other groups at any time.
	followed bool
	copies   []*modelCopy
}

// A modelCopy is the state of one task in one consumer group.
type modelCopy struct {
	task            *modelTask
	group           string
	state           copyState
	attempt         taskqueue.Attempt
	retries, deaths int
	// delivered is true once the group has received the copy.
	delivered bool
}

type copyState int

const (
	stateQueued copyState = iota
	stateRunning
	stateShortPause
	stateLongPause
	stateCanceled // its handler still runs
	stateEnded
)

// enqueue makes a task due for some groups.
func (m *keyModel) enqueue(t *modelTask, groups ...string) {
	t.shared = !m.started
	for _, earlier := range m.due {
		earlier.followed = earlier.followed || m.started && earlier.key == t.key
	}
	for _, group := range groups {
		t.copies = append(t.copies, &modelCopy{task: t, group: group})
	}
	m.due = append(m.due, t)
}

// copies returns the copies that have not ended and meet a condition, in order.
func (m *keyModel) copies(meets func(*modelCopy) bool) (found []*modelCopy) {
	for _, t := range m.due {
		for _, c := range t.copies {
			if c.state != stateEnded && meets(c) {
				found = append(found, c)
			}
		}
	}
	return found
}

// isHeld reports whether a consumer is running the copy. Such a copy counts towards the group's concurrency limit.
func (c *modelCopy) isHeld() bool { return c.state == stateRunning || c.state == stateCanceled }

// predecessor returns the copy that c has to wait for, or nil. With allGroups, the copies of other groups count too.
func (m *keyModel) predecessor(c *modelCopy, allGroups bool) *modelCopy {
	first := m.copies(func(other *modelCopy) bool {
		return other.task.key == c.task.key && (other.group == c.group || allGroups)
	})[0]
	if c.task.key == "" || first.task == c.task {
		return nil
	}
	return first
}

// holders returns the IDs of the tasks that hold a uniqueness key, and so would cause a new task with that key to be
// skipped.
func (m *keyModel) holders(unique string, untilStarted bool) (ids []string) {
	for _, t := range slices.Concat(m.delayed, m.due) {
		open := len(t.copies) == 0 || slices.ContainsFunc(t.copies, func(c *modelCopy) bool { return c.state < stateCanceled })
		if untilStarted || t.untilStarted {
			open = open && (len(t.copies) == 0 || m.awaitsAllGroups(t.id))
		}
		if unique != "" && t.unique == unique && open {
			ids = append(ids, t.id)
		}
	}
	return ids
}

// awaitsAllGroups reports whether each group has a copy of the task that has a uniqueness key and was never delivered. Copies
// from requeued dead letters count too.
func (m *keyModel) awaitsAllGroups(id string) bool {
	waiting := m.copies(func(c *modelCopy) bool { return c.task.id == id && c.task.unique != "" && !c.delivered })
	return len(waiting) == len(m.groups)
}

// endShortDelays makes the tasks with a short delay or pause due.
func (m *keyModel) endShortDelays() {
	for _, t := range m.delayed {
		if !t.long {
			m.enqueue(t, m.groups...)
		}
	}
	m.delayed = slices.DeleteFunc(m.delayed, func(t *modelTask) bool { return !t.long })
	for _, c := range m.copies(func(c *modelCopy) bool { return c.state == stateShortPause }) {
		c.state = stateQueued
	}
}

func (m *keyModel) cancel(id string) (result taskqueue.CancelResult) {
	if at := slices.IndexFunc(m.delayed, func(t *modelTask) bool { return t.id == id }); at >= 0 {
		m.delayed = slices.Delete(m.delayed, at, at+1)
		return taskqueue.Cancelled
	}
	for _, c := range m.copies(func(c *modelCopy) bool { return c.task.id == id && c.state != stateCanceled }) {
		if c.state == stateRunning {
			c.state, result = stateCanceled, taskqueue.Interrupted
		} else {
			c.state, result = stateEnded, max(result, taskqueue.Cancelled)
		}
	}
	return result
}
