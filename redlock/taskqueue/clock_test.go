package taskqueue_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/clockshim"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// settableClock returns the option that gives a server its own clock, which the test can set.
func settableClock(t *testing.T) (redisserver.Option, *clockshim.Clock) {
	t.Helper()
	dir := t.TempDir()
	library, err := clockshim.Build(t.Context(), dir)
	if (errors.Is(err, clockshim.ErrNoCompiler) || errors.Is(err, errors.ErrUnsupported)) && os.Getenv("CI") != "true" {
		t.Skip(err)
	}
	must(t, err)
	c, err := clockshim.NewClock(filepath.Join(dir, "clock"))
	must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return redisserver.WithEnv(clockshim.Env(library, c.Path())...), c
}

// clockedClient returns a client of a server whose clock is ahead.
func clockedClient(t *testing.T, ahead time.Duration) (*redis.Client, *clockshim.Clock) {
	t.Helper()
	option, clock := settableClock(t)
	must(t, clock.Set(ahead, 0))
	c := client(t, &redis.Options{Addr: quorumtest.RedisServer(t, option).Addr()})
	if off := time.Until(c.Time(t.Context()).Val()); off < ahead-time.Minute {
		t.Fatalf("the server's clock is %v ahead, want %v", off, ahead)
	}
	return c, clock
}

// takeAs lets a consumer take a task and die.
func takeAs(t *testing.T, c *redis.Client, consumer string) taskqueue.Attempt {
	t.Helper()
	entries, err := newQueue(t, c).Consume(t.Context(), taskqueue.ConsumeArgs{
		Stream: tasksKey, Group: taskqueue.DefaultGroup, Consumer: consumer, Count: 1,
	})
	must(t, err)
	if len(entries) != 1 {
		t.Fatalf("it has taken %d tasks, want 1", len(entries))
	}
	return entries[0].Attempt
}

// The server's clock was an hour ahead until now. What the dead have left, and what was delayed, is done all the same, and
// a pause takes effect.
func TestProveAClockThatIsSetBack(t *testing.T) {
	c, clock := clockedClient(t, time.Hour)
	publish(t, c, "of a dead consumer")
	takeAs(t, c, "dead")
	must(t, c.Set(t.Context(), moverKey, "~ a consumer that has died", 6*time.Second).Err())
	var l journal
	start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
		l.add("%s", task.Payload)
		if task.Payload == "fails" && task.Retries == 0 {
			return errors.New("no")
		}
		return nil
	}, taskqueue.WithVisibility(3*time.Second), taskqueue.WithReclaim(200*time.Millisecond), taskqueue.WithBackoff(time.Second, time.Second))
	publish(t, c, "delayed", taskqueue.Delay(2*time.Second))
	publish(t, c, "fails")
	await(t, "a search, and a failure", func() bool {
		return len(c.Keys(t.Context(), "tq:{mail}:search:*").Val()) > 0 && l.count("fails") == 1
	})
	must(t, clock.Step(-time.Hour))
	await(t, "all tasks", func() bool { return idle(t, c) })
	if len(l.all()) != 4 {
		t.Errorf("log %q, want each task once, and one retry", l.all())
	}
	_, err := inspector(t, c).Pause(t.Context())
	must(t, err)
	before := calls(t, c, "exists")
	await(t, "two checks", func() bool { return calls(t, c, "exists") > before+1 })
	publish(t, c, "during the pause")
	<-time.After(200 * time.Millisecond) // in which it would run
	if l.count("during the pause") != 0 {
		t.Error("it runs tasks of a queue that is paused")
	}
}

// After the server's clock was set back, neither a retry nor a canceled task of a dead consumer blocks its key for that long.
func TestProveKeysAfterAClockThatIsSetBack(t *testing.T) {
	c, clock := clockedClient(t, time.Hour)
	canceled := publish(t, c, "canceled", taskqueue.OneAtATime("ada"))
	takeAs(t, c, "dead")
	cancelTask(t, inspector(t, c), canceled, taskqueue.Interrupted)
	publish(t, c, "retried", taskqueue.OneAtATime("bob"), taskqueue.Unique("k"))
	must(t, taskqueue.Steps{Client: c, Queue: queue}.Later(t.Context(), 200*time.Millisecond, takeAs(t, c, "one")))
	for _, key := range []string{"ada", "bob"} {
		publish(t, c, "next of "+key, taskqueue.OneAtATime(key))
	}
	must(t, clock.Step(-time.Hour))
	var l journal
	start(t, c, l.payloads, taskqueue.WithVisibility(time.Second))
	await(t, "all tasks", func() bool { return len(l.all()) == 3 && c.Exists(t.Context(), turnsKey).Val() == 0 })
	if ran := l.all(); slices.Index(ran, "retried") > slices.Index(ran, "next of bob") {
		t.Errorf("the tasks ran in the order %q", ran)
	}
}

// The server's clock is set forward, so that all tasks seem to be abandoned. Those of live consumers do not run again, and
// one of a dead consumer does, but no earlier than without the step.
func TestProveAClockThatIsSetForward(t *testing.T) {
	const tasks, visibility = 5, 3 * time.Second
	c, clock := clockedClient(t, 0)
	var runs, dead atomic.Int64
	end, began := make(chan struct{}), time.Now()
	handler := func(ctx context.Context, task taskqueue.Task[string]) error {
		if task.Payload == "of a dead consumer" {
			if after := time.Since(began); after < visibility*9/10 {
				t.Errorf("it is taken over after %v, when its consumer could still be at work", after)
			}
			dead.Add(1)
			return nil
		}
		runs.Add(1)
		select {
		case <-end:
		case <-ctx.Done():
		}
		return nil
	}
	publish(t, c, "of a dead consumer")
	takeAs(t, c, "dead")
	for range 2 {
		start(t, c, handler, taskqueue.WithVisibility(visibility), taskqueue.WithReclaim(200*time.Millisecond))
	}
	for range tasks {
		publish(t, c, "p")
	}
	await(t, "all of them to run", func() bool { return runs.Load() == tasks })
	<-time.After(500 * time.Millisecond) // in which both consumers look at the server's clock
	must(t, clock.Step(time.Hour))
	await(t, "the one of the dead consumer", func() bool { return dead.Load() == 1 })
	<-time.After(visibility / 3) // in which the others would run again
	if n := runs.Load(); n != tasks {
		t.Errorf("%d tasks of live consumers ran %d times", tasks, n)
	}
	close(end)
	await(t, "all tasks", func() bool { return idle(t, c) })
}

// A server whose clock is slow makes others wait longer, and no task run twice.
func TestProveASlowClock(t *testing.T) {
	c, clock := clockedClient(t, 0)
	must(t, clock.Set(0, -0.5))
	publish(t, c, "of a dead consumer")
	takeAs(t, c, "dead")
	var l journal
	start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
		l.add("%s", task.Payload)
		<-time.After(time.Second)
		return nil
	}, taskqueue.WithVisibility(500*time.Millisecond), taskqueue.WithReclaim(100*time.Millisecond))
	publish(t, c, "delayed", taskqueue.Delay(500*time.Millisecond))
	publish(t, c, "long")
	await(t, "all tasks", func() bool { return idle(t, c) })
	if len(l.all()) != 3 {
		t.Errorf("log %q, want each task once", l.all())
	}
}

// A last run that is still to come proves that the server's clock was ahead. The schedule goes on from now, unless it has
// already added the run that is next.
func TestAScheduleAfterAClockThatWasAhead(t *testing.T) {
	tests := map[string]struct {
		every, ahead time.Duration
		anew         bool
	}{
		"by a year":      {20 * time.Millisecond, 365 * 24 * time.Hour, true},
		"by two minutes": {20 * time.Millisecond, 2 * time.Minute, true},
		"by a second, as clocks often are corrected": {20 * time.Millisecond, time.Second, false},
		"by less than the schedule's interval":       {365 * 24 * time.Hour, 0, false},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			c, lines := newClient(t), noticetest.Capture(t)
			last := time.Now().Add(tc.ahead)
			if tc.ahead == 0 {
				last = taskqueue.Every(tc.every).Next(last)
			}
			must(t, c.HSet(t.Context(), cronKey, "report", last.UnixMilli()).Err())
			stop := lead(t, c, 1, reports(tc.every))
			if tc.anew {
				await(t, "ticks", func() bool { return stats(t, c).Entries > 2 })
			} else {
				await(t, "the leader", func() bool { return c.HExists(t.Context(), "tq:{mail}:schedules", "report").Val() })
			}
			_ = stop()
			if told := strings.Contains(lines.String(), "schedule report of queue mail restarts from now"); told != tc.anew {
				t.Errorf("the log is %q", lines.String())
			}
		})
	}
}
