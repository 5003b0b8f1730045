package taskqueue_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

func maintainer(t testing.TB, c redis.UniversalClient, opts ...taskqueue.MaintainerOption) *taskqueue.Maintainer {
	t.Helper()
	m, err := taskqueue.NewMaintainer(c, queue, nil, opts...)
	testkit.Must(t, err)
	return m
}

// lead maintains the queue with the given token until stop is called or the test ends. stop returns the error of Lead.
func lead(t testing.TB, c redis.UniversalClient, token uint64, opts ...taskqueue.MaintainerOption) (stop func() error) {
	t.Helper()
	opts = append([]taskqueue.MaintainerOption{taskqueue.WithTick(taskqueue.MinTick)}, opts...)
	m := maintainer(t, c, opts...)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- m.Lead(ctx, leader.Term{Token: token}) }()
	stop = sync.OnceValue(func() error {
		cancel()
		return <-ended
	})
	t.Cleanup(func() { _ = stop() })
	return stop
}

func inspector(t testing.TB, c redis.UniversalClient) *taskqueue.Inspector {
	t.Helper()
	i, err := taskqueue.NewInspector(c, queue)
	testkit.Must(t, err)
	return i
}

func createGroups(t *testing.T, c *redis.Client, names ...string) {
	t.Helper()
	for _, name := range names {
		_, err := inspector(t, c).CreateGroup(t.Context(), name, taskqueue.AllTasks)
		testkit.Must(t, err)
	}
}

func stats(t testing.TB, c redis.UniversalClient) taskqueue.Stats {
	t.Helper()
	s, err := inspector(t, c).Stats(t.Context())
	testkit.Must(t, err)
	return s
}

// The leader is waiting for a task that is due in an hour. A new task that is due earlier must still be moved on time.
func TestMaintainer_MovesNewDelayedTaskOnTimeWhileWaitingForLaterOne(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	publish(t, c, "late", taskqueue.Delay(time.Hour))
	lead(t, c, 7)
	testkit.Eventually(t, "the leader has started", func() bool { return stats(t, c).Token == 7 })
	publish(t, c, "soon", taskqueue.Delay(time.Millisecond))
	testkit.Eventually(t, "the earlier task is in the stream", func() bool { return c.XLen(t.Context(), tasksKey).Val() == 1 })
}

// Invalid members among the delayed tasks become dead letters.
func TestMaintainer_DeadLettersMalformedDelayedTasks(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	for _, member := range []string{"", "x", "3:ab", "1:a", "99999999999999999999:a", "-1:a", "1:a1", ":", "1:a1:b1:c"} {
		testkit.Must(t, c.ZAdd(t.Context(), delayedKey, redis.Z{Score: 1, Member: member}).Err())
	}
	publish(t, c, "good", taskqueue.Delay(time.Millisecond))
	lead(t, c, 7)
	testkit.Eventually(t, "no delayed task is left", func() bool { return stats(t, c).Delayed == 0 })
	if s := stats(t, c); s.Entries != 1 || s.Dead != 9 {
		t.Errorf("stats are %+v, want one task and 9 dead letters", s)
	}
}

// leaderActions returns every operation that is fenced by a leader's token, as functions of that token.
func leaderActions(t *testing.T, c redis.UniversalClient) map[string]func(token uint64) error {
	t.Helper()
	admin := func(act func(i *taskqueue.Inspector) error) func(uint64) error {
		return func(token uint64) error {
			i, err := inspector(t, c).As(leader.Term{Token: token})
			testkit.Must(t, err)
			return act(i)
		}
	}
	leading := func(opts ...taskqueue.MaintainerOption) func(uint64) error {
		return func(token uint64) error {
			m := maintainer(t, c, append(opts, taskqueue.WithTick(taskqueue.MinTick))...)
			for term := 50 * time.Millisecond; ; term *= 4 { // on a busy machine, a term may end before the server has answered
				ctx, cancel := context.WithTimeout(t.Context(), term)
				err := m.Lead(ctx, leader.Term{Token: token})
				cancel()
				if errors.Is(err, taskqueue.ErrStale) || stats(t, c).Token == token || term > 3*time.Second {
					return err
				}
			}
		}
	}
	return map[string]func(uint64) error{
		"promote and trim": leading(),
		"cron": leading(taskqueue.WithHousekeeping(time.Hour),
			taskqueue.WithCron("nightly", taskqueue.Every(time.Millisecond), func(time.Time) string { return "cron" })),
		"requeue": admin(func(i *taskqueue.Inspector) error { _, err := i.Requeue(t.Context(), "1-1"); return err }),
		"purge":   admin(func(i *taskqueue.Inspector) error { _, err := i.Purge(t.Context(), "1-1"); return err }),
		"pause":   admin(func(i *taskqueue.Inspector) error { _, err := i.Pause(t.Context()); return err }),
		"resume":  admin(func(i *taskqueue.Inspector) error { _, err := i.Resume(t.Context()); return err }),
		"create a group": admin(func(i *taskqueue.Inspector) error {
			_, err := i.CreateGroup(t.Context(), "audit", taskqueue.AllTasks)
			return err
		}),
		"cancel": admin(func(i *taskqueue.Inspector) error {
			delayed, err := i.Delayed(t.Context(), 1)
			testkit.Must(t, err)
			_, err = i.Cancel(t.Context(), delayed[0].ID)
			return err
		}),
	}
}

// contents returns everything that a server stores.
func contents(t testing.TB, c redis.UniversalClient) map[string]string {
	t.Helper()
	dump := make(map[string]string)
	for _, key := range c.Keys(t.Context(), "*").Val() {
		dump[key] = c.Dump(t.Context(), key).Val()
	}
	return dump
}

// Once a newer leader has acted, every action of the old one is rejected and writes nothing.
func TestFencing_RejectsEveryActionOfStaleLeader(t *testing.T) {
	t.Parallel()
	for name := range leaderActions(t, nil) {
		t.Run(name, func(t *testing.T) {
			c := newClient(t)
			act := leaderActions(t, c)[name]
			testkit.Must(t, c.XAdd(t.Context(), &redis.XAddArgs{Stream: deadKey, ID: "1-1", Values: []any{"payload", "p"}}).Err())
			publish(t, c, "p", taskqueue.Delay(time.Millisecond))
			testkit.Eventually(t, "the delayed task is due", func() bool { return time.Now().After(stats(t, c).NextDue) })
			testkit.Must(t, c.Set(t.Context(), "tq:{mail}:fence", "9007199254740000", 0).Err())
			before := contents(t, c)
			if err := act(9007199254739999); !errors.Is(err, taskqueue.ErrStale) {
				t.Errorf("with an old token: %v, want ErrStale", err)
			}
			if after := contents(t, c); fmt.Sprint(after) != fmt.Sprint(before) {
				t.Errorf("the stale leader changed the data to %q, want %q", after, before)
			}
			for _, token := range []uint64{9007199254740000, 9007199254740001} {
				publish(t, c, "p", taskqueue.Delay(time.Hour)) // gives the action "cancel" a task
				if err := act(token); errors.Is(err, taskqueue.ErrStale) {
					t.Errorf("with token %d: %v, want the token to be accepted", token, err)
				}
			}
			if got := stats(t, c).Token; got != 9007199254740001 {
				t.Errorf("the newest token is %d, want 9007199254740001", got)
			}
		})
	}
}

// reportSchedule adds a schedule named "report". Each payload is the time of its tick in Unix milliseconds.
func reportSchedule(every time.Duration) taskqueue.MaintainerOption {
	return taskqueue.WithCron("report", taskqueue.Every(every), func(tick time.Time) string { return fmt.Sprint(tick.UnixMilli()) })
}

// Each tick is added once, regardless of which leader adds it. This is guarantee Q7 in chaos/development.md.
func TestCron_AddsEachTickOnceWithOverlappingLeaders(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	// Two leaders overlap, so that one of them is stale at any moment. A third one follows.
	cron := reportSchedule(20 * time.Millisecond)
	first := lead(t, c, 7, cron)
	testkit.Eventually(t, "the first leader has added tasks", func() bool { return stats(t, c).Entries > 3 })
	_ = lead(t, c, 8, cron)
	if err := first(); !errors.Is(err, taskqueue.ErrStale) && !errors.Is(err, context.Canceled) {
		t.Errorf("the first leader: %v, want ErrStale", err)
	}
	testkit.Eventually(t, "the second leader has added tasks", func() bool { return stats(t, c).Entries > 10 })
	_ = lead(t, c, 9, cron)
	testkit.Eventually(t, "the third leader has added tasks", func() bool { return stats(t, c).Entries > 20 })
	checkTicks(t, c, 20)
}

// After an outage, the new leader adds the ticks that a schedule has missed, but only under two conditions: the schedule's
// definition is unchanged, and every leader since the last tick had that schedule.
func TestCron_CatchesUpOnlyIfScheduleIsUnchanged(t *testing.T) {
	const every, outage = 250 * time.Millisecond, 10 * time.Second
	const none, one, many = 0, 1, int(outage / every)
	tests := map[string]struct {
		change func(t *testing.T, c *redis.Client) // change runs after the first leader has stopped
		then   taskqueue.MaintainerOption
		most   int // for WithCatchUp
		late   int
	}{
		"the same schedule": {then: reportSchedule(every), most: taskqueue.DefaultCatchUp, late: many},
		"one late run":      {then: reportSchedule(every), most: 1, late: one},
		"another schedule":  {then: reportSchedule(every + time.Millisecond), most: taskqueue.DefaultCatchUp, late: none},
		"a schedule that was removed and added again": {func(t *testing.T, c *redis.Client) {
			stop := lead(t, c, 2)
			testkit.Eventually(t, "a leader without the schedule has started", func() bool { return stats(t, c).Token == 2 })
			_ = stop()
		}, reportSchedule(every), taskqueue.DefaultCatchUp, none},
		"the previous leader's version did not record schedules": {func(t *testing.T, c *redis.Client) {
			testkit.Must(t, c.Del(t.Context(), "tq:{mail}:schedules").Err())
		}, reportSchedule(every), taskqueue.DefaultCatchUp, many},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			c, lines := newClient(t), noticetest.Capture(t)
			stop := lead(t, c, 1, reportSchedule(every))
			testkit.Eventually(t, "the schedule has added a task", func() bool { return stats(t, c).Entries > 0 })
			_ = stop()
			testkit.Must(t, c.Del(t.Context(), tasksKey).Err())
			lastTick := time.Now().Add(-outage).UnixMilli()
			testkit.Must(t, c.HSet(t.Context(), cronKey, "report", lastTick).Err())
			if tc.change != nil {
				tc.change(t, c)
			}
			began := time.Now().UnixMilli()
			stop = lead(t, c, 3, tc.then, taskqueue.WithCatchUp(tc.most))
			late, current := 0, 0
			testkit.Eventually(t, "the schedule has added a current tick", func() bool {
				late, current = 0, 0
				for _, e := range c.XRange(t.Context(), tasksKey, "-", "+").Val() {
					var tick int64
					if _, err := fmt.Sscanf(fmt.Sprint(e.Values["payload"]), `"%d"`, &tick); err != nil {
						t.Fatal(err)
					}
					if tick < began {
						late++
					} else {
						current++
					}
				}
				return current > 0
			})
			_ = stop()
			most := tc.late
			if tc.late == many { // a busy machine prolongs the outage
				most = int((began-lastTick)/every.Milliseconds()) + 1
			}
			if late > most || late < tc.late-1 {
				t.Errorf("%d late runs, want %d", late, tc.late)
			}
			if changed := strings.Contains(lines.String(), "report of queue mail has changed"); changed != (name == "another schedule") {
				t.Errorf("the log is %q, want a line about a change only if the schedule has changed", lines.String())
			}
			reported := strings.Contains(lines.String(), "schedule report of queue mail has added")
			if tc.late != none && reported != (tc.late == many) {
				t.Errorf("with %d late runs, the log is %q", late, lines.String())
			}
		})
	}
}

// Two Maintainers with different schedules can share one leader term. The next leader must recognize both schedules and
// catch up on their missed ticks.
func TestCron_CatchesUpSchedulesOfTwoMaintainersInOneTerm(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	lead2 := func(token uint64) (stop func()) {
		first := lead(t, c, token, reportSchedule(time.Hour))
		second := lead(t, c, token, taskqueue.WithCron("other", taskqueue.Every(time.Hour), func(time.Time) string { return "0" }))
		return func() { _, _ = first(), second() }
	}
	stop := lead2(1)
	testkit.Eventually(t, "both schedules are recorded", func() bool { return c.HLen(t.Context(), cronKey).Val() == 2 })
	stop()
	before := time.Now().Add(-3 * time.Hour).UnixMilli()
	testkit.Must(t, c.HSet(t.Context(), cronKey, "report", before, "other", before).Err())
	lead2(2)
	testkit.Eventually(t, "both schedules have caught up", func() bool {
		late := make(map[any]int)
		for _, e := range c.XRange(t.Context(), tasksKey, "-", "+").Val() {
			late[e.Values["h:cron"]]++
		}
		return late["report"] >= 3 && late["other"] >= 3
	})
}

// checkTicks fails the test unless the stream contains every tick between the first and the last one exactly once, and none early.
func checkTicks(t testing.TB, c redis.UniversalClient, every int64) (ticks int) {
	t.Helper()
	var last int64
	for n, e := range c.XRange(context.Background(), tasksKey, "-", "+").Val() {
		var ms int64
		if _, err := fmt.Sscanf(fmt.Sprint(e.Values["payload"]), `"%d"`, &ms); err != nil {
			t.Fatalf("entry %v is no tick", e)
		}
		if n > 0 && ms != last+every {
			t.Errorf("after tick %d came %d", last, ms)
		}
		if entered, _, _ := parseMilliseconds(e.ID); entered < ms {
			t.Errorf("tick %d was added at %d, too early", ms, entered)
		}
		last = ms
		ticks++
	}
	return ticks
}

func parseMilliseconds(id string) (ms, number int64, err error) {
	_, err = fmt.Sscanf(id, "%d-%d", &ms, &number)
	return ms, number, err
}

// Trimming deletes no entry that a group still has to work on. This is guarantee Q9 in chaos/development.md.
func TestTrim_KeepsUnreadAndPendingEntries(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	const tasks = 1000
	for range tasks {
		publish(t, c, "p")
	}
	for _, group := range []string{"fast", "slow"} {
		testkit.Must(t, c.XGroupCreate(t.Context(), tasksKey, group, "0").Err())
	}
	q := newQueue(t, c)
	take := func(group string, n int64) (attempts []taskqueue.Attempt) {
		entries, err := q.Consume(t.Context(), taskqueue.ConsumeArgs{Stream: tasksKey, Group: group, Consumer: "one", Count: n})
		testkit.Must(t, err)
		for _, e := range entries {
			attempts = append(attempts, e.Attempt)
		}
		return attempts
	}
	finish := func(attempts []taskqueue.Attempt) {
		for _, a := range attempts {
			testkit.Must(t, q.Finish(t.Context(), a))
		}
	}
	left := func(token uint64) int64 {
		before := commandCalls(t, c, "xtrim")
		stop := lead(t, c, token)
		testkit.Eventually(t, "the leader has trimmed the stream", func() bool { return commandCalls(t, c, "xtrim") > before })
		_ = stop()
		return c.XLen(t.Context(), tasksKey).Val()
	}
	finish(take("fast", tasks))
	if n := left(1); n != tasks {
		t.Errorf("%d entries, though one group has read none", n)
	}
	attempts := take("slow", tasks)
	finish(attempts[:300])
	finish(attempts[301:])
	pending := attempts[300].ID
	if n := left(2); n < tasks-300 || n >= tasks {
		t.Errorf("%d entries, want at least %d, but fewer than all", n, tasks-300)
	}
	if len(c.XRange(t.Context(), tasksKey, pending, pending).Val()) != 1 {
		t.Error("the entry that is pending was trimmed")
	}
	finish(attempts[300:301])
	if n := left(3); n > 100 {
		t.Errorf("%d entries, want one block at most", n)
	}
}

func TestWithRetention_TrimsDeadLettersByAgeAndCount(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	for n := range 10 {
		id := fmt.Sprint(time.Now().Add(time.Duration(n-5)*time.Hour).UnixMilli(), "-1")
		testkit.Must(t, c.XAdd(t.Context(), &redis.XAddArgs{Stream: deadKey, ID: id, Values: []any{"payload", "p"}}).Err())
	}
	lead(t, c, 1, taskqueue.WithRetention(150*time.Minute, 0))
	testkit.Eventually(t, "the old dead letters are deleted", func() bool { return stats(t, c).Dead == 7 })
	lead(t, c, 2, taskqueue.WithRetention(0, 3))
	testkit.Eventually(t, "only three dead letters are left", func() bool { return stats(t, c).Dead == 3 })
}

// While a queue is paused, consumers neither read new tasks nor reclaim the tasks of dead consumers.
func TestPause_StopsDeliveryUntilResume(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	var l journal
	start(t, c, func(context.Context, taskqueue.Task[string]) error {
		l.add("run")
		return nil
	}, taskqueue.WithVisibility(visibility))
	publish(t, c, "before")
	testkit.Eventually(t, "the first task is done", func() bool { return idle(t, c) && len(l.all()) == 1 })
	change := func(to func(context.Context) (bool, error)) {
		t.Helper()
		for _, want := range []bool{true, false} {
			if changed, err := to(t.Context()); changed != want || err != nil {
				t.Errorf("changed: %v, %v, want %v", changed, err, want)
			}
		}
	}
	twice := func() { // waits for two polls, because the first may have started before the change
		before := commandCalls(t, c, "exists")
		testkit.Eventually(t, "the consumer has polled the pause flag twice", func() bool { return commandCalls(t, c, "exists") > before+1 })
	}
	change(inspector(t, c).Pause)
	twice()
	publish(t, c, "of a dead consumer")
	expire(t, c, takeAs(t, c, "dying"))
	publish(t, c, "new")
	twice()
	if s := stats(t, c); !s.Paused || len(l.all()) != 1 {
		t.Errorf("stats %+v, log %q; want a pause", s, l.all())
	}
	change(inspector(t, c).Resume)
	testkit.Eventually(t, "both tasks are done", func() bool { return idle(t, c) })
}

// If the server's clock jumps forward while a leader is running, the leader's schedules must not be delayed. To simulate the
// jump, the test subtracts an hour from the first server time that the leader reads. This is guarantee Q7 in
// chaos/development.md.
func TestCron_IsNotDelayedByServerClockStep(t *testing.T) {
	t.Parallel()
	c, reported := newClient(t), false
	stepped := client(t, c.Options())
	stepped.AddHook(commandHook(func(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
		err := next(ctx, cmd)
		if reply, is := cmd.(interface{ Val() any }); is && !reported && slices.Contains(cmd.Args(), any(cronKey)) {
			if list, is := reply.Val().([]any); is && len(list) == 3 {
				list[2] = list[2].(int64) - time.Hour.Milliseconds()
				reported = true
			}
		}
		return err
	}))
	stop := lead(t, stepped, 7, reportSchedule(20*time.Millisecond))
	testkit.Eventually(t, "the schedule has added tasks", func() bool { return c.XLen(t.Context(), tasksKey).Val() > 3 })
	_ = stop()
	if !reported {
		t.Error("no reply was altered, so the test did not reach its scenario")
	}
}

// If the server rejects a leader's fencing token, the Maintainer reports ErrStale to its error hook. Operators need to see
// this error: if the process campaigns for a different role (election lock) than the other processes, the queue may be left
// without a working Maintainer.
func TestMaintainer_ReportsStaleTokenToErrorHook(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	lead(t, c, 8)
	testkit.Eventually(t, "the first leader has started", func() bool { return stats(t, c).Token == 8 })
	reported := make(chan error, 1)
	lead(t, c, 7, taskqueue.WithMaintainerError(func(err error) { reported <- err }))
	if err := receive(t, reported); !errors.Is(err, taskqueue.ErrStale) {
		t.Errorf("the hook got %v, want ErrStale", err)
	}
}

func TestCron_EncodingErrorDoesNotBlockOtherSchedules(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	lead(t, c, 7,
		taskqueue.WithCron("bad", taskqueue.Every(10*time.Millisecond), func(time.Time) float64 { return math.NaN() }),
		taskqueue.WithCron("good", taskqueue.Every(10*time.Millisecond), func(time.Time) string { return "tick" }))
	testkit.Eventually(t, "the valid schedule has added a task", func() bool { return c.XLen(t.Context(), tasksKey).Val() > 0 })
}

// A delayed task for a consumer group that no longer exists loses its group field. Every group then runs it, including
// programs that read the stream directly.
func TestPromote_TaskOfDestroyedGroupGoesToAllGroups(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	testkit.Must(t, c.XGroupCreateMkStream(t.Context(), tasksKey, "workers", "0").Err())
	testkit.Must(t, c.ZAdd(t.Context(), delayedKey, redis.Z{Score: 1, Member: packed("payload", `"p"`, "group", "old")}).Err())
	lead(t, c, 1)
	testkit.Eventually(t, "the task is in the stream", func() bool { return c.XLen(t.Context(), tasksKey).Val() == 1 })
	if task := c.XRange(t.Context(), tasksKey, "-", "+").Val()[0]; len(task.Values) != 1 {
		t.Errorf("the task is %v, want only its payload", task.Values)
	}
}
