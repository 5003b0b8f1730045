package taskqueue_test

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// takeReady returns the tasks that a group can start now. It skips the copies for other groups.
func takeReady(t *testing.T, c *redis.Client, group string) (ids []string, attempts []taskqueue.Attempt) {
	t.Helper()
	steps := taskqueue.Steps{Client: c, Queue: queue}
	entries, err := steps.Take(t.Context(), group, "one", taskqueue.MaxCount)
	testkit.Must(t, err)
	for _, e := range entries {
		if cmp.Or(e.Fields["group"], group) != group {
			testkit.Must(t, steps.Skip(t.Context(), e))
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
		testkit.Must(t, newQueue(t, c).Finish(t.Context(), takeNext(t, c, group, id)))
	}
}

// Three tasks with an ordering key are published before any group exists, so the groups share one FIFO for them. The group
// "workers" must be able to run all tasks even while the group "audit" is stalled.
func TestOneAtATime_StalledGroupDoesNotBlockOtherGroup(t *testing.T) {
	t.Parallel()
	ordered := taskqueue.OneAtATime("ada")
	// Each case stalls audit, and returns a function that lets it continue and reports how many tasks it has finished.
	for name, stall := range map[string]func(t *testing.T, c *redis.Client, ids []string) (resume func() int){
		"audit has no consumer": func(*testing.T, *redis.Client, []string) func() int { return func() int { return 0 } },
		"audit still runs the early task": func(t *testing.T, c *redis.Client, ids []string) func() int {
			running := takeNext(t, c, "audit", ids[0])
			return func() int {
				testkit.Must(t, newQueue(t, c).Finish(t.Context(), running))
				return 1
			}
		},
		"audit retries the fourth task": func(t *testing.T, c *redis.Client, ids []string) func() int {
			finishNext(t, c, "audit", ids[:3]...)
			testkit.Must(t, taskqueue.Steps{Client: c, Queue: queue}.Later(t.Context(), time.Hour, takeNext(t, c, "audit", ids[3])))
			return func() int {
				cancelTask(t, inspector(t, c), ids[3], taskqueue.Cancelled)
				return 4
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newClient(t)
			ids, err := producer(t, c).PublishMany(t.Context(), make([]string, 3), ordered)
			testkit.Must(t, err)
			createGroups(t, c, taskqueue.DefaultGroup, "audit")
			later, err := producer(t, c).PublishMany(t.Context(), make([]string, 55), ordered) // more copies than one search examines
			testkit.Must(t, err)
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

// Each consumer group has its own copy of a task with an ordering key. A lagging group is destroyed and leaves its
// unfinished copies behind. Those copies must not block the remaining group.
func TestOneAtATime_DestroyedGroupDoesNotBlockOtherGroup(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	ids := []string{publish(t, c, "early", taskqueue.OneAtATime("ada"))}
	createGroups(t, c, taskqueue.DefaultGroup, "audit")
	later, err := producer(t, c).PublishMany(t.Context(), make([]string, 6), taskqueue.OneAtATime("ada"))
	testkit.Must(t, err)
	ids = append(ids, later...)
	finishNext(t, c, taskqueue.DefaultGroup, ids[:5]...)
	testkit.Must(t, c.XGroupDestroy(t.Context(), tasksKey, "audit").Err())
	finishNext(t, c, taskqueue.DefaultGroup, ids[5:]...)
}

// sharedFIFO is the name of the FIFO that all groups share for the ordering key "ada". cursorPrefix is the prefix of the
// index members that store each group's position (cursor) in that FIFO.
const sharedFIFO, cursorPrefix = "3:ada0:", "0:0:%" + sharedFIFO

// When groups share the FIFO of an ordering key, each group has a cursor: a timestamp that marks how far the group has got.
// If the server's clock is set back, the cursor is in the future. New tasks must still be placed after the cursor, or the
// group would never see them.
func TestOneAtATime_GroupGetsNewTasksAfterServerClockIsSetBack(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	early := publish(t, c, "early", taskqueue.OneAtATime("ada"))
	createGroups(t, c, taskqueue.DefaultGroup, "audit")
	finishNext(t, c, taskqueue.DefaultGroup, early)
	testkit.Must(t, c.ZRemRangeByLex(t.Context(), turnsKey, "["+cursorPrefix, "("+cursorPrefix+":").Err())
	testkit.Must(t, c.ZAdd(t.Context(), turnsKey, redis.Z{Member: cursorPrefix + "8000000000000000" + taskqueue.DefaultGroup}).Err())
	finishNext(t, c, taskqueue.DefaultGroup, publish(t, c, "second", taskqueue.OneAtATime("ada")), publish(t, c, "third", taskqueue.OneAtATime("ada")))
}

// When groups share the FIFO of an ordering key, the index stores each group's position in the FIFO as a cursor. A worker of
// an earlier version does not delete these cursors when it finishes the FIFO's last task. The Maintainer's periodic cleanup
// (the sweep) must delete them.
func TestMaintainer_DeletesLeftoverGroupPositionsOfOrderingKeyWithoutTasks(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	testkit.Must(t, c.ZAdd(t.Context(), turnsKey, redis.Z{Member: cursorPrefix + "1797874600501168audit"}, redis.Z{Member: cursorPrefix + "1797874600501168audit2"}).Err())
	lead(t, c, 1)
	testkit.Eventually(t, "the cursors are removed", func() bool { return c.Exists(t.Context(), turnsKey).Val() == 0 })
}
