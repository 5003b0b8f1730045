package taskqueue_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// fillMemory makes the server reject commands that may need memory. The commands in tx run in the same transaction.
func fillMemory(t *testing.T, c *redis.Client, tx func(redis.Pipeliner)) {
	t.Helper()
	_, err := c.TxPipelined(t.Context(), func(p redis.Pipeliner) error {
		tx(p)
		return p.ConfigSet(t.Context(), "maxmemory", "1").Err()
	})
	testkit.Must(t, err)
}

// A server that is out of memory rejects new tasks. A Maintainer must still be able to trim finished entries, even if it
// became the leader after the memory ran out. Otherwise the server would never regain free memory.
func TestOutOfMemory_MaintainerStillTrims(t *testing.T) {
	t.Parallel()
	const tasks, groups = 300, 2
	c := newClient(t)
	ctx := t.Context()
	for i := range groups {
		testkit.Must(t, c.XGroupCreateMkStream(ctx, tasksKey, string(rune('a'+i)), "$").Err())
	}
	fill := func() {
		for range tasks {
			publish(t, c, "p")
		}
	}
	read := func() {
		for i := range groups {
			testkit.Must(t, c.XGroupSetID(ctx, tasksKey, string(rune('a'+i)), "$").Err())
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
	testkit.Eventually(t, "the new leader has trimmed the stream", trimmed)

	testkit.Must(t, c.ConfigSet(ctx, "maxmemory", "0").Err())
	fill()
	fillMemory(t, c, func(p redis.Pipeliner) {
		p.Set(ctx, deadKey, "no stream", 0)
		p.ZAdd(ctx, delayedKey, redis.Z{Score: 1, Member: "a broken task, which should become a dead letter"})
	})
	if err := receive(t, refused); !strings.Contains(err.Error(), "WRONGTYPE") {
		t.Errorf("the Maintainer reported %v, want WRONGTYPE", err)
	}
	read()
	testkit.Eventually(t, "the leader has trimmed the stream although it cannot move delayed tasks", trimmed)
	testkit.Must(t, c.Del(ctx, deadKey).Err())
	testkit.Eventually(t, "the invalid delayed task is moved although the server is out of memory", func() bool { return c.ZCard(ctx, delayedKey).Val() == 0 })
}

// singleTick is a schedule that is due exactly once.
type singleTick struct{ time.Time }

func (o singleTick) Next(t time.Time) time.Time {
	if t.Before(o.Time) {
		return o.Time
	}
	return time.Time{}
}

// If Redis is out of memory and rejects the task for a schedule's tick, the Maintainer retries the tick. The tick does not
// count as missed, so its task is added even with WithCatchUp(0).
func TestOutOfMemory_RejectedCronTickIsRetried(t *testing.T) {
	t.Parallel()
	c, refused := fullBeforeTick(t, 300*time.Millisecond)
	for range 5 { // wait for five failed attempts of the Maintainer
		receive(t, refused)
	}
	testkit.Must(t, c.ConfigSet(t.Context(), "maxmemory", "0").Err())
	testkit.Eventually(t, "the scheduled task is added", func() bool { return c.XLen(t.Context(), tasksKey).Val() == 1 })
}

// fullBeforeTick starts a server and a leader with a single-tick schedule, and exhausts the server's memory before that
// tick. It returns a client, and a channel that signals each error of the leader. If the setup takes too long, it starts
// again with a later tick.
func fullBeforeTick(t *testing.T, ahead time.Duration) (*redis.Client, <-chan struct{}) {
	t.Helper()
	c := newClient(t)
	tick := singleTick{time.Now().Add(ahead).Truncate(time.Millisecond)}
	refused := make(chan struct{}, 1000)
	stop := lead(t, c, 7, taskqueue.WithCatchUp(0), taskqueue.WithCron("once", tick, func(time.Time) string { return "p" }),
		taskqueue.WithMaintainerError(func(error) {
			select {
			case refused <- struct{}{}:
			default:
			}
		}))
	testkit.Eventually(t, "the leader has recorded the schedule", func() bool { return c.HExists(t.Context(), cronKey, "once").Val() })
	fillMemory(t, c, func(redis.Pipeliner) {})
	if time.Now().Before(tick.Time) {
		return c, refused
	}
	_ = stop()
	return fullBeforeTick(t, 4*ahead)
}

// A server that has reached maxmemory rejects new tasks, but consumers must still be able to acknowledge, retry and
// dead-letter the existing ones. Otherwise they could never drain the queue to free memory.
func TestOutOfMemory_ConsumerStillDrainsQueue(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	var l journal
	for _, task := range []string{"bad", "again", "good"} {
		publish(t, c, task)
	}
	later := publish(t, c, "later")
	for range 2 {
		publish(t, c, "keyed", taskqueue.OneAtATime("ada"))
	}
	publish(t, c, "unique", taskqueue.Unique("k"))
	testkit.Must(t, c.ConfigSet(t.Context(), "maxmemory", "1").Err()) // there is no group yet
	for _, option := range []taskqueue.PublishOption{taskqueue.OneAtATime("ada"), taskqueue.OneAtATime("bob"), taskqueue.Unique("other")} {
		if _, err := producer(t, c).Publish(t.Context(), "too many", option); err == nil {
			t.Error("Publish succeeded on a server that is out of memory, want an error")
		}
	}
	start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
		switch {
		case task.Payload == "bad":
			return taskqueue.Skip(errors.New("no"))
		case task.Payload == "again" && task.Retries == 0:
			return taskqueue.RetryAfter(0, errors.New("no"))
		case task.Payload == "later" && task.Retries == 0:
			return taskqueue.RetryAfter(time.Millisecond, errors.New("no"))
		}
		return nil
	}, taskqueue.WithHooks(l.hooks()))
	testkit.Eventually(t, "every task is done or dead-lettered", func() bool {
		s := stats(t, c)
		return s.Entries+s.Delayed+s.InTurn == 0 && s.Dead == 1 && l.count("done "+later) == 1
	})
	if l.count("error settle")+l.count("error move") > 0 {
		t.Errorf("log %q, want no outcome refused", l.all())
	}
}
