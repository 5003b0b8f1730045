package taskqueue_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// wantHolder checks which task has the uniqueness key "k", by publishing another one. holder is "" if the key should be free.
func wantHolder(t *testing.T, c redis.UniversalClient, holder string) {
	t.Helper()
	r, err := producer(t, c).Publish(t.Context(), "again", taskqueue.Unique("k"))
	if err != nil || r.Already != (holder != "") || r.Already && r.ID != holder {
		t.Errorf("Publish = %+v, %v; want the key to belong to %q", r, err, holder)
	}
}

// A task keeps its uniqueness key while it runs and is retried. The key is freed when the task is done or dead-lettered.
func TestUnique_HoldsKeyUntilTaskEnds(t *testing.T) {
	t.Parallel()
	for name, last := range map[string]error{"done": nil, "dead": taskqueue.Skip(errors.New("no"))} {
		t.Run(name, func(t *testing.T) {
			c := newClient(t)
			id := publish(t, c, "task", taskqueue.Unique("k"))
			wantHolder(t, c, id)
			began, results := make(chan bool), make(chan error)
			stop := start(t, c, func(context.Context, taskqueue.Task[string]) error {
				began <- true
				return <-results
			}, taskqueue.WithHooks(taskqueue.Hooks{Failed: func(taskqueue.FailedEvent) {}}))
			for _, result := range []error{errors.New("not yet"), taskqueue.Later(0), last} {
				<-began
				wantHolder(t, c, id)
				results <- result
			}
			stop()
			if left := c.ZRange(t.Context(), turnsKey, 0, -1).Val(); len(left) > 0 {
				t.Errorf("the index still has %q", left)
			}
			wantHolder(t, c, "")
		})
	}
}

// Workers of earlier versions retry or finish a task without updating the index. The uniqueness key must stay held after
// such a retry, and be free after such a finish.
func TestUnique_KeyIsHeldAfterRetryAndFreeAfterFinishByOlderVersion(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		// add stores the task again before its entry is acknowledged.
		add  func(ctx context.Context, c *redis.Client, fields []string) error
		free bool
	}{
		"finished": {func(context.Context, *redis.Client, []string) error { return nil }, true},
		"retried at once": {add: func(ctx context.Context, c *redis.Client, fields []string) error {
			return c.XAdd(ctx, &redis.XAddArgs{Stream: tasksKey, Values: fields}).Err()
		}},
		"retried later": {add: func(ctx context.Context, c *redis.Client, fields []string) error {
			return c.ZAdd(ctx, delayedKey, redis.Z{Score: 4e12, Member: packed(fields...)}).Err()
		}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			c := newClient(t)
			id := publish(t, c, "task", taskqueue.Unique("k"))
			a := takeAs(t, c, "other")
			delayMany(t, c, 5000, 3e12) // the search takes several steps
			testkit.Must(t, tc.add(t.Context(), c, []string{"payload", `"task"`, "unique_key", "k", "task", id, "group", a.Group}))
			testkit.Must(t, c.XAck(t.Context(), tasksKey, a.Group, a.ID).Err())
			if tc.free {
				id = ""
			}
			wantHolder(t, c, id)
			if holds := c.ZRange(t.Context(), turnsKey, 0, -1).Val(); len(holds) != 1 {
				t.Errorf("the index has %q, want one hold", holds)
			}
		})
	}
}

// Two consumer groups get the same unique task. In the group "audit", a worker of an earlier version schedules a retry
// without updating the index. The other group then finishes the task. The uniqueness key must stay held, because the retry
// in "audit" has not run yet.
func TestUnique_HoldsKeyUntilEveryGroupFinishes(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	createGroups(t, c, taskqueue.DefaultGroup, "audit")
	id := publish(t, c, "task", taskqueue.Unique("k"))
	testkit.Must(t, c.XReadGroup(t.Context(), &redis.XReadGroupArgs{Group: "audit", Consumer: "old", Streams: []string{tasksKey, ">"}, NoAck: true}).Err())
	testkit.Must(t, c.ZAdd(t.Context(), delayedKey, redis.Z{Score: 4e12, Member: packed("unique_key", "k", "task", id, "group", "audit")}).Err())
	testkit.Must(t, newQueue(t, c).Finish(t.Context(), takeAs(t, c, "new")))
	wantHolder(t, c, id)
}

func TestUnique_ConcurrentPublishesAddOneTask(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	var publishers sync.WaitGroup
	for range 20 {
		publishers.Go(func() {
			if _, err := producer(t, c).Publish(t.Context(), "task", taskqueue.Unique("k")); err != nil {
				t.Error(err)
			}
		})
	}
	publishers.Wait()
	if s := stats(t, c); s.Entries != 1 {
		t.Errorf("the stats are %+v, want one task", s)
	}
}

// A task has both a uniqueness key and a deduplication key, and Publish skips it because the uniqueness key is held. Publish
// must not record the deduplication key, so that the same task can be published once the uniqueness key is free.
func TestUnique_TaskSkippedAsDuplicateLeavesItsDedupeKeyFree(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	both := []taskqueue.PublishOption{taskqueue.Unique("k"), taskqueue.Dedupe("k", time.Hour)}
	first := publish(t, c, "first", taskqueue.Unique("k"), taskqueue.Delay(time.Hour))
	if id := publish(t, c, "second", both...); id != first {
		t.Errorf("task %s was added beside %s", id, first)
	}
	cancelTask(t, inspector(t, c), first, taskqueue.Cancelled)
	wantHolder(t, c, publish(t, c, "second", both...))
}

func TestUnique_RejectsEmptyKeyAndPublishMany(t *testing.T) {
	t.Parallel()
	p := producer(t, newClient(t))
	_, empty := p.Publish(t.Context(), "task", taskqueue.Unique(""))
	_, many := p.PublishMany(t.Context(), []string{"a", "b"}, taskqueue.Unique("k"))
	_, emptyUntilStarted := p.Publish(t.Context(), "task", taskqueue.UniqueUntilStarted(""))
	_, manyUntilStarted := p.PublishMany(t.Context(), []string{"a", "b"}, taskqueue.UniqueUntilStarted("k"))
	for _, err := range []error{empty, many, emptyUntilStarted, manyUntilStarted} {
		if _, ok := errors.AsType[*taskqueue.ConfigError](err); !ok {
			t.Errorf("error %v, want a ConfigError", err)
		}
	}
}

// Delayed tasks that are due at the same time have the same score in the sorted set. Publish and Cancel must find one of
// them without reading all the others.
func TestDelayedTaskLookup_DoesNotReadAllTasksWithSameDueTime(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	id := publish(t, c, "reminder", taskqueue.Unique("ada"), taskqueue.Delay(time.Hour))
	due := c.ZRangeWithScores(t.Context(), delayedKey, 0, 0).Val()[0].Score
	for i := range int64(250) { // others that were published before and after it
		for _, published := range []int64{1e15 + i, 9e15 + i} {
			testkit.Must(t, c.ZAdd(t.Context(), delayedKey, redis.Z{Score: due, Member: fmt.Sprintf(`12:published_us16:%d7:payload3:"p"`, published)}).Err())
		}
	}
	commands := commandsOf(t, c, func() {
		if again, err := producer(t, c).Publish(t.Context(), "again", taskqueue.Unique("ada")); err != nil || !again.Already || again.ID != id {
			t.Fatalf("Publish() of a duplicate = %+v, %v; want Already and the first task's ID", again, err)
		}
		cancelTask(t, inspector(t, c), id, taskqueue.Cancelled)
	})
	if commands > 100 {
		t.Errorf("Publish and Cancel took %d commands, want at most 100", commands)
	}
}

// A script finds a task among many with the same due time by its time of publication. If that time is not the one in the task's ID, the
// script cannot tell whether the task exists. Its uniqueness key must stay taken, and must be free once the task is gone.
func TestUnique_HoldsKeyOfTaskThatCannotBeFoundByTime(t *testing.T) {
	t.Parallel()
	for name, option := range map[string]func(string) taskqueue.PublishOption{"Unique": taskqueue.Unique, "UniqueUntilStarted": taskqueue.UniqueUntilStarted} {
		c, ctx := newClient(t), t.Context()
		id := publish(t, c, "reminder", option("ada"), taskqueue.Delay(time.Hour))
		task := c.ZPopMin(ctx, delayedKey).Val()[0]
		task.Member = strings.Replace(task.Member.(string), "16:1", "16:9", 1)
		testkit.Must(t, c.ZAdd(ctx, delayedKey, task).Err())
		delayTogether(t, c, 3000, task.Score, "other")
		for range 2 {
			if again, err := producer(t, c).Publish(ctx, "again", taskqueue.Unique("ada")); err != nil || !again.Already || again.ID != id {
				t.Errorf("%s: Publish() of a duplicate = %+v, %v; want Already and the first task's ID", name, again, err)
			}
		}
		testkit.Must(t, c.ZRem(ctx, delayedKey, task.Member).Err())
		if again, err := producer(t, c).Publish(ctx, "again", option("ada")); err != nil || again.Already {
			t.Errorf("%s: Publish() after the task is gone = %+v, %v; want a new task", name, again, err)
		}
	}
}
