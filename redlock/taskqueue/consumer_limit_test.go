package taskqueue_test

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// Four consumers together never hold more tasks than WithLimit allows, and at some point they run exactly that many.
func TestWithLimit_CapsTasksAcrossConsumers(t *testing.T) {
	t.Parallel()
	const limit, tasks = 3, 120
	c := newClient(t)
	var running, most, done atomic.Int64
	handle := func(context.Context, taskqueue.Task[string]) error {
		for now := running.Add(1); ; {
			if seen := most.Load(); now <= seen || most.CompareAndSwap(seen, now) {
				break
			}
		}
		time.Sleep(3 * time.Millisecond)
		running.Add(-1)
		done.Add(1)
		return nil
	}
	for range 4 {
		start(t, c, handle, taskqueue.WithLimit(limit), taskqueue.WithConcurrency(2))
	}
	awaitBlocked(t, c, limit)
	_, err := producer(t, c).PublishMany(t.Context(), make([]string, tasks))
	testkit.Must(t, err)
	testkit.Eventually(t, "all tasks are done", func() bool {
		if groups := stats(t, c).Groups; groups[0].Pending > limit {
			t.Fatalf("consumers have %d tasks, and %d are permitted", groups[0].Pending, limit)
		}
		return done.Load() == tasks
	})
	if most.Load() != limit {
		t.Errorf("%d tasks ran at once, want %d", most.Load(), limit)
	}
}

// WithLimit gives a consumer group a fixed number of permits. A consumer reserves a permit before it blocks to wait for a
// task. With a limit of 1, a second consumer therefore must not get a reservation, although no task is running.
func TestWithLimit_ConsumerWaitingForTaskCountsTowardsLimit(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	var l journal
	start(t, c, l.payloads, taskqueue.WithLimit(1))
	awaitBlocked(t, c, 1)

	var reservations atomic.Value // the key of the group's reservations, once the second consumer has asked for a permit
	second := client(t, &redis.Options{Addr: c.Options().Addr})
	second.AddHook(commandHook(func(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
		err := next(ctx, cmd)
		if args := cmd.Args(); err == nil && len(args) > 4 && strings.Contains(fmt.Sprint(args[4]), "permits:") {
			reservations.Store(args[4])
		}
		return err
	}))
	start(t, second, l.payloads, taskqueue.WithLimit(1))
	testkit.Eventually(t, "the second consumer has asked for a permit", func() bool { return reservations.Load() != nil })
	if reserved, err := c.ZCard(t.Context(), reservations.Load().(string)).Result(); reserved > 1 || err != nil {
		t.Errorf("%d permits are reserved (error %v), want at most 1", reserved, err)
	}
}

// WithLimit gives a consumer group a fixed number of permits. A running task uses exactly one permit: the reservation that
// its consumer made while waiting for the task must not count as a second one. A consumer also takes no permit for a task
// that none of its workers is free to start.
func TestWithLimit_UsesOnePermitPerRunningTask(t *testing.T) {
	simulate(t, func(t *testing.T, _ *simulation, c *redis.Client) {
		long, begun := make(chan bool), make(chan bool, 1)
		defer close(long)
		begin := func() {
			start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
				begun <- true
				if task.Payload == "long" {
					<-long
				}
				return nil
			}, taskqueue.WithLimit(2), taskqueue.WithConcurrency(1), taskqueue.WithReclaim(taskqueue.DefaultReclaim),
				taskqueue.WithHooks(taskqueue.Hooks{Released: func(taskqueue.ReleasedEvent) { t.Error("a task was prefetched behind the long one, and then released") }}))
		}
		run := func(task string) {
			time.Sleep(100 * time.Millisecond) // the consumer begins to wait for a task
			publish(t, c, task)
			receive(t, begun)
		}
		begin()
		run("short") // the consumer learns that tasks are short, so it would prefetch without the limit
		run("long")
		began := time.Now()
		begin()
		for range 3 {
			run("short")
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("three short tasks took %v while a long one ran, want them not to wait for a permit", took)
		}
	})
}

// docs/reference/queue.md shows a handler that waits for a rate limiter (bookBills). That handler must stay within its rate.
// No task may run twice or be added to the stream a second time.
func TestProveRateLimitExample_StaysWithinRateWithoutRepublishingTasks(t *testing.T) {
	t.Parallel()
	tasks := scaled(210, 2000)
	c := newClient(t)
	p, err := taskqueue.NewProducer[Bill](c, "bills")
	testkit.Must(t, err)
	for range tasks {
		_, err := p.Publish(t.Context(), Bill{})
		testkit.Must(t, err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var booked atomic.Int64
	began := time.Now()
	commands := commandsOf(t, c, func() {
		_ = bookBills(ctx, c, func(Bill) error {
			if booked.Add(1) == int64(tasks) {
				stop()
			}
			return nil
		})
	})
	took := time.Since(began)
	t.Logf("%d tasks took %v and %d commands", tasks, took, commands)
	if least := time.Duration((tasks-1)/100) * time.Second; took < least*99/100 {
		t.Errorf("%d tasks took %v, want at least %v", tasks, took, least)
	}
	if again := regexp.MustCompile(`cmdstat_xadd:.*`).FindString(c.Info(t.Context(), "commandstats").Val()); again != "" {
		t.Errorf("tasks were added again: %s", again)
	}
}
