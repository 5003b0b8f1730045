package taskqueue_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// addSuspects adds n suspects: tasks that two consumers were holding when they died, and that a third one has released.
func addSuspects(t *testing.T, c *redis.Client, n int) {
	t.Helper()
	for i := range n {
		testkit.Must(t, c.XAdd(t.Context(), &redis.XAddArgs{Stream: tasksKey, Values: []any{
			"payload", fmt.Sprintf(`"suspect %d"`, i), "timestamp", 1, "retry_count", 0, "earlier_deliveries", 2,
		}}).Err())
	}
}

// A suspect is a task that may have crashed two consumers. In a rolling restart, consumers release their suspects, which
// adds them to the stream as new entries. The next consumer must still recognize these entries as suspects and run them one
// at a time.
func TestConsumer_RunsReleasedTasksSuspectedOfCrashesOneAtATime(t *testing.T) {
	simulate(t, func(t *testing.T, _ *simulation, c *redis.Client) {
		const n = 6
		addSuspects(t, c, n)
		var now, most atomic.Int64
		var l journal
		start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
			most.Store(max(most.Load(), now.Add(1)))
			<-time.After(20 * time.Millisecond)
			now.Add(-1)
			l.add("%s, delivery %d", task.Payload, task.Deliveries)
			return nil
		})
		testkit.Eventually(t, "all tasks are done", func() bool { return idle(t, c) })
		if most.Load() != 1 {
			t.Errorf("%d suspects at a time, want 1", most.Load())
		}
		for i := range n {
			if l.count(fmt.Sprintf("suspect %d, delivery 3", i)) != 1 {
				t.Errorf("log %q, want each task once, as its third delivery", l.all())
				break
			}
		}
	})
}

// A suspect is a task that was held by two consumers in turn, both of which died, so the task may have caused the crashes.
// The next consumer reclaims and runs only one suspect at a time.
func TestConsumer_ReclaimsTasksSuspectedOfCrashesOneAtATime(t *testing.T) {
	simulate(t, func(t *testing.T, _ *simulation, c *redis.Client) {
		q := newQueue(t, c)
		for range 6 {
			publish(t, c, "p")
		}
		entries, err := q.Consume(t.Context(), taskqueue.ConsumeArgs{Stream: tasksKey, Group: taskqueue.DefaultGroup, Consumer: "dead", Count: 6})
		testkit.Must(t, err)
		for n, e := range entries {
			deliveries := 2 - n/4 // the last two are not suspects
			testkit.Must(t, c.Do(t.Context(), "XCLAIM", tasksKey, taskqueue.DefaultGroup, "dead", 0, e.ID, "IDLE", 60_000, "RETRYCOUNT", deliveries, "JUSTID").Err())
		}
		var l, events journal
		var now, most atomic.Int64
		start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
			if task.Deliveries < 3 {
				l.add("other")
				return nil
			}
			most.Store(max(most.Load(), now.Add(1)))
			<-time.After(20 * time.Millisecond)
			now.Add(-1)
			l.add("suspect")
			return nil
		}, taskqueue.WithHooks(events.hooks()))
		testkit.Eventually(t, "all tasks are done", func() bool { return idle(t, c) })
		if most.Load() != 1 || l.count("suspect") != 4 || l.count("other") != 2 {
			t.Errorf("%d suspects ran at a time, want 1; log %q, want 4 suspects and 2 others", most.Load(), l.all())
		}
		if slices.ContainsFunc(events.all(), func(line string) bool { return strings.HasPrefix(line, "released") }) {
			t.Error("several suspects were reclaimed together and then released; a crash in between would have counted against all of them")
		}
	})
}
