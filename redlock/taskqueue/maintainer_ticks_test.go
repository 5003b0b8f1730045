package taskqueue_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/redlocktest"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

const schedulesKey = "tq:{mail}:schedules"

func schedule(name string, s taskqueue.Schedule) taskqueue.MaintainerOption {
	return taskqueue.WithCron(name, s, func(time.Time) string { return name })
}

// ticksAt is a schedule with the given ticks, in ascending order.
type ticksAt []time.Time

func (s ticksAt) Next(t time.Time) time.Time {
	if i := slices.IndexFunc(s, t.Before); i >= 0 {
		return s[i]
	}
	return time.Time{}
}

func TestProveCron_LosesNoTickIfDataServerRestartsEmpty(t *testing.T) {
	t.Parallel()
	const every = 200 * time.Millisecond
	server, names := quorumtest.RedisServer(t), []string{"a", "b", "c"}
	c := client(t, &redis.Options{Addr: server.Addr()})
	var mu sync.Mutex
	added := make(map[any][]int64) // the stream does not survive a restart, so the ticks are taken from the replies of cron.lua
	c.AddHook(commandHook(func(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
		err := next(ctx, cmd)
		if reply, is := cmd.(interface{ Val() any }); is && err == nil && slices.Contains(cmd.Args(), any("h:tick")) {
			mu.Lock()
			defer mu.Unlock()
			if name, tick := cmd.Args()[7], cmd.Args()[8].(int64); reply.Val().([]any)[1] == any(tick) {
				added[name] = append(added[name], tick)
			}
		}
		return err
	}))
	awaitTicks := func() {
		now := time.Now().UnixMilli()
		testkit.Eventually(t, "each schedule has added a current tick", func() bool {
			mu.Lock()
			defer mu.Unlock()
			return !slices.ContainsFunc(names, func(name string) bool { return len(added[name]) == 0 || slices.Max(added[name]) < now })
		})
	}
	opts := []taskqueue.MaintainerOption{taskqueue.WithCatchUp(10_000), taskqueue.WithTick(every), taskqueue.WithMaintainerError(func(error) {})}
	for _, name := range names {
		opts = append(opts, schedule(name, taskqueue.Every(every)))
	}
	i, restarts := runInstance(t, redlocktest.New(t).Locker, c, opts...), scaled(2, 10)
	for range restarts {
		awaitTicks()
		testkit.Must(t, server.Kill())
		testkit.Must(t, server.Restart(t.Context()))
	}
	awaitTicks()
	i.stop()
	for name, ticks := range added {
		want := int((ticks[len(ticks)-1]-ticks[0])/every.Milliseconds()) + 1
		if t.Logf("schedule %s has added %d of %d ticks in %d restarts", name, len(ticks), want, restarts); len(ticks) != want {
			t.Errorf("schedule %s has added the ticks %v", name, ticks)
		}
	}
}

// The server loses its data while the next ticks are far away. A leader that knows the last ticks writes them back. Any other leader
// starts from now, because it could repeat a task, and says so.
func TestCron_RestoresLostTicksOnlyIfNoOtherLeaderCanHaveAddedMore(t *testing.T) {
	for name, tc := range map[string]struct {
		outage               time.Duration
		interim, wantRestore bool
	}{
		"in the same term":          {wantRestore: true},
		"after stepping down":       {outage: time.Minute, wantRestore: true},
		"after another one has led": {outage: 20 * time.Second, interim: true},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, locks *redlocktest.Locker, c *redis.Client) {
				log, ctx, never := noticetest.Capture(t), t.Context(), ticksAt{}
				last := c.Time(ctx).Val().Add(-time.Hour).UnixMilli()
				testkit.Must(t, c.HSet(ctx, cronKey, "a", last, "b", last, "c", last).Err())
				third := never
				if tc.interim {
					third = ticksAt{time.UnixMilli(last + 1)}
				}
				var broken, encodes atomic.Bool // the task of the third schedule cannot be encoded, so its tick stays due
				first := runInstance(t, locks.Locker, faulty(t, c, &broken, unreachable), schedule("a", never), schedule("b", never),
					taskqueue.WithCron("c", third, func(time.Time) any { return map[bool]any{false: func() {}}[encodes.Load()] }))
				time.Sleep(time.Second)
				broken.Store(true)
				if tc.interim {
					other := runInstance(t, locks.Elsewhere(), c)
					time.Sleep(tc.outage)
					other.stop()
				} else {
					time.Sleep(tc.outage)
				}
				testkit.Must(t, c.FlushAll(ctx).Err())
				encodes.Store(true)
				broken.Store(false)
				time.Sleep(15 * time.Second)
				first.stop()
				for _, name := range []string{"a", "b", "c"} {
					got, err := c.HGet(ctx, cronKey, name).Int64()
					if err != nil || (got == last) != tc.wantRestore || !c.HExists(ctx, schedulesKey, name).Val() {
						t.Errorf("schedule %s: last tick %d (%v) after %d, want it recorded; restored: %v", name, got, err, last, tc.wantRestore)
					}
				}
				warned := strings.Contains(log.String(), "schedule c of queue mail has dropped ticks, because the Redis server has lost its data")
				if tasks := c.XLen(ctx, tasksKey).Val(); warned == tc.wantRestore || tasks > 0 {
					t.Errorf("%d tasks were added, want none; the log is %s", tasks, log)
				}
			})
		})
	}
}

// A follower is elected during an outage, and then finds the server empty. No other leader can have added a tick of its term.
func TestCron_AddsTicksOfOwnTermAfterLossOfData(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, locks *redlocktest.Locker, c *redis.Client) {
		var broken atomic.Bool
		ctx, daily := t.Context(), schedule("daily", ticksAt{})
		first := runInstance(t, locks.Locker, c, daily)
		time.Sleep(time.Second)
		testkit.Must(t, c.HSet(ctx, cronKey, "daily", c.Time(ctx).Val().Add(-time.Hour).UnixMilli()).Err())
		second := runInstance(t, locks.Elsewhere(), faulty(t, c, &broken, unreachable), daily)
		time.Sleep(6 * time.Second) // the follower reads the last tick
		broken.Store(true)
		first.stop()
		time.Sleep(7500 * time.Millisecond)
		term, _ := second.Term()
		testkit.Must(t, c.FlushAll(ctx).Err())
		before := c.Time(ctx).Val()
		broken.Store(false)
		led := time.Since(term.Started) // the next attempt follows within a second
		time.Sleep(2 * time.Second)
		last, err := c.HGet(ctx, cronKey, "daily").Int64()
		earliest, latest := before.Add(-led-2*time.Second), c.Time(ctx).Val().Add(-led)
		if got := time.UnixMilli(last); err != nil || got.Before(earliest) || got.After(latest) {
			t.Errorf("the schedule continues after %v (%v), want the start of the term, between %v and %v", got, err, earliest, latest)
		}
	})
}

func TestCron_LogsDroppedTicks(t *testing.T) {
	const late = "beyond the limit of WithCatchUp"
	for name, tc := range map[string]struct {
		hoursAgo       []int
		catchUp, tasks int
		absent         bool
		want           string
	}{
		"all are caught up":             {hoursAgo: []int{3, 2, 1}, catchUp: 3, tasks: 3},
		"over the limit":                {hoursAgo: []int{3, 2, 1}, catchUp: 2, tasks: 2, want: late},
		"no catching up":                {hoursAgo: []int{1}, want: late},
		"older than a day":              {hoursAgo: []int{30}, catchUp: 3, want: late},
		"the previous leader lacked it": {hoursAgo: []int{1}, catchUp: 3, absent: true, want: "the previous leader did not have"},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, _ *redlocktest.Locker, c *redis.Client) {
				log, now := noticetest.Capture(t), c.Time(t.Context()).Val().Truncate(time.Second)
				var ticks ticksAt
				for _, hours := range tc.hoursAgo {
					ticks = append(ticks, now.Add(-time.Duration(hours)*time.Hour))
				}
				testkit.Must(t, c.HSet(t.Context(), cronKey, "report", now.Add(-48*time.Hour).UnixMilli()).Err())
				if tc.absent {
					testkit.Must(t, c.HSet(t.Context(), schedulesKey, "", "1 ").Err())
				}
				stop := lead(t, c, 2, schedule("report", ticks), taskqueue.WithCatchUp(tc.catchUp), taskqueue.WithTick(time.Second))
				time.Sleep(3 * time.Second) // would never return if the leader polled in a busy loop
				_ = stop()
				text, first := log.String(), "from="+ticks[0].UTC().Format("2006-01-02T15:04:05")
				if n := strings.Count(text, "has dropped ticks"); n != min(len(tc.want), 1) || n > 0 && (!strings.Contains(text, tc.want) || !strings.Contains(text, first)) {
					t.Errorf("the log is %q, want %q", text, tc.want)
				}
				if got := c.XLen(t.Context(), tasksKey).Val(); got != int64(tc.tasks) {
					t.Errorf("%d tasks were added, want %d", got, tc.tasks)
				}
			})
		})
	}
}

func TestMaintainer_LogsScheduleThatOnlyFollowerHas(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, locks *redlocktest.Locker, c *redis.Client) {
		log, daily := noticetest.Capture(t), taskqueue.Every(24*time.Hour)
		runInstance(t, locks.Locker, c, schedule("same", daily), schedule("changed", daily))
		time.Sleep(time.Second)
		runInstance(t, locks.Elsewhere(), c, schedule("same", daily), schedule("changed", taskqueue.Every(time.Hour)), schedule("extra", daily))
		time.Sleep(11 * time.Second)
		for name, want := range map[string]int{"same": 0, "changed": 1, "extra": 1} {
			if got := strings.Count(log.String(), fmt.Sprintf("schedule %s of queue mail does not run", name)); got != want {
				t.Errorf("%d warnings about schedule %s, want %d: %s", got, name, want, log)
			}
		}
	})
}

// syncEveryMinute runs the tasks of a schedule one at a time, and skips those that a newer tick has superseded. The schedule's task
// function returns the tick.
func syncEveryMinute(ctx context.Context, data *redis.Client, synchronize func(context.Context) error) error {
	consumer, err := taskqueue.NewConsumer(data, "sync", func(ctx context.Context, task taskqueue.Task[time.Time]) error {
		if time.Since(task.Payload) > time.Minute {
			return nil // the next tick's task is due already
		}
		return synchronize(ctx)
	}, taskqueue.WithLimit(1))
	if err != nil {
		return err
	}
	return consumer.Run(ctx)
}

// This is the recipe of docs/reference/queue.md for periodic tasks that must neither overlap nor pile up.
func TestPeriodicRecipe_SkipsBacklogAndRunsOneAtATime(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	p, err := taskqueue.NewProducer[time.Time](c, "sync")
	testkit.Must(t, err)
	old, current := time.Now().Add(-2*time.Minute), time.Now().Add(time.Hour) // stays current however slow the test is
	_, err = p.PublishMany(t.Context(), []time.Time{old, old, old, current, current, current})
	testkit.Must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	var consumers sync.WaitGroup
	var runs, running atomic.Int64
	for range 2 {
		consumers.Go(func() {
			_ = syncEveryMinute(ctx, c, func(context.Context) error {
				runs.Add(1)
				defer running.Add(-1)
				if running.Add(1) > 1 {
					t.Error("two runs overlap")
				}
				<-time.After(20 * time.Millisecond)
				return nil
			})
		})
	}
	testkit.Eventually(t, "the queue is empty", func() bool { return c.XLen(ctx, "tq:{sync}:tasks").Val() == 0 })
	stop()
	if consumers.Wait(); runs.Load() != 3 {
		t.Errorf("%d runs, want only those of the 3 current ticks", runs.Load())
	}
}

// The server goes back to a snapshot from before a tick, and another leader adds that tick again. The ID must be the same, also in later
// versions, and must differ from the IDs of other ticks, schedules and queues.
func TestCron_TickHasSameIDWheneverItIsAdded(t *testing.T) {
	simulate(t, func(t *testing.T, s *simulation, c *redis.Client) {
		start := time.Now().Truncate(time.Hour)
		addTicks := func(token uint64, prefix, name string) (ids []string) {
			t.Helper()
			s.mini.FlushAll()
			s.mini.HSet(prefix+"{mail}:cron", name, fmt.Sprint(start.Add(-2*time.Hour).UnixMilli()))
			stop := lead(t, c, token, taskqueue.WithPrefix(prefix), taskqueue.WithCron(name, taskqueue.Every(time.Hour), func(time.Time) string { return "" }))
			time.Sleep(time.Second)
			_ = stop()
			for _, entry := range c.XRange(t.Context(), prefix+"{mail}:tasks", "-", "+").Val() {
				ids = append(ids, fmt.Sprint(entry.Values["task"]))
			}
			return ids
		}
		want := []string{"c-4P4IQ2OLBQ7P-1766617200000", "c-4P4IQ2OLBQ7P-1766620800000"}
		if other := slices.Concat(addTicks(1, "tq:", "other"), addTicks(1, "staging:", "report")); len(other) != 4 || slices.Contains(other, want[0]) {
			t.Errorf("another schedule and another queue have the IDs %q, want four that differ from %q", other, want)
		}
		for token := range uint64(2) {
			if ids := addTicks(1+token, "tq:", "report"); !slices.Equal(ids, want) {
				t.Errorf("leader %d added the IDs %q, want %q", 1+token, ids, want)
			}
		}

		cancelTask(t, inspector(t, c), want[0], taskqueue.Cancelled)
		ran := make(chan taskqueue.Task[string], 1)
		s.start(func(_ context.Context, task taskqueue.Task[string]) error { ran <- task; return nil })
		if task := receive(t, ran); task.ID != want[1] || task.Published.Sub(start).Round(time.Second) != 3*time.Second {
			t.Errorf("the task has the ID %s and was published at %v, want %s and the time at which the leader added it", task.ID, task.Published, want[1])
		}
	})
}
