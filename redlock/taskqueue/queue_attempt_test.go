package taskqueue_test

import (
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

const visibility = time.Minute

// deliverOne publishes a task and delivers it to consumer one.
func deliverOne(t *testing.T, c *redis.Client) (*taskqueue.Queue, taskqueue.Attempt) {
	t.Helper()
	q := newQueue(t, c)
	_, err := q.Publish(t.Context(), "tasks", "p")
	testkit.Must(t, err)
	return q, consume(t, q, "one").Attempt
}

func reclaiming(consumer string) taskqueue.ReclaimArgs {
	return taskqueue.ReclaimArgs{
		Stream: "tasks", Group: "workers", Consumer: consumer, DeadStream: "dead", Visibility: visibility, Count: 10, MaxDeliveries: 5,
	}
}

// expire ages a pending entry past the visibility timeout, so that other consumers can reclaim it.
func expire(t *testing.T, c *redis.Client, a taskqueue.Attempt) {
	t.Helper()
	testkit.Must(t, c.Do(t.Context(), "XCLAIM", a.Stream, a.Group, a.Consumer, 0, a.ID, "IDLE", visibility.Milliseconds(), "JUSTID").Err())
}

func failure() taskqueue.Failure {
	return taskqueue.Failure{RetryStream: "tasks", DeadStream: "dead", Delayed: "delayed", MaxRetries: 3, Err: "no luck"}
}

// attemptCalls returns every Queue method that takes an Attempt.
func attemptCalls(q *taskqueue.Queue) map[string]func(t *testing.T, a taskqueue.Attempt) error {
	return map[string]func(t *testing.T, a taskqueue.Attempt) error{
		"finish":  func(t *testing.T, a taskqueue.Attempt) error { return q.Finish(t.Context(), a) },
		"extend":  func(t *testing.T, a taskqueue.Attempt) error { return q.Extend(t.Context(), a) },
		"release": func(t *testing.T, a taskqueue.Attempt) error { return q.Release(t.Context(), a) },
		"fail": func(t *testing.T, a taskqueue.Attempt) error {
			_, err := q.Fail(t.Context(), a, failure())
			return err
		},
	}
}

func TestQueue_ReturnsErrAttemptLostAfterStreamIsDeleted(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	q, a := deliverOne(t, c)
	testkit.Must(t, c.FlushAll(t.Context()).Err())
	for name, call := range attemptCalls(q) {
		if err := call(t, a); !errors.Is(err, taskqueue.ErrAttemptLost) {
			t.Errorf("%s: %v, want ErrAttemptLost", name, err)
		}
	}
	if got, err := q.Reclaim(t.Context(), reclaiming("one")); err != nil || len(got.Entries) > 0 {
		t.Errorf("Reclaim = %+v, %v; want nothing", got, err)
	}
}

func TestFail_RetriesTaskNowOrLaterOrDeadLettersItAsRequested(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		change func(*taskqueue.Failure)
		want   taskqueue.FailResult
		key    string
	}{
		"immediate retry":           {func(*taskqueue.Failure) {}, taskqueue.Retried, "tasks"},
		"retry in another stream":   {func(f *taskqueue.Failure) { f.RetryStream = "retry" }, taskqueue.Retried, "retry"},
		"delayed retry":             {func(f *taskqueue.Failure) { f.Delay = time.Hour }, taskqueue.Delayed, "delayed"},
		"no retries left":           {func(f *taskqueue.Failure) { f.MaxRetries = 0 }, taskqueue.DeadLettered, "dead"},
		"permanent failure":         {func(f *taskqueue.Failure) { f.Reason = "skip" }, taskqueue.DeadLettered, "dead"},
		"delay but no retries left": {func(f *taskqueue.Failure) { f.Delay, f.MaxRetries = time.Hour, 0 }, taskqueue.DeadLettered, "dead"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			c := newClient(t)
			q, a := deliverOne(t, c)
			f := failure()
			tc.change(&f)
			if fate, err := q.Fail(t.Context(), a, f); fate != tc.want || err != nil {
				t.Fatalf("Fail = %v, %v; want %v", fate, err, tc.want)
			}
			if keys := c.Keys(t.Context(), "*").Val(); len(keys) > 2 || c.Exists(t.Context(), tc.key).Val() != 1 {
				t.Errorf("keys are %q, want %s, and the stream", keys, tc.key)
			}
			if n := c.XPending(t.Context(), "tasks", "workers").Val().Count; n != 0 {
				t.Errorf("%d entries are pending, want 0", n)
			}
			switch tc.want {
			case taskqueue.Retried:
				got := c.XRange(t.Context(), tc.key, "-", "+").Val()
				if len(got) != 1 || got[0].Values["retry_count"] != "1" || got[0].Values["payload"] != "p" || got[0].Values["task"] != a.ID {
					t.Errorf("stream has %v, want the task with retry_count 1", got)
				}
			case taskqueue.DeadLettered:
				got := c.XRange(t.Context(), tc.key, "-", "+").Val()
				if len(got) != 1 || got[0].Values["error"] != "no luck" || got[0].Values["payload"] != "p" || got[0].Values["origin_id"] != a.ID {
					t.Errorf("dead letters are %v, want the task with its error", got)
				}
			case taskqueue.Delayed:
				due := time.UnixMilli(int64(c.ZRangeWithScores(t.Context(), "delayed", 0, -1).Val()[0].Score))
				if in := time.Until(due); in < 59*time.Minute || in > time.Hour {
					t.Errorf("the task is due in %v, want an hour", in)
				}
			}
		})
	}
}

func TestReclaim_AcknowledgesDeletedEntries(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	q, a := deliverOne(t, c)
	expire(t, c, a)
	testkit.Must(t, c.XDel(t.Context(), "tasks", a.ID).Err())
	got, err := q.Reclaim(t.Context(), reclaiming("two"))
	if err != nil || len(got.Deleted) != 1 || c.XPending(t.Context(), "tasks", "workers").Val().Count != 0 {
		t.Errorf("Reclaim = %+v, %v; want one that is deleted, and none pending", got, err)
	}
}

// Following the cursor of Reclaim reaches every pending entry, whether Count is large or small.
func TestReclaim_CursorCoversAllPendingEntries(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	q := newQueue(t, c)
	const tasks = 700
	for range tasks {
		_, err := q.Publish(t.Context(), "tasks", "p")
		testkit.Must(t, err)
	}
	entries, err := q.Consume(t.Context(), taskqueue.ConsumeArgs{Stream: "tasks", Group: "workers", Consumer: "one", Count: tasks})
	testkit.Must(t, err)
	for _, count := range []int64{1000, 70} {
		for _, e := range entries {
			expire(t, c, e.Attempt)
		}
		taken := make(map[string]bool)
		r := reclaiming("two")
		r.Count = count
		for again := true; again; again = r.Cursor != "" {
			got, err := q.Reclaim(t.Context(), r)
			testkit.Must(t, err)
			for _, e := range got.Entries {
				taken[e.ID] = true
			}
			r.Cursor = got.Cursor
		}
		if len(taken) != tasks {
			t.Errorf("%d at a time: %d entries taken, want %d", count, len(taken), tasks)
		}
	}
}

// A retry that goes to another stream must not be addressed to the consumer group of the source stream, because the retry
// stream has its own groups.
func TestFail_RetrySentToAnotherStreamIsRunByThatStreamsConsumerGroup(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	q := newQueue(t, c)
	for _, group := range []string{taskqueue.DefaultGroup, "audit"} {
		testkit.Must(t, c.XGroupCreateMkStream(t.Context(), "source", group, "0").Err())
	}
	testkit.Must(t, c.XAdd(t.Context(), &redis.XAddArgs{Stream: "source", Values: []string{"payload", `"p"`}}).Err())
	entries, err := q.Consume(t.Context(), taskqueue.ConsumeArgs{Stream: "source", Group: "audit", Consumer: "one", Count: 1})
	testkit.Must(t, err)
	retry := failure()
	retry.RetryStream = tasksKey
	_, err = q.Fail(t.Context(), entries[0].Attempt, retry)
	testkit.Must(t, err)

	var l journal
	start(t, c, l.payloads)
	testkit.Eventually(t, "the retry is done", func() bool { return idle(t, c) })
	if l.count("p") != 1 {
		t.Errorf("the retry ran %d times, want once", l.count("p"))
	}
}
