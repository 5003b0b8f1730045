package taskqueue_test

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// takeReady returns the tasks that a group can start now. It skips the copies for other groups.
func takeReady(t *testing.T, c *redis.Client, group string) (ids []string, attempts []taskqueue.Attempt) {
	t.Helper()
	steps := taskqueue.Steps{Client: c, Queue: queue}
	entries, err := steps.Take(t.Context(), group, "one", taskqueue.MaxCount)
	must(t, err)
	for _, e := range entries {
		if cmp.Or(e.Fields["group"], group) != group {
			must(t, steps.Skip(t.Context(), e))
			continue
		}
		ids, attempts = append(ids, e.Fields["task"]), append(attempts, e.Attempt)
	}
	return ids, attempts
}

// takeNext checks that the task with this ID is the only one that a group can start now, and starts it.
func takeNext(t *testing.T, c *redis.Client, group, id string) taskqueue.Attempt {
	t.Helper()
	ids, attempts := takeReady(t, c, group)
	if !slices.Equal(ids, []string{id}) {
		t.Fatalf("group %s can start %q, want only %s", group, ids, id)
	}
	return attempts[0]
}

// finishNext runs the tasks with these IDs, each of which must be the only one that the group can start.
func finishNext(t *testing.T, c *redis.Client, group string, ids ...string) {
	t.Helper()
	for _, id := range ids {
		must(t, newQueue(t, c).Finish(t.Context(), takeNext(t, c, group, id)))
	}
}

// Three tasks are published before any group exists. The group workers runs all later tasks, whatever the group audit does.
func TestOneAtATime_EarlyTaskDoesNotCoupleGroups(t *testing.T) {
	ordered := taskqueue.OneAtATime("ada")
	// Each case stalls audit, and returns a function that lets it continue and reports how many tasks it has finished.
	for name, stall := range map[string]func(t *testing.T, c *redis.Client, ids []string) (resume func() int){
		"audit has no consumer": func(*testing.T, *redis.Client, []string) func() int { return func() int { return 0 } },
		"audit still runs the early task": func(t *testing.T, c *redis.Client, ids []string) func() int {
			running := takeNext(t, c, "audit", ids[0])
			return func() int {
				must(t, newQueue(t, c).Finish(t.Context(), running))
				return 1
			}
		},
		"audit retries the fourth task": func(t *testing.T, c *redis.Client, ids []string) func() int {
			finishNext(t, c, "audit", ids[:3]...)
			must(t, taskqueue.Steps{Client: c, Queue: queue}.Later(t.Context(), time.Hour, takeNext(t, c, "audit", ids[3])))
			return func() int {
				cancelTask(t, inspector(t, c), ids[3], taskqueue.Cancelled)
				return 4
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newClient(t)
			ids, err := producer(t, c).PublishMany(t.Context(), make([]string, 3), ordered)
			must(t, err)
			createGroups(t, c, taskqueue.DefaultGroup, "audit")
			later, err := producer(t, c).PublishMany(t.Context(), make([]string, 55), ordered) // more copies than one search examines
			must(t, err)
			ids = append(ids, later...)
			resume := stall(t, c, ids)
			finishNext(t, c, taskqueue.DefaultGroup, ids...)
			ids = append(ids, publish(t, c, "when workers is idle", ordered))
			finishNext(t, c, taskqueue.DefaultGroup, ids[len(ids)-1])
			finishNext(t, c, "audit", ids[resume():]...)
			if left := c.ZRange(t.Context(), turnsKey, 0, -1).Val(); len(left) > 0 {
				t.Errorf("the index still has %q", left)
			}
		})
	}
}

// The copies that a destroyed group leaves behind do not delay the group that was ahead of it.
func TestOneAtATime_DestroyedGroupDelaysNobody(t *testing.T) {
	c := newClient(t)
	ids := []string{publish(t, c, "early", taskqueue.OneAtATime("ada"))}
	createGroups(t, c, taskqueue.DefaultGroup, "audit")
	later, err := producer(t, c).PublishMany(t.Context(), make([]string, 6), taskqueue.OneAtATime("ada"))
	must(t, err)
	ids = append(ids, later...)
	finishNext(t, c, taskqueue.DefaultGroup, ids[:5]...)
	must(t, c.XGroupDestroy(t.Context(), tasksKey, "audit").Err())
	finishNext(t, c, taskqueue.DefaultGroup, ids[5:]...)
}

// sharedFIFO is the name of the FIFO that all groups share for the key "ada", and cursorPrefix begins its cursors.
const sharedFIFO, cursorPrefix = "3:ada0:", "0:0:%" + sharedFIFO

// A cursor is ahead of the server's clock after that was set back. The group must still see the tasks that are added then.
func TestOneAtATime_TaskJoinsBehindCursors(t *testing.T) {
	c := newClient(t)
	early := publish(t, c, "early", taskqueue.OneAtATime("ada"))
	createGroups(t, c, taskqueue.DefaultGroup, "audit")
	finishNext(t, c, taskqueue.DefaultGroup, early)
	must(t, c.ZRemRangeByLex(t.Context(), turnsKey, "["+cursorPrefix, "("+cursorPrefix+":").Err())
	must(t, c.ZAdd(t.Context(), turnsKey, redis.Z{Member: cursorPrefix + "8000000000000000" + taskqueue.DefaultGroup}).Err())
	finishNext(t, c, taskqueue.DefaultGroup, publish(t, c, "second", taskqueue.OneAtATime("ada")), publish(t, c, "third", taskqueue.OneAtATime("ada")))
}

// A worker of an earlier version leaves the cursors behind when it finishes the last task of a shared FIFO.
func TestSweep_RemovesCursorsOfEmptyFIFO(t *testing.T) {
	c := newClient(t)
	must(t, c.ZAdd(t.Context(), turnsKey, redis.Z{Member: cursorPrefix + "1797874600501168audit"}, redis.Z{Member: cursorPrefix + "1797874600501168audit2"}).Err())
	lead(t, c, 1)
	await(t, "the removal of the cursors", func() bool { return c.Exists(t.Context(), turnsKey).Val() == 0 })
}
