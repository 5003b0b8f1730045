package taskqueue_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// A task that comes too early is no failure, however often that happens, and neither was the death of an earlier consumer.
func TestLaterIsNoRetry(t *testing.T) {
	t.Parallel()
	const times = 3 // more than there may be deliveries
	c := newClient(t)
	var l, events journal
	id := publish(t, c, "p", taskqueue.MaxRetries(0))
	takeAs(t, c, "dead")
	start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
		l.add("retries %d, deliveries %d", task.Retries, task.Deliveries)
		if len(l.all()) <= times {
			return fmt.Errorf("the customer is busy: %w", taskqueue.Later(time.Duration(len(l.all())%2)*time.Millisecond))
		}
		return nil
	}, taskqueue.WithVisibility(time.Second), taskqueue.WithReclaim(taskqueue.MinReclaim), taskqueue.WithMaxDeliveries(2),
		taskqueue.WithHooks(events.hooks()))
	await(t, "the task", func() bool { return idle(t, c) })
	if events.count("reclaimed "+id) != 1 || l.count("retries 0, deliveries 2") != 1 || l.count("retries 0, deliveries 1") != times || stats(t, c).Dead != 0 {
		t.Errorf("log %q, events %q, and %d dead letters", l.all(), events.all(), stats(t, c).Dead)
	}
}

// Without a Maintainer, consumers delete what all groups have finished, and consumers that have died long ago. So a group
// that is added later runs no old tasks.
func TestConsumersCleanUp(t *testing.T) {
	const tasks = 250
	c := newClient(t)
	ctx := t.Context()
	i := inspector(t, c)
	for _, group := range []string{taskqueue.DefaultGroup, "audit"} {
		if created, err := i.CreateGroup(ctx, group, taskqueue.AllTasks); !created || err != nil {
			t.Fatalf("CreateGroup = %v, %v", created, err)
		}
	}
	for range tasks {
		publish(t, c, "p")
	}
	var runs atomic.Int64
	count := func(context.Context, taskqueue.Task[string]) error {
		runs.Add(1)
		return nil
	}
	for _, group := range []string{taskqueue.DefaultGroup, "audit"} {
		start(t, c, count, taskqueue.WithGroup(group), taskqueue.WithReclaim(100*time.Millisecond))
	}
	await(t, "both groups", func() bool {
		groups, err := c.XInfoGroups(ctx, tasksKey).Result()
		must(t, err)
		return runs.Load() == 2*tasks && groups[0].Pending+groups[1].Pending == 0
	})
	start(t, c, doNothing) // one that starts cleans up at first, so the test need not wait for a minute
	await(t, "them to be deleted", func() bool { return c.XLen(ctx, tasksKey).Val() == 0 })
}

// A group that is created before its first consumer misses nothing.
func TestAGroupThatIsCreatedEarly(t *testing.T) {
	for begin, want := range map[taskqueue.GroupStart]int{taskqueue.AllTasks: 2, taskqueue.NewTasks: 1} {
		t.Run(string(begin), func(t *testing.T) {
			c := newClient(t)
			i := inspector(t, c)
			publish(t, c, "early")
			if created, err := i.CreateGroup(t.Context(), "audit", begin); !created || err != nil {
				t.Fatalf("CreateGroup = %v, %v", created, err)
			}
			if created, err := i.CreateGroup(t.Context(), "audit", taskqueue.AllTasks); created || err != nil {
				t.Errorf("again: CreateGroup = %v, %v", created, err)
			}
			publish(t, c, "late")
			stop := start(t, c, doNothing)
			awaitBlocked(t, c, 1)
			stop()
			var l journal
			start(t, c, l.payloads, taskqueue.WithGroup("audit"), taskqueue.WithConcurrency(1)) // so the last one ends last
			await(t, "the last task", func() bool { return l.count("late") == 1 })
			if len(l.all()) != want {
				t.Errorf("log %q, want %d tasks", l.all(), want)
			}
		})
	}
	if _, err := inspector(t, newClient(t)).CreateGroup(t.Context(), "audit", "17"); err == nil {
		t.Error("an unknown start is accepted")
	}
}
