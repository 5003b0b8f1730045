package taskqueue_test

import (
	"context"
	"errors"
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
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// settableClock returns a server option and a clock with which the test can change that server's time.
func settableClock(t *testing.T) (redisserver.Option, *clockshim.Clock) {
	t.Helper()
	dir := t.TempDir()
	library, err := clockshim.Build(t.Context(), dir)
	if errors.Is(err, clockshim.ErrNoCompiler) || errors.Is(err, errors.ErrUnsupported) {
		testkit.SkipOutsideCI(t, "%v", err)
	}
	testkit.Must(t, err)
	c, err := clockshim.NewClock(filepath.Join(dir, "clock"))
	testkit.Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return redisserver.WithEnv(clockshim.Env(library, c.Path())...), c
}

// clockedClient starts a server whose clock is ahead by the given duration, and returns a client and the clock.
func clockedClient(t *testing.T, ahead time.Duration) (*redis.Client, *clockshim.Clock) {
	t.Helper()
	option, clock := settableClock(t)
	testkit.Must(t, clock.Set(ahead, 0))
	c := client(t, &redis.Options{Addr: quorumtest.RedisServer(t, option).Addr()})
	if off := time.Until(c.Time(t.Context()).Val()); off < ahead-time.Minute {
		t.Fatalf("the server's clock is %v ahead, want %v", off, ahead)
	}
	return c, clock
}

// The server's clock is set back by an hour. A dead consumer's task, a delayed task and a retry still run without waiting
// for that hour, and Pause still takes effect.
func TestProveServerClock_StepBackDelaysNoTask(t *testing.T) {
	t.Parallel()
	c, clock := clockedClient(t, time.Hour)
	publish(t, c, "of a dead consumer")
	takeAs(t, c, "dead")
	testkit.Must(t, c.Set(t.Context(), moverKey, "~ a consumer that has died", 6*time.Second).Err())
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
	testkit.Eventually(t, "the consumer has searched for abandoned tasks and one task has failed", func() bool {
		return len(c.Keys(t.Context(), "tq:{mail}:search:*").Val()) > 0 && l.count("fails") == 1
	})
	testkit.Must(t, clock.Step(-time.Hour))
	testkit.Eventually(t, "all tasks are done", func() bool { return idle(t, c) })
	if len(l.all()) != 4 {
		t.Errorf("log %q, want each task once, and one retry", l.all())
	}
	_, err := inspector(t, c).Pause(t.Context())
	testkit.Must(t, err)
	before := commandCalls(t, c, "exists")
	testkit.Eventually(t, "the consumer has polled the pause flag twice", func() bool { return commandCalls(t, c, "exists") > before+1 })
	publish(t, c, "during the pause")
	<-time.After(200 * time.Millisecond) // give the task time to run by mistake
	if l.count("during the pause") != 0 {
		t.Error("the consumer ran a task while the queue was paused")
	}
}

// One ordering key is held by a task that waits for its retry, and another by a canceled task whose consumer has died. Then
// the server's clock is set back by an hour. The next tasks with those keys must run without waiting for that hour.
func TestProveServerClock_StepBackBlocksNoOrderingKey(t *testing.T) {
	t.Parallel()
	c, clock := clockedClient(t, time.Hour)
	canceled := publish(t, c, "canceled", taskqueue.OneAtATime("ada"))
	takeAs(t, c, "dead")
	cancelTask(t, inspector(t, c), canceled, taskqueue.Interrupted)
	publish(t, c, "retried", taskqueue.OneAtATime("bob"), taskqueue.Unique("k"))
	testkit.Must(t, taskqueue.Steps{Client: c, Queue: queue}.Later(t.Context(), 200*time.Millisecond, takeAs(t, c, "one")))
	for _, key := range []string{"ada", "bob"} {
		publish(t, c, "next of "+key, taskqueue.OneAtATime(key))
	}
	testkit.Must(t, clock.Step(-time.Hour))
	var l journal
	start(t, c, l.payloads, taskqueue.WithVisibility(time.Second))
	testkit.Eventually(t, "all tasks are done", func() bool { return len(l.all()) == 3 && c.Exists(t.Context(), turnsKey).Val() == 0 })
	if ran := l.all(); slices.Index(ran, "retried") > slices.Index(ran, "next of bob") {
		t.Errorf("the tasks ran in the order %q, want the retry before its successor", ran)
	}
}

// The server's clock is set forward, so that the visibility timeout of every running task appears to have expired. The tasks
// of live consumers must not be redelivered. The task of a dead consumer is redelivered, but only after its visibility
// timeout has passed in real time.
func TestProveServerClock_StepForwardRedeliversNoRunningTask(t *testing.T) {
	t.Parallel()
	const tasks, visibility = 5, 3 * time.Second
	c, clock := clockedClient(t, 0)
	var runs, dead atomic.Int64
	end, began := make(chan struct{}), time.Now()
	handler := func(ctx context.Context, task taskqueue.Task[string]) error {
		if task.Payload == "of a dead consumer" {
			if after := time.Since(began); after < visibility*9/10 {
				t.Errorf("the task was redelivered after %v, before its visibility timeout had passed", after)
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
	// A consumer cannot notice a step between its look at the clock and its search. While this key exists, nobody searches.
	const searchKey = "tq:{mail}:search:workers:3s:200ms"
	testkit.Must(t, c.Set(t.Context(), searchKey, "", 0).Err())
	var looks [2]atomic.Int64 // how often each consumer has begun to read the queue's state, and with it the server's clock
	for i := range looks {
		watched := client(t, &redis.Options{Addr: c.Options().Addr})
		watched.AddHook(commandHook(func(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
			if slices.Contains(cmd.Args(), any(searchKey)) && slices.Contains(cmd.Args(), any(moverKey)) {
				looks[i].Add(1)
			}
			return next(ctx, cmd)
		}))
		start(t, watched, handler, taskqueue.WithVisibility(visibility), taskqueue.WithReclaim(200*time.Millisecond))
	}
	awaitLooks := func() {
		first, second := looks[0].Load(), looks[1].Load()
		testkit.Eventually(t, "both consumers have read the server's clock", func() bool {
			return looks[0].Load() > first+2 && looks[1].Load() > second+2 // the first look may take two commands, to load the script
		})
	}
	for range tasks {
		publish(t, c, "p")
	}
	testkit.Eventually(t, "all tasks are running", func() bool { return runs.Load() == tasks })
	awaitLooks()
	testkit.Must(t, clock.Step(time.Hour))
	awaitLooks()
	testkit.Must(t, c.Del(t.Context(), searchKey).Err())
	testkit.Eventually(t, "the dead consumer's task is redelivered", func() bool { return dead.Load() == 1 })
	<-time.After(visibility / 3) // give the other tasks time to be redelivered by mistake
	if n := runs.Load(); n != tasks {
		t.Errorf("%d tasks of live consumers ran %d times", tasks, n)
	}
	close(end)
	testkit.Eventually(t, "all tasks are done", func() bool { return idle(t, c) })
}

// If the server's clock runs at half speed, delays and redelivery take longer, but no task runs twice.
func TestProveServerClock_SlowClockRunsNoTaskTwice(t *testing.T) {
	t.Parallel()
	c, clock := clockedClient(t, 0)
	testkit.Must(t, clock.Set(0, -0.5))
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
	testkit.Eventually(t, "all tasks are done", func() bool { return idle(t, c) })
	if len(l.all()) != 3 {
		t.Errorf("log %q, want each task once", l.all())
	}
}

// If the recorded last run of a schedule is in the future, the server's clock must have been ahead when the run was
// recorded. The schedule then restarts from the current time. There are two exceptions: the recorded run is only slightly in
// the future, or it is the schedule's next tick anyway.
func TestCron_RestartsIfLastRunIsFarInFuture(t *testing.T) {
	tests := map[string]struct {
		every, ahead time.Duration
		restarts     bool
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
			testkit.Must(t, c.HSet(t.Context(), cronKey, "report", last.UnixMilli()).Err())
			stop := lead(t, c, 1, reportSchedule(tc.every))
			if tc.restarts {
				testkit.Eventually(t, "the schedule has added tasks", func() bool { return stats(t, c).Entries > 2 })
			} else {
				testkit.Eventually(t, "the leader has recorded the schedule", func() bool { return c.HExists(t.Context(), "tq:{mail}:schedules", "report").Val() })
			}
			_ = stop()
			if reported := strings.Contains(lines.String(), "schedule report of queue mail restarts from now"); reported != tc.restarts {
				t.Errorf("restart logged = %v, want %v; the log is %q", reported, tc.restarts, lines.String())
			}
		})
	}
}
