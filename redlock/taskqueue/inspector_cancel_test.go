package taskqueue_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

func cancelTask(t *testing.T, i *taskqueue.Inspector, id string, want taskqueue.CancelResult) {
	t.Helper()
	if got, err := i.Cancel(t.Context(), id); got != want || err != nil {
		t.Errorf("Cancel = %v, %v, want %v", got, err, want)
	}
}

// A task can be canceled in every state: delayed, waiting for its ordering key, waiting for a consumer, or running. A second
// Cancel finds nothing, no data is left behind, and the next task with the same ordering key runs.
func TestCancel_RemovesTaskInEveryState(t *testing.T) {
	simulate(t, func(t *testing.T, _ *simulation, c *redis.Client) {
		i, turns := inspector(t, c), taskqueue.OneAtATime("ada")
		began, ended := make(chan string, 6), make(chan error, 6)
		start(t, c, func(ctx context.Context, task taskqueue.Task[string]) error {
			began <- task.Payload
			select {
			case <-ctx.Done():
				ended <- context.Cause(ctx)
			case <-t.Context().Done():
			}
			return ctx.Err()
		}, taskqueue.WithConcurrency(2), taskqueue.WithPrefetch(0))
		running := publish(t, c, "running", turns)
		receive(t, began)
		plain := publish(t, c, "plain")
		receive(t, began)
		tasks := []string{
			publish(t, c, "delayed", taskqueue.Delay(time.Hour)),
			publish(t, c, "waits for its ordering key", turns),
			publish(t, c, "waits for a consumer"),
		}
		last := publish(t, c, "last", turns)
		for _, id := range tasks {
			cancelTask(t, i, id, taskqueue.Cancelled)
			cancelTask(t, i, id, taskqueue.NotFound)
		}
		for _, id := range []string{plain, running} {
			cancelTask(t, i, id, taskqueue.Interrupted)
			if cause := receive(t, ended); !errors.Is(cause, taskqueue.ErrCancelled) {
				t.Errorf("the context of a canceled task has the cause %v, want ErrCancelled", cause)
			}
			cancelTask(t, i, id, taskqueue.NotFound)
		}
		if next := receive(t, began); next != "last" {
			t.Errorf("%q runs after the cancelled task, want the last one of its key", next)
		}
		cancelTask(t, i, last, taskqueue.Interrupted)
		if cause := receive(t, ended); cause == nil {
			t.Error("the context of the last task has not ended")
		}
		testkit.Eventually(t, "the queue and its index are empty", func() bool { return idle(t, c) && c.Exists(t.Context(), turnsKey).Val() == 0 })
	})
}

// A consumer has prefetched a task, and the task is canceled before it starts. Its handler must never run. As soon as a
// worker is free, the consumer discards the canceled task, and the next task with the same ordering key runs.
func TestCancel_PrefetchedTaskNeverRuns(t *testing.T) {
	simulate(t, func(t *testing.T, _ *simulation, c *redis.Client) {
		turns := taskqueue.OneAtATime("ada")
		var l journal
		long, endLong := context.WithCancel(t.Context())
		defer endLong()
		begun := make(chan string, 3)
		start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
			if task.Payload != "" {
				begun <- task.Payload
			}
			if task.Payload == "long" {
				<-long.Done()
			}
			return nil
		}, taskqueue.WithConcurrency(1), taskqueue.WithVisibility(2*time.Second), taskqueue.WithHooks(l.hooks()))
		_, err := producer(t, c).PublishMany(t.Context(), make([]string, 100)) // after short tasks, the consumer starts to prefetch
		testkit.Must(t, err)
		testkit.Eventually(t, "the short tasks are done", func() bool { return idle(t, c) })
		publish(t, c, "long")
		receive(t, begun)
		ids, err := producer(t, c).PublishMany(t.Context(), []string{"cancelled", "next"}, turns)
		testkit.Must(t, err)
		id := ids[0]
		testkit.Eventually(t, "the consumer has prefetched the task", func() bool {
			return c.XPending(t.Context(), tasksKey, taskqueue.DefaultGroup).Val().Count == 2
		})
		cancelTask(t, inspector(t, c), id, taskqueue.Interrupted)
		testkit.Eventually(t, "the consumer has noticed the cancellation", func() bool { return l.count("lost "+id)+l.count("refused "+id) > 0 })
		endLong()
		if next := receive(t, begun); next != "next" {
			t.Errorf("%q runs next, want the task behind the canceled one; log %q", next, l.all())
		}
		testkit.Eventually(t, "the canceled task is reported as refused", func() bool { return l.count("refused "+id) == 1 })
	})
}

// A canceled task is not redelivered, even if its consumer has died.
func TestCancel_TaskOfDeadConsumerIsNotRedelivered(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	id := publish(t, c, "cancelled")
	takeAs(t, c, "dying")
	cancelTask(t, inspector(t, c), id, taskqueue.Interrupted)
	var l journal
	start(t, c, l.payloads, taskqueue.WithVisibility(taskqueue.MinVisibility))
	testkit.Eventually(t, "the task is no longer pending", func() bool { return stats(t, c).Groups[0].Pending == 0 })
	if ran := l.all(); len(ran) > 0 {
		t.Errorf("a consumer ran %q, want no task", ran)
	}
}

// A task is canceled while its handler runs. Until the handler returns, the task keeps its ordering key and its WithLimit
// permit, so the next task cannot start. Inspector.Running still lists the canceled task during that time.
func TestProveCancel_RunningTaskKeepsOrderingKeyAndLimitSlotUntilHandlerReturns(t *testing.T) {
	t.Parallel()
	const timeout = 2 * time.Second
	for name, tc := range map[string]struct {
		key   taskqueue.PublishOption
		limit int
	}{"key": {key: taskqueue.OneAtATime("ada")}, "permit": {limit: 1}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newClient(t)
			i, q := inspector(t, c), newQueue(t, c)
			first := publish(t, c, "first", tc.key)
			began, resume := make(chan string, 2), make(chan bool)
			start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
				began <- task.Payload
				<-resume
				return nil
			}, taskqueue.WithLimit(tc.limit), taskqueue.WithVisibility(timeout), taskqueue.WithName("busy"), taskqueue.WithReclaim(timeout/4))
			defer close(resume)
			receive(t, began)
			publish(t, c, "second", tc.key)
			cancelTask(t, i, first, taskqueue.Interrupted)
			time.Sleep(timeout)
			testkit.Eventually(t, "the visibility timeout was extended", func() bool {
				running, err := i.Running(t.Context(), taskqueue.DefaultGroup, 10)
				if err != nil || len(running) != 1 || running[0].ID != first || !running[0].Cancelled || running[0].Consumer != "busy" {
					t.Fatalf("Running = %+v, %v; want the canceled task", running, err)
				}
				return running[0].Idle < timeout/3
			})
			r, err := q.Reclaim(t.Context(), taskqueue.ReclaimArgs{
				Stream: tasksKey, Group: taskqueue.DefaultGroup, Consumer: "other", DeadStream: deadKey, Visibility: timeout, Count: 9, MaxDeliveries: 9,
			})
			if err != nil || len(r.Deleted) > 0 || len(began) > 0 || stats(t, c).Groups[0].Consumers != 1 {
				t.Errorf("Reclaim = %+v, %v, and the stats are %+v; want one consumer that keeps the task", r, err, stats(t, c))
			}
			resume <- true
			receive(t, began)
			if consumers := c.XInfoConsumers(t.Context(), tasksKey, taskqueue.DefaultGroup).Val(); len(consumers) != 1 {
				t.Errorf("the server still has the consumers %+v", consumers)
			}
		})
	}
}

// commandsOf returns how many commands the server runs during do, including those of scripts.
func commandsOf(t *testing.T, c *redis.Client, do func()) int {
	t.Helper()
	testkit.Must(t, c.ConfigResetStat(t.Context()).Err())
	do()
	total, err := strconv.Atoi(c.InfoMap(t.Context(), "stats").Item("Stats", "total_commands_processed"))
	testkit.Must(t, err)
	return total
}

// If a task is still where Publish stored it, Cancel finds the task with a few commands, without scanning the queue.
func TestCancel_DoesNotScanQueue(t *testing.T) {
	t.Parallel()
	for _, groups := range [][]string{nil, {"bills"}, {"bills", "audit"}} {
		c, key := newClient(t), taskqueue.OneAtATime("ada")
		createGroups(t, c, groups...)
		var ids []string
		for range 2 {
			for _, option := range []taskqueue.PublishOption{nil, key} {
				_, err := producer(t, c).PublishMany(t.Context(), make([]string, taskqueue.MaxCount), option)
				testkit.Must(t, err)
			}
			ids = append(ids, publish(t, c, "plain"), publish(t, c, "waits", key), publish(t, c, "delayed", taskqueue.Delay(time.Hour)))
		}
		for _, id := range ids {
			if n := commandsOf(t, c, func() { cancelTask(t, inspector(t, c), id, taskqueue.Cancelled) }); n > 20 {
				t.Errorf("with the groups %q, canceling %s takes %d commands, want at most 20", groups, id, n)
			}
		}
	}
}

// Cancel searches a large queue in several script calls. Before each call, the test moves the task from the stream to the
// set of delayed tasks, or back. Cancel must still find the task.
func TestCancel_FindsTaskThatMovesDuringSearch(t *testing.T) {
	t.Parallel()
	for phase := range 4 {
		c := newClient(t)
		steps := taskqueue.Steps{Client: c, Queue: queue}
		id := publish(t, c, "task")
		attempt := takeAs(t, c, "one")
		for range 3 * (phase / 2) { // the search of the stream takes several steps
			_, err := producer(t, c).PublishMany(t.Context(), make([]string, taskqueue.MaxCount))
			testkit.Must(t, err)
		}
		testkit.Must(t, c.XGroupSetID(t.Context(), tasksKey, taskqueue.DefaultGroup, "$").Err())
		delayMany(t, c, 2500, 4e12) // these sort before the task, so searching the delayed tasks takes several steps too
		moves := 0
		move := func() {
			if moves++; moves%2 == 1 {
				testkit.Must(t, steps.Later(t.Context(), 100*365*24*time.Hour, attempt))
				return
			}
			testkit.Must(t, c.ZAdd(t.Context(), delayedKey, redis.Z{Score: 1, Member: c.ZRange(t.Context(), delayedKey, -1, -1).Val()[0]}).Err())
			testkit.Must(t, steps.Promote(t.Context()))
			attempt = takeAs(t, c, "one")
		}
		cancelTask(t, inspector(t, c), "none", taskqueue.NotFound) // loads the script into the server's cache
		for range phase % 2 {
			move()
		}
		moving := client(t, c.Options())
		moving.AddHook(commandHook(func(ctx context.Context, cmd redis.Cmder, send redis.ProcessHook) error {
			if slices.Contains(cmd.Args(), any(id)) {
				move()
			}
			return send(ctx, cmd)
		}))
		if got, err := inspector(t, moving).Cancel(t.Context(), id); got == taskqueue.NotFound || err != nil {
			t.Errorf("phase %d: Cancel() = %v, %v after %d moves; want the task to be found", phase, got, err, moves)
		}
	}
}

// Cancel finds a delayed task at any position among thousands, many of which have the same due time.
func TestCancel_FindsTaskAmongThousandsOfDelayedTasks(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	for n := range 3 {
		delayMany(t, c, 2500*(3-n), float64(4e12-n)) // the lowest numbers get the earliest time
	}
	for _, id := range []string{"d-0", "d-2499", "d-2500", "d-7499"} {
		cancelTask(t, inspector(t, c), id, taskqueue.Cancelled)
	}
	cancelTask(t, inspector(t, c), "d-0", taskqueue.NotFound)
}

// Thousands of tasks have the same due time, so that the search stops between two of them. Before each step, the test removes or adds tasks
// that the search has passed, which changes the ranks of all others.
func TestCancel_FindsTaskWhileTasksWithSameDueTimeComeAndGo(t *testing.T) {
	t.Parallel()
	const tasks, due = 5000, 4e12
	for name, change := range map[string]func(c *redis.Client, step int) error{
		"most of the first step's tasks are removed": func(c *redis.Client, _ int) error {
			return c.ZRemRangeByRank(t.Context(), delayedKey, 0, 1500).Err()
		},
		"the next task is removed too": func(c *redis.Client, _ int) error {
			return c.ZRemRangeByRank(t.Context(), delayedKey, 0, 2500).Err()
		},
		"earlier tasks are added": func(c *redis.Client, step int) error {
			return c.ZAdd(t.Context(), delayedKey, redis.Z{Score: 1, Member: step}).Err()
		},
	} {
		for _, common := range []string{"", strings.Repeat("x", 100)} { // older versions store the payload first
			c := newClient(t)
			members := make([]redis.Z, tasks)
			for i := range members {
				members[i] = redis.Z{Score: due, Member: packed("payload", common, "task", fmt.Sprintf("d-%04d", i))}
			}
			testkit.Must(t, c.ZAdd(t.Context(), delayedKey, members...).Err())
			cancelTask(t, inspector(t, c), "none", taskqueue.NotFound) // loads the script into the server's cache
			changing, step := client(t, c.Options()), 0
			changing.AddHook(commandHook(func(ctx context.Context, cmd redis.Cmder, send redis.ProcessHook) error {
				err := send(ctx, cmd)
				if cmd.Name() == "evalsha" {
					step++
					err = errors.Join(err, change(c, step))
				}
				return err
			}))
			if got, err := inspector(t, changing).Cancel(t.Context(), "d-3000"); got != taskqueue.Cancelled || err != nil || step != 2 {
				t.Errorf("%s: Cancel() = %v, %v after %d steps; want Cancelled after 2", name, got, err, step)
			}
		}
	}
}
