package taskqueue_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

var untilStarted = taskqueue.UniqueUntilStarted("k")

// wantAdded publishes a task with the option UniqueUntilStarted("k"), checks that it is added, and returns its ID.
func wantAdded(t *testing.T, c *redis.Client, opts ...taskqueue.PublishOption) string {
	t.Helper()
	r, err := producer(t, c).Publish(t.Context(), "edit", append(opts, untilStarted)...)
	if err != nil || r.Already {
		t.Fatalf("Publish = %+v, %v; want a new task", r, err)
	}
	return r.ID
}

// wantSkipped publishes a task with the option UniqueUntilStarted("k"), and checks that it is skipped because of holder.
func wantSkipped(t *testing.T, c *redis.Client, holder string) {
	t.Helper()
	if r, err := producer(t, c).Publish(t.Context(), "edit", untilStarted); err != nil || !r.Already || r.ID != holder {
		t.Fatalf("Publish = %+v, %v; want the key to belong to %s", r, err, holder)
	}
}

func TestUniqueUntilStarted_PublishesDuringRunCauseOneMoreRun(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	first := wantAdded(t, c)
	wantSkipped(t, c, first)
	began, resume := make(chan string, 3), make(chan bool)
	stop := start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
		began <- task.ID
		select {
		case <-resume:
		case <-t.Context().Done():
		}
		return nil
	}, taskqueue.WithConcurrency(1), taskqueue.WithPrefetch(0))
	receive(t, began)
	second := wantAdded(t, c)
	wantSkipped(t, c, second)
	resume <- true
	if id := receive(t, began); id != second {
		t.Errorf("the second run is of task %s, want %s", id, second)
	}
	resume <- true
	stop()
	if left := c.ZRange(t.Context(), turnsKey, 0, -1).Val(); len(left) > 0 || !idle(t, c) {
		t.Errorf("after two runs, the index has %q and the stats are %+v; want an empty queue", left, stats(t, c))
	}
}

func TestUniqueUntilStarted_RetryNeitherTakesNorFreesKey(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	q := newQueue(t, c)
	retry := taskqueue.Failure{RetryStream: tasksKey, DeadStream: deadKey, Delayed: delayedKey, MaxRetries: 5}
	wantAdded(t, c)
	_, err := q.Fail(t.Context(), takeAs(t, c, "one"), retry)
	testkit.Must(t, err)
	if holds := c.ZRange(t.Context(), turnsKey, 0, -1).Val(); len(holds) > 0 {
		t.Errorf("the retry has reserved the key: %q", holds)
	}
	second := wantAdded(t, c, taskqueue.Delay(time.Hour))
	_, err = q.Fail(t.Context(), takeAs(t, c, "one"), retry)
	testkit.Must(t, err)
	wantSkipped(t, c, second)
	testkit.Must(t, q.Finish(t.Context(), takeAs(t, c, "one")))
	wantSkipped(t, c, second)
}

func TestUniqueUntilStarted_RequeueDoesNotTakeKey(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	wantAdded(t, c)
	_, err := newQueue(t, c).Fail(t.Context(), takeAs(t, c, "one"), taskqueue.Failure{RetryStream: tasksKey, DeadStream: deadKey, Delayed: delayedKey})
	testkit.Must(t, err)
	if n, err := inspector(t, c).RequeueAll(t.Context(), ""); n != 1 || err != nil {
		t.Fatalf("RequeueAll = %d, %v; want 1", n, err)
	}
	wantAdded(t, c)
}

// With UniqueUntilStarted, the uniqueness key is freed as soon as any one group starts the task. Here the group "audit" lags
// behind the default group. It must still get every task, one at a time. The tasks that are still waiting for "audit" must
// not cause Publish to skip a new task as a duplicate.
func TestUniqueUntilStarted_FirstGroupToStartFreesKey(t *testing.T) {
	t.Parallel()
	const tasks = 5
	c := newClient(t)
	createGroups(t, c, taskqueue.DefaultGroup, "audit")
	var ids []string
	for range tasks {
		ids = append(ids, wantAdded(t, c, taskqueue.OneAtATime("k")))
		wantSkipped(t, c, ids[len(ids)-1])
		finishNext(t, c, taskqueue.DefaultGroup, ids[len(ids)-1])
	}
	if holds := c.ZLexCount(t.Context(), turnsKey, "[0:0:#", "(0:0:$").Val(); holds > 0 {
		t.Errorf("tasks that have started leave %d holds in the index", holds)
	}
	for _, id := range ids {
		finishNext(t, c, "audit", id)
		cancelTask(t, inspector(t, c), wantAdded(t, c, taskqueue.Delay(time.Hour)), taskqueue.Cancelled)
	}
}

func TestUniqueUntilStarted_TaskThatWaitsInEveryGroupKeepsKey(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	createGroups(t, c, taskqueue.DefaultGroup, "audit")
	publish(t, c, "predecessor", taskqueue.OneAtATime("k"))
	wantSkipped(t, c, wantAdded(t, c, taskqueue.OneAtATime("k")))
}

// Publishing a task with an ordering key stores one copy of the task for each existing consumer group. A group that is
// created while the task waits has no copy, and will not run the task. Publish must therefore not skip the next task with
// the same uniqueness key as a duplicate, or the new group would miss the update.
func TestUniqueUntilStarted_AddsTaskAgainForNewGroup(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	createGroups(t, c, taskqueue.DefaultGroup)
	wantAdded(t, c, taskqueue.OneAtATime("k"))
	createGroups(t, c, "audit")
	wantSkipped(t, c, wantAdded(t, c, taskqueue.OneAtATime("k")))
}

// Workers of earlier versions move a task, for example to retry it, without updating the index that records where the task
// is. Publish must find the task in its new place. The moved task still holds its uniqueness key only if it has never
// started.
func TestUniqueUntilStarted_TaskMovedByOlderVersionHoldsKeyOnlyIfNotStarted(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		fields []string
		held   bool
	}{
		"became due":                             {[]string{"unique_until", "started"}, true},
		"was retried":                            {[]string{"unique_until", "started", "earlier_deliveries", "0"}, false},
		"has the option Unique, and was retried": {[]string{"earlier_deliveries", "0"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := newClient(t)
			id := wantAdded(t, c, taskqueue.Delay(time.Hour))
			fields := append([]string{"payload", `"edit"`, "unique_key", "k", "task", id}, tc.fields...)
			testkit.Must(t, errors.Join(c.Del(t.Context(), delayedKey).Err(), c.XAdd(t.Context(), &redis.XAddArgs{Stream: tasksKey, Values: fields}).Err()))
			if tc.held {
				wantSkipped(t, c, id)
			} else {
				wantAdded(t, c)
			}
		})
	}
}

// Two goroutines edit a database row at random times and publish a task after each edit, as examples/reindex does. Two
// consumer groups each copy the row to their own search index. Each group has two consumers, whose handlers sometimes fail.
// Whenever the queue is empty, both search indexes must have the row's latest version.
func TestProveUniqueUntilStarted_ReindexingMissesNoEdit(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	groups := []string{"search", "reports"}
	createGroups(t, c, groups...)
	var row, runs, skipped atomic.Int64
	indexes := make([]atomic.Int64, len(groups))
	for i, group := range groups {
		reindex := func(context.Context, taskqueue.Task[string]) error {
			version := row.Load()
			time.Sleep(rand.N(2 * time.Millisecond))
			if runs.Add(1)%10 == 0 {
				return errors.New("the index is unavailable")
			}
			indexes[i].Store(version)
			return nil
		}
		for range 2 {
			start(t, c, reindex, taskqueue.WithGroup(group), taskqueue.WithBackoff(0, 0), taskqueue.WithHooks(taskqueue.Hooks{Failed: func(taskqueue.FailedEvent) {}}))
		}
	}
	p, rounds, current := producer(t, c), scaled(30, 1000), 0
	edit := func() {
		for range 1 + rand.N(4) {
			time.Sleep(rand.N(2 * time.Millisecond))
			row.Add(1)
			r, err := p.Publish(t.Context(), "ada", taskqueue.UniqueUntilStarted("ada"), taskqueue.OneAtATime("ada"))
			if err != nil {
				t.Error(err)
			} else if r.Already {
				skipped.Add(1)
			}
		}
	}
	for round := range rounds {
		var editors sync.WaitGroup
		editors.Go(edit)
		editors.Go(edit)
		editors.Wait()
		testkit.Eventually(t, fmt.Sprint("the queue is empty after round ", round), func() bool {
			left, err := c.Exists(t.Context(), turnsKey).Result()
			return err == nil && left == 0
		})
		if indexes[0].Load() == row.Load() && indexes[1].Load() == row.Load() {
			current++
		}
	}
	t.Logf("both indexes were current in %d of %d rounds; %d edits, %d of them skipped; %d runs", current, rounds, row.Load(), skipped.Load(), runs.Load())
	if current != rounds {
		t.Errorf("an index was stale in %d of %d rounds", rounds-current, rounds)
	}
}
