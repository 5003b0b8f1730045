package taskqueue_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// fillMemory makes the server reject commands that may need memory. The commands in tx run in the same transaction.
func fillMemory(t *testing.T, c *redis.Client, tx func(redis.Pipeliner)) {
	t.Helper()
	_, err := c.TxPipelined(t.Context(), func(p redis.Pipeliner) error {
		tx(p)
		return p.ConfigSet(t.Context(), "maxmemory", "1").Err()
	})
	must(t, err)
}

// A server that is out of memory rejects new tasks, but trimming still works, even for a new leader. Otherwise it would
// never have free memory again.
func TestAFullServerIsTrimmed(t *testing.T) {
	const tasks, groups = 300, 2
	c := newClient(t)
	ctx := t.Context()
	for i := range groups {
		must(t, c.XGroupCreateMkStream(ctx, tasksKey, string(rune('a'+i)), "$").Err())
	}
	fill := func() {
		for range tasks {
			publish(t, c, "p")
		}
	}
	read := func() {
		for i := range groups {
			must(t, c.XGroupSetID(ctx, tasksKey, string(rune('a'+i)), "$").Err())
		}
	}
	trimmed := func() bool { return c.XLen(ctx, tasksKey).Val() < tasks }

	fill()
	read()
	fillMemory(t, c, func(redis.Pipeliner) {})
	refused := make(chan error, 1)
	lead(t, c, 7, taskqueue.WithHousekeeping(taskqueue.MinTick), taskqueue.WithMaintainerError(func(err error) {
		select {
		case refused <- err:
		default:
		}
	}))
	await(t, "a new leader to trim", trimmed)

	must(t, c.ConfigSet(ctx, "maxmemory", "0").Err())
	fill()
	fillMemory(t, c, func(p redis.Pipeliner) {
		p.Set(ctx, deadKey, "no stream", 0)
		p.ZAdd(ctx, delayedKey, redis.Z{Score: 1, Member: "a broken task, which should become a dead letter"})
	})
	if err := <-refused; !strings.Contains(err.Error(), "WRONGTYPE") {
		t.Errorf("the task was moved, or it failed with %v", err)
	}
	read()
	await(t, "a leader to trim who can move no task", trimmed)
	must(t, c.Del(ctx, deadKey).Err())
	await(t, "the task, though the server is full", func() bool { return c.ZCard(ctx, delayedKey).Val() == 0 })
}

// once is a schedule with a single tick.
type once struct{ time.Time }

func (o once) Next(t time.Time) time.Time {
	if t.Before(o.Time) {
		return o.Time
	}
	return time.Time{}
}

// Without catch-up, a tick that the server rejected at first is still added.
func TestARefusedTickIsNoMissedOne(t *testing.T) {
	c, refused := fullBeforeTick(t, 300*time.Millisecond)
	for range 5 { // ticks of the Maintainer
		<-refused
	}
	must(t, c.ConfigSet(t.Context(), "maxmemory", "0").Err())
	await(t, "the task", func() bool { return c.XLen(t.Context(), tasksKey).Val() == 1 })
}

// fullBeforeTick returns a client of a server that has a leader and is full before the only tick of a schedule, and what
// that leader's errors are sent to. If the machine takes longer for that, it begins again with a later tick.
func fullBeforeTick(t *testing.T, ahead time.Duration) (*redis.Client, <-chan struct{}) {
	t.Helper()
	c := newClient(t)
	tick := once{time.Now().Add(ahead).Truncate(time.Millisecond)}
	refused := make(chan struct{}, 1000)
	stop := lead(t, c, 7, taskqueue.WithCatchUp(0), taskqueue.WithCron("once", tick, func(time.Time) string { return "p" }),
		taskqueue.WithMaintainerError(func(error) {
			select {
			case refused <- struct{}{}:
			default:
			}
		}))
	await(t, "the schedule", func() bool { return c.HExists(t.Context(), cronKey, "once").Val() })
	fillMemory(t, c, func(redis.Pipeliner) {})
	if time.Now().Before(tick.Time) {
		return c, refused
	}
	_ = stop()
	return fullBeforeTick(t, 4*ahead)
}

// After a group was renamed, the new group gets its tasks: a dead letter that is requeued, a task that waits for its retry,
// and one that was given back.
func TestARenamedGroupKeepsItsTasks(t *testing.T) {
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
	<-begun
	await(t, "the others to fail", func() bool { s := stats(t, c); return s.Dead == 1 && s.Delayed == 1 })
	stop()
	must(t, c.XGroupDestroy(t.Context(), tasksKey, "old").Err())

	start(t, c, l.ids, taskqueue.WithGroup("new"))
	ids := c.XRange(t.Context(), deadKey, "-", "+").Val()
	if n, err := inspector(t, c).Requeue(t.Context(), ids[0].ID); n != 1 || err != nil {
		t.Fatalf("requeued %d, %v", n, err)
	}
	member := c.ZRange(t.Context(), delayedKey, 0, 0).Val()[0]
	must(t, c.ZAdd(t.Context(), delayedKey, redis.Z{Score: 1, Member: member}).Err())
	lead(t, c, 7)
	await(t, "all tasks", func() bool { return l.count(dead) == 1 && l.count(waits) == 1 && l.count(back) == 1 })
}

// The new group was created while the old one was at work, and has passed over a retry that was for it. It gets the task all
// the same if the old one gives it back and is destroyed.
func TestANewGroupGetsWhatItHadPassedOver(t *testing.T) {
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
	<-begun
	handle := l.ids
	stopNew := start(t, c, handle, taskqueue.WithGroup("new"))
	await(t, "the new group to pass over the retry", func() bool { return hasRead(t, c, "new") })
	stopNew()
	stop()
	must(t, c.XGroupDestroy(t.Context(), tasksKey, "old").Err())
	start(t, c, handle, taskqueue.WithGroup("new"))
	// The old consumer may have fetched what it gave back, and given it back once more: then the task runs twice.
	await(t, "the task", func() bool { return l.count(task) >= 1 })
}

// hasRead reports whether a group has read and acknowledged the whole stream.
func hasRead(t *testing.T, c *redis.Client, group string) bool {
	t.Helper()
	groups, err := c.XInfoGroups(t.Context(), tasksKey).Result()
	must(t, err)
	stream, err := c.XInfoStream(t.Context(), tasksKey).Result()
	must(t, err)
	return slices.ContainsFunc(groups, func(g redis.XInfoGroup) bool {
		return g.Name == group && g.Pending == 0 && g.LastDeliveredID == stream.LastGeneratedID
	})
}

// A group that is behind has all tasks before it. What another group has retried, and finished, before that was destroyed is
// not for it.
func TestRetriesOfADestroyedGroupAreNotRepeated(t *testing.T) {
	c := newClient(t)
	must(t, c.XGroupCreateMkStream(t.Context(), tasksKey, "behind", "0").Err())
	task := publish(t, c, "p")
	done := make(chan struct{})
	stop := start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
		if task.Retries < 3 {
			return context.DeadlineExceeded
		}
		close(done)
		return nil
	}, taskqueue.WithGroup("destroyed"))
	<-done
	stop()
	must(t, c.XGroupDestroy(t.Context(), tasksKey, "destroyed").Err())

	var l journal
	start(t, c, l.ids, taskqueue.WithGroup("behind"))
	await(t, "the group to finish the stream", func() bool { return hasRead(t, c, "behind") })
	if n := l.count(task); n != 1 {
		t.Errorf("the task ran %d times, want once", n)
	}
}
