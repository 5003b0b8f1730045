package taskqueue_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// A group that is created before its first consumer starts gets every task from its start position on, even if another group
// has already finished those tasks.
func TestCreateGroup_KeepsTasksUntilFirstConsumerStarts(t *testing.T) {
	t.Parallel()
	for begin, want := range map[taskqueue.GroupStart]int{taskqueue.AllTasks: 2, taskqueue.NewTasks: 1} {
		t.Run(string(begin), func(t *testing.T) {
			c := newClient(t)
			i := inspector(t, c)
			publish(t, c, "early")
			if created, err := i.CreateGroup(t.Context(), "audit", begin); !created || err != nil {
				t.Fatalf("CreateGroup() = %v, %v; want true", created, err)
			}
			if created, err := i.CreateGroup(t.Context(), "audit", taskqueue.AllTasks); created || err != nil {
				t.Errorf("second CreateGroup() = %v, %v; want false", created, err)
			}
			publish(t, c, "late")
			stop := start(t, c, doNothing)
			awaitBlocked(t, c, 1)
			stop()
			var l journal
			start(t, c, l.payloads, taskqueue.WithGroup("audit"), taskqueue.WithConcurrency(1)) // one worker, so the task "late" finishes last
			testkit.Eventually(t, "the last task has run", func() bool { return l.count("late") == 1 })
			if len(l.all()) != want {
				t.Errorf("log %q, want %d tasks", l.all(), want)
			}
		})
	}
	if _, err := inspector(t, newClient(t)).CreateGroup(t.Context(), "audit", "17"); err == nil {
		t.Error("CreateGroup accepted an unknown start position, want an error")
	}
}

// When a consumer group is replaced by one with a new name, the new group gets the old group's tasks: a requeued dead
// letter, a task that waits for its retry, and a released task.
func TestGroups_ReplacementGetsTasksOfDestroyedGroup(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	var l journal
	dead, waits, back := publish(t, c, "dead"), publish(t, c, "waits"), publish(t, c, "back")
	begun := make(chan struct{})
	stop := start(t, c, func(ctx context.Context, task taskqueue.Task[string]) error {
		switch task.Payload {
		case "dead":
			return taskqueue.Skip(context.DeadlineExceeded)
		case "back":
			close(begun)
			<-ctx.Done()
		}
		return context.DeadlineExceeded
	}, taskqueue.WithGroup("old"), taskqueue.WithBackoff(time.Hour, time.Hour), taskqueue.WithGrace(0))
	receive(t, begun)
	testkit.Eventually(t, "one task is dead-lettered and one waits for its retry", func() bool { s := stats(t, c); return s.Dead == 1 && s.Delayed == 1 })
	stop()
	testkit.Must(t, c.XGroupDestroy(t.Context(), tasksKey, "old").Err())

	start(t, c, l.ids, taskqueue.WithGroup("new"))
	ids := c.XRange(t.Context(), deadKey, "-", "+").Val()
	if n, err := inspector(t, c).Requeue(t.Context(), ids[0].ID); n != 1 || err != nil {
		t.Fatalf("Requeue() = %d, %v; want 1", n, err)
	}
	member := c.ZRange(t.Context(), delayedKey, 0, 0).Val()[0]
	testkit.Must(t, c.ZAdd(t.Context(), delayedKey, redis.Z{Score: 1, Member: member}).Err())
	lead(t, c, 7)
	testkit.Eventually(t, "all tasks are done", func() bool { return l.count(dead) == 1 && l.count(waits) == 1 && l.count(back) == 1 })
}

// The group "new" is created while the group "old" is running a retry. The retry's stream entry is addressed to "old", so
// "new" skips it. Then "old" releases the task and is destroyed. The group "new" must now get the task, although it skipped
// the earlier entry.
func TestGroups_NewGroupGetsPreviouslySkippedRetryAfterOldGroupIsDestroyed(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	var l journal
	task, begun := publish(t, c, "p"), make(chan struct{})
	stop := start(t, c, func(ctx context.Context, task taskqueue.Task[string]) error {
		if task.Retries > 0 {
			close(begun)
			<-ctx.Done()
		}
		return context.DeadlineExceeded
	}, taskqueue.WithGroup("old"), taskqueue.WithGrace(0))
	receive(t, begun)
	handle := l.ids
	stopNew := start(t, c, handle, taskqueue.WithGroup("new"))
	testkit.Eventually(t, "the new group has skipped the retry", func() bool { return hasRead(t, c, "new") })
	stopNew()
	stop()
	testkit.Must(t, c.XGroupDestroy(t.Context(), tasksKey, "old").Err())
	start(t, c, handle, taskqueue.WithGroup("new"))
	// The task may run twice: while the old consumer was stopping, it may have fetched the released task and released it
	// again.
	testkit.Eventually(t, "the new group has run the task", func() bool { return l.count(task) >= 1 })
}

// A lagging group has not read the stream yet. Meanwhile another group retries a task, finishes it and is destroyed. The
// lagging group must run the task once, and skip the other group's retry entries.
func TestGroups_LaggingGroupSkipsRetriesOfDestroyedGroup(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	testkit.Must(t, c.XGroupCreateMkStream(t.Context(), tasksKey, "behind", "0").Err())
	task := publish(t, c, "p")
	done := make(chan struct{})
	stop := start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
		if task.Retries < 3 {
			return context.DeadlineExceeded
		}
		close(done)
		return nil
	}, taskqueue.WithGroup("destroyed"))
	receive(t, done)
	stop()
	testkit.Must(t, c.XGroupDestroy(t.Context(), tasksKey, "destroyed").Err())

	var l journal
	start(t, c, l.ids, taskqueue.WithGroup("behind"))
	testkit.Eventually(t, "the group has read the whole stream", func() bool { return hasRead(t, c, "behind") })
	if n := l.count(task); n != 1 {
		t.Errorf("the task ran %d times, want once", n)
	}
}

// hasRead reports whether a group has read and acknowledged the whole stream.
func hasRead(t *testing.T, c *redis.Client, group string) bool {
	t.Helper()
	groups, err := c.XInfoGroups(t.Context(), tasksKey).Result()
	testkit.Must(t, err)
	stream, err := c.XInfoStream(t.Context(), tasksKey).Result()
	testkit.Must(t, err)
	return slices.ContainsFunc(groups, func(g redis.XInfoGroup) bool {
		return g.Name == group && g.Pending == 0 && g.LastDeliveredID == stream.LastGeneratedID
	})
}
