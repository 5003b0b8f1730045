package taskqueue_test

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// timed returns the server's time before and after do. It then waits until that interval has passed, so that the intervals
// of successive calls do not overlap.
func timed(t *testing.T, c *redis.Client, do func()) (from, to time.Time) {
	t.Helper()
	from = c.Time(t.Context()).Val().Truncate(time.Millisecond)
	do()
	to = c.Time(t.Context()).Val().Add(2 * time.Millisecond) // includes the due time of a task that is delayed by 1 ms
	testkit.Eventually(t, "the server's clock has passed the interval", func() bool { return c.Time(t.Context()).Val().After(to.Add(time.Millisecond)) })
	return from, to
}

// Stats.Oldest reports when the oldest task was first published or became due. It does so whether that task is running, was
// released or postponed, or is a due delayed task that has not been moved to the stream yet.
func TestStats_OldestIsTimeOfOldestTaskInAnyState(t *testing.T) {
	t.Parallel()
	key := taskqueue.OneAtATime("ada")
	later := func(pause time.Duration) func(*testing.T, *redis.Client) {
		return func(t *testing.T, c *redis.Client) {
			a := takeAs(t, c, "one")
			publish(t, c, "younger")
			testkit.Must(t, taskqueue.Steps{Client: c, Queue: queue}.Later(t.Context(), pause, a))
		}
	}
	tests := map[string]struct {
		option taskqueue.PublishOption
		then   func(*testing.T, *redis.Client)
	}{
		"running":                             {nil, func(t *testing.T, c *redis.Client) { takeAs(t, c, "one") }},
		"released behind a younger task":      {nil, later(0)},
		"postponed":                           {nil, later(time.Hour)},
		"postponed with an ordering key":      {key, later(time.Hour)},
		"due but not yet moved to the stream": {taskqueue.Delay(time.Millisecond), func(t *testing.T, c *redis.Client) { publish(t, c, "younger") }},
		"behind many that are not yet due": {nil, func(t *testing.T, c *redis.Client) {
			delayMany(t, c, 500, float64(time.Now().Add(time.Minute).UnixMilli()))
			later(time.Hour)(t, c)
		}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			c := newClient(t)
			from, to := timed(t, c, func() { publish(t, c, "oldest", tc.option) })
			tc.then(t, c)
			if oldest := stats(t, c).Oldest; oldest.Before(from) || oldest.After(to) {
				t.Errorf("Oldest is %v, want from %v to %v", oldest, from, to)
			}
		})
	}
}

// Stats.Oldest includes tasks that wait for an earlier task with the same ordering key, even if that earlier task is gone.
// Stats.Oldest ignores tasks that are not due yet, and tasks that all groups have finished.
func TestStats_OldestIgnoresFinishedAndFutureTasks(t *testing.T) {
	t.Parallel()
	c, key := newClient(t), taskqueue.OneAtATime("ada")
	createGroups(t, c, taskqueue.DefaultGroup, "audit")
	publish(t, c, "not due", taskqueue.Delay(time.Hour))
	publish(t, c, "finished")
	finishAll := func() {
		for _, group := range []string{taskqueue.DefaultGroup, "audit"} {
			testkit.Must(t, c.XReadGroup(t.Context(), &redis.XReadGroupArgs{Group: group, Consumer: "one", Streams: []string{tasksKey, ">"}, NoAck: true}).Err())
		}
	}
	finishAll()
	if s := stats(t, c); !s.Oldest.IsZero() {
		t.Errorf("the stats are %+v, want no oldest task", s)
	}
	publish(t, c, "first", key)
	from, to := timed(t, c, func() { publish(t, c, "second", key) })
	_, err := producer(t, c).PublishMany(t.Context(), make([]string, 200), key)
	testkit.Must(t, err)
	finishAll()
	if s := stats(t, c); s.Oldest.Before(from) || s.Oldest.After(to) || s.InTurn != 2*201 {
		t.Errorf("the stats are %+v, want 201 tasks for each group, the oldest from %v to %v", s, from, to)
	}
}

// Task.Published comes from the server's clock and has millisecond precision, with every publish option and after a retry.
func TestTask_PublishedIsServerTimeInMilliseconds(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	lead(t, c, 1)
	published := make(chan time.Time, 1)
	start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
		if task.Retries == 0 {
			return taskqueue.RetryAfter(time.Millisecond, nil)
		}
		published <- task.Published
		return nil
	})
	for n, option := range []taskqueue.PublishOption{nil, taskqueue.OneAtATime("ada"), taskqueue.Delay(20 * time.Millisecond), taskqueue.Unique("k")} {
		from, to := timed(t, c, func() { publish(t, c, "task", option) })
		if got := receive(t, published); got.Before(from) || got.After(to) {
			t.Errorf("option %d: Published is %v, want from %v to %v", n, got, from, to)
		}
	}
}
