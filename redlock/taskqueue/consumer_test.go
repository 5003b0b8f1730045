package taskqueue_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

const queue = "mail"

// Keys of the queue.
const (
	tasksKey   = "tq:{mail}:tasks"
	deadKey    = "tq:{mail}:dead"
	delayedKey = "tq:{mail}:delayed"
	cronKey    = "tq:{mail}:cron"
)

func producer(t testing.TB, c redis.UniversalClient, opts ...taskqueue.ProducerOption) *taskqueue.Producer[string] {
	t.Helper()
	p, err := taskqueue.NewProducer[string](c, queue, opts...)
	testkit.Must(t, err)
	return p
}

func publish(t testing.TB, c redis.UniversalClient, task string, opts ...taskqueue.PublishOption) string {
	t.Helper()
	r, err := producer(t, c).Publish(t.Context(), task, opts...)
	testkit.Must(t, err)
	return r.ID
}

// A journal collects lines from handlers and hooks.
type journal struct {
	mu    sync.Mutex
	lines []string
}

func (l *journal) add(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, fmt.Sprintf(format, args...))
}

func (l *journal) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]string(nil), l.lines...)
}

func (l *journal) count(line string) (n int) {
	for _, each := range l.all() {
		if each == line {
			n++
		}
	}
	return n
}

// payloads, ids and deliveries are handlers that record the payload, the ID or the delivery count of each task.
func (l *journal) payloads(_ context.Context, task taskqueue.Task[string]) error {
	l.add("%s", task.Payload)
	return nil
}

func (l *journal) ids(_ context.Context, task taskqueue.Task[string]) error {
	l.add("%s", task.ID)
	return nil
}

func (l *journal) deliveries(_ context.Context, task taskqueue.Task[string]) error {
	l.add("run %d", task.Deliveries)
	return nil
}

// hooks returns hooks that log every event.
func (l *journal) hooks() taskqueue.Hooks {
	return taskqueue.Hooks{
		Done:      func(e taskqueue.DoneEvent) { l.add("done %s", e.Task) },
		Failed:    func(e taskqueue.FailedEvent) { l.add("%v %s", e.Result, e.Task) },
		Lost:      func(e taskqueue.LostEvent) { l.add("lost %s", e.Task) },
		Refused:   func(e taskqueue.RefusedEvent) { l.add("refused %s", e.Task) },
		Reclaimed: func(e taskqueue.ReclaimedEvent) { l.add("reclaimed %s", e.Task) },
		Poisoned:  func(e taskqueue.PoisonedEvent) { l.add("poisoned %s", e.Attempt.ID) },
		Deleted:   func(e taskqueue.DeletedEvent) { l.add("deleted %s", e.ID) },
		Released:  func(e taskqueue.ReleasedEvent) { l.add("released %s", e.Task) },
		Error:     func(e taskqueue.ErrorEvent) { l.add("error %s", e.Op) },
	}
}

// start runs a consumer until stop is called or the test ends.
func start[T any](t testing.TB, c redis.UniversalClient, h taskqueue.Handler[T], opts ...taskqueue.ConsumerOption) (stop func()) {
	t.Helper()
	opts = append([]taskqueue.ConsumerOption{taskqueue.WithReclaim(50 * time.Millisecond), taskqueue.WithBackoff(0, 0)}, opts...)
	consumer, err := taskqueue.NewConsumer(c, queue, h, opts...)
	testkit.Must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- consumer.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		select {
		case err := <-ended:
			if !errors.Is(err, context.Canceled) {
				t.Errorf("Run = %v, want the context's error", err)
			}
		case <-time.After(waitLimit):
			t.Errorf("Run has not returned %v after its context was canceled", waitLimit)
		}
	})
	t.Cleanup(stop)
	return stop
}

// tasksLeft returns how many tasks a queue has. It reads the stream and the delayed tasks in one transaction, because tasks
// move between them.
func tasksLeft(t testing.TB, c redis.UniversalClient) (int64, error) {
	t.Helper()
	var entries, delayed *redis.IntCmd
	_, err := c.TxPipelined(t.Context(), func(tx redis.Pipeliner) error {
		entries, delayed = tx.XLen(t.Context(), tasksKey), tx.ZCard(t.Context(), delayedKey)
		return nil
	})
	if err != nil {
		return 0, err
	}
	return entries.Val() + delayed.Val(), nil
}

// idle reports whether a queue has no tasks left.
func idle(t testing.TB, c redis.UniversalClient) bool {
	t.Helper()
	n, err := tasksLeft(t, c)
	return err == nil && n == 0
}

// The handler's error determines what happens to the task.
func TestConsumer_AcksRetriesOrDeadLettersDependingOnHandlerError(t *testing.T) {
	t.Parallel()
	broken := errors.New("broken")
	tests := map[string]struct {
		handle taskqueue.Handler[string]
		runs   int
		reason any
		err    any
	}{
		"nil":           {func(context.Context, taskqueue.Task[string]) error { return nil }, 1, nil, nil},
		"an error":      {func(context.Context, taskqueue.Task[string]) error { return broken }, 3, "max_retries", "broken"},
		"skip":          {func(context.Context, taskqueue.Task[string]) error { return taskqueue.Skip(broken) }, 1, "skip", "broken"},
		"retry at once": {func(context.Context, taskqueue.Task[string]) error { return taskqueue.RetryAfter(0, broken) }, 3, "max_retries", "broken"},
		"Skip overrides Later": {func(context.Context, taskqueue.Task[string]) error {
			return errors.Join(taskqueue.Later(time.Hour), taskqueue.Skip(broken))
		}, 1, "skip", "the handler postponed the task by 1h0m0s\nbroken"},
		"a panic":        {func(context.Context, taskqueue.Task[string]) error { panic("boo") }, 3, "max_retries", "the handler panicked: boo"},
		"runtime.Goexit": {func(context.Context, taskqueue.Task[string]) error { runtime.Goexit(); return nil }, 3, "max_retries", "the handler called runtime.Goexit"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			c := newClient(t)
			var l journal
			id := publish(t, c, "p")
			start(t, c, func(ctx context.Context, task taskqueue.Task[string]) error {
				l.add("run %s %d", task.ID, task.Retries)
				return tc.handle(ctx, task)
			}, taskqueue.WithMaxRetries(2), taskqueue.WithConcurrency(1), taskqueue.WithHooks(l.hooks()))
			testkit.Eventually(t, "the task is done or dead-lettered", func() bool { return idle(t, c) })
			for n := range tc.runs {
				if l.count(fmt.Sprintf("run %s %d", id, n)) != 1 {
					t.Errorf("log %q, want try %d once", l.all(), n)
				}
			}
			dead := c.XRange(t.Context(), deadKey, "-", "+").Val()
			if tc.reason == nil {
				if len(dead) != 0 {
					t.Errorf("dead letters %v, want none", dead)
				}
				return
			}
			if len(dead) != 1 || dead[0].Values["reason"] != tc.reason || dead[0].Values["error"] != tc.err || dead[0].Values["task"] != id {
				t.Errorf("dead letters %v, want one with reason %v and error %v", dead, tc.reason, tc.err)
			}
		})
	}
}

// Entries that no consumer can decode become dead letters once their retries are used up, and do not delay others.
func TestConsumer_DeadLettersUndecodableEntries(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	var l journal
	testkit.Must(t, c.XAdd(t.Context(), &redis.XAddArgs{Stream: tasksKey, Values: []any{"payload", "{not json"}}).Err())
	testkit.Must(t, c.XAdd(t.Context(), &redis.XAddArgs{Stream: tasksKey, Values: []any{"something", "else"}}).Err())
	publish(t, c, "good")
	start(t, c, l.payloads)
	testkit.Eventually(t, "the queue is empty", func() bool { return idle(t, c) })
	if l.count("good") != 1 || len(l.all()) != 1 {
		t.Errorf("handled %q, want the good one", l.all())
	}
	dead := c.XRange(t.Context(), deadKey, "-", "+").Val() // an entry without a payload is dead-lettered without retries
	if len(dead) != 2 || dead[0].Values["something"] != "else" || dead[0].Values["reason"] != "decode" ||
		dead[1].Values["payload"] != "{not json" || dead[1].Values["reason"] != "decode" || dead[1].Values["retry_count"] != fmt.Sprint(taskqueue.DefaultRetries) {
		t.Errorf("dead letters %v, want the two others", dead)
	}
}

// An entry with more fields than a Lua script can pass to XADD is still dead-lettered, with all fields packed into the
// payload.
func TestConsumer_DeadLettersEntryWithTooManyFields(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	fields := make([]any, 20_000)
	for i := range fields {
		fields[i] = i
	}
	testkit.Must(t, c.XAdd(t.Context(), &redis.XAddArgs{Stream: tasksKey, Values: fields}).Err())
	start(t, c, doNothing)
	testkit.Eventually(t, "the entry is dead-lettered", func() bool { return idle(t, c) })
	letters, err := inspector(t, c).Dead(t.Context(), "", 10)
	testkit.Must(t, err)
	if len(letters) != 1 || letters[0].Reason != "decode" || !strings.HasPrefix(letters[0].Payload, "0\n1\n2\n") {
		t.Errorf("%d dead letters, want one with all fields", len(letters))
	}
}

// While Redis rejects the outcome of one task, the outcomes of other tasks are stored without delay. Each handler here waits
// until the outcome of the previous task is stored, so any delay would add up.
func TestConsumer_TaskResultRejectedByRedisDoesNotDelayOtherAcks(t *testing.T) {
	t.Parallel()
	const tasks = 60
	c := newClient(t)
	var l journal
	testkit.Must(t, c.Set(t.Context(), deadKey, "no stream, so it takes no dead letters", 0).Err())
	publish(t, c, "bad")
	for range tasks {
		publish(t, c, "good")
	}
	reported := make(chan struct{}, tasks+1)
	reported <- struct{}{}
	hooks := l.hooks()
	hooks.Done = func(taskqueue.DoneEvent) { reported <- struct{}{} }
	start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
		if task.Payload == "bad" {
			return taskqueue.Skip(errors.New("no"))
		}
		<-reported
		return nil
	}, taskqueue.WithConcurrency(1), taskqueue.WithPrefetch(0), taskqueue.WithHooks(hooks))
	testkit.Eventually(t, "the good tasks are done", func() bool { return c.XLen(t.Context(), tasksKey).Val() == 1 })
	if l.count("error settle") == 0 {
		t.Error("the server rejected no outcome, so the test did not reach its scenario")
	}
	testkit.Must(t, c.Del(t.Context(), deadKey).Err())
	testkit.Eventually(t, "the bad task is dead-lettered", func() bool { return idle(t, c) && stats(t, c).Dead == 1 })
}

// A task that runs for longer than the visibility timeout is not redelivered, because its consumer extends the timeout.
func TestConsumer_ExtendsVisibilityOfLongTask(t *testing.T) {
	simulate(t, func(t *testing.T, _ *simulation, c *redis.Client) {
		const visibility = 10 * time.Second
		var l journal
		publish(t, c, "p")
		handle := func(ctx context.Context, _ taskqueue.Task[string]) error {
			l.add("run")
			select {
			case <-time.After(visibility * 3 / 2):
			case <-ctx.Done():
				l.add("ended: %v", context.Cause(ctx))
			}
			return nil
		}
		for range 2 {
			start(t, c, handle, taskqueue.WithVisibility(visibility), taskqueue.WithReclaim(time.Second))
		}
		testkit.Eventually(t, "the task is done", func() bool { return idle(t, c) })
		if all := l.all(); len(all) != 1 {
			t.Errorf("log %q, want one run to the end", all)
		}
	})
}

// A consumer that restarts under the same name resumes its tasks.
func TestConsumer_ResumesOwnTasksAfterRestart(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	var l journal
	publish(t, c, "p")
	takeAs(t, c, "me")
	start(t, c, l.deliveries, taskqueue.WithName("me")) // the default visibility timeout is longer than this test
	testkit.Eventually(t, "the task is done", func() bool { return idle(t, c) })
	if l.count("run 2") != 1 {
		t.Errorf("log %q, want one run, the second delivery", l.all())
	}
}

// awaitBlocked waits until the given number of consumers are blocked in a read.
func awaitBlocked(t *testing.T, c redis.UniversalClient, consumers int) {
	t.Helper()
	testkit.Eventually(t, "the consumers are blocked in a read", func() bool {
		return strings.Contains(c.Info(t.Context(), "clients").Val(), fmt.Sprintf("blocked_clients:%d\r", consumers))
	})
}

// Prefetched tasks that wait behind long ones are released, so that other consumers can run them.
func TestPrefetch_ReleasesTasksStuckBehindLongOnes(t *testing.T) {
	simulate(t, func(t *testing.T, _ *simulation, c *redis.Client) {
		var l journal
		blocked := make(chan struct{})
		handle := func(_ context.Context, task taskqueue.Task[string]) error {
			if task.Payload == "long" {
				<-blocked
			}
			l.add("%s", task.Payload)
			return nil
		}
		one := start(t, c, handle, taskqueue.WithConcurrency(2))
		for range 100 {
			publish(t, c, "warm")
		}
		testkit.Eventually(t, "the warm-up tasks have shown the consumer that tasks are short", func() bool { return l.count("warm") == 100 })
		tasks := []string{"long", "long"}
		for range 20 {
			tasks = append(tasks, "short")
		}
		_, err := producer(t, c).PublishMany(t.Context(), tasks)
		testkit.Must(t, err)
		testkit.Eventually(t, "the first consumer has fetched all tasks", func() bool {
			return stats(t, c).Groups[0].Pending == 22
		})
		two := start(t, c, handle)
		testkit.Eventually(t, "the short tasks are done", func() bool { return l.count("short") == 20 })
		close(blocked)
		testkit.Eventually(t, "the long tasks are done", func() bool { return idle(t, c) })
		one()
		two()
		if l.count("long") != 2 || l.count("short") != 20 {
			t.Errorf("log %q, want each task once", l.all())
		}
	})
}

func TestWithTaskTimeout_CancelsHandlerAndRetries(t *testing.T) {
	simulate(t, func(t *testing.T, _ *simulation, c *redis.Client) {
		var l journal
		publish(t, c, "p", taskqueue.MaxRetries(1))
		start(t, c, func(ctx context.Context, _ taskqueue.Task[string]) error {
			<-ctx.Done()
			l.add("%v", context.Cause(ctx))
			return ctx.Err()
		}, taskqueue.WithTaskTimeout(time.Millisecond))
		testkit.Eventually(t, "the task is dead-lettered", func() bool { return stats(t, c).Dead == 1 })
		if n := l.count(context.DeadlineExceeded.Error()); n != 2 {
			t.Errorf("log %q, want two tries", l.all())
		}
	})
}

// A task's stream entry is deleted while its handler runs. The consumer must not conclude that another consumer has finished
// the task. The test lets the consumer extend the visibility timeout first, because on Redis 7 and later that extension
// removes the deleted entry from the pending list.
func TestConsumer_DeletedEntryIsNotReportedAsLost(t *testing.T) {
	t.Parallel()
	const visibility = stallProofVisibility
	outcomes := map[string]struct {
		err  error
		want string
	}{"done": {nil, "done"}, "failed": {errors.New("no"), "none"}}
	for name, tc := range outcomes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			quorumtest.WatchStalls(t).Run(t, 3, func(trial *quorumtest.Trial) {
				c := newClient(t)
				var l journal
				id := publish(t, c, "p")
				begun, end := make(chan struct{}), make(chan struct{})
				start(t, c, func(ctx context.Context, _ taskqueue.Task[string]) error {
					close(begun)
					select {
					case <-end:
					case <-ctx.Done():
					}
					return tc.err
				}, taskqueue.WithVisibility(visibility), taskqueue.WithHooks(l.hooks()))
				receive(t, begun)
				_, err := c.TxPipelined(t.Context(), func(both redis.Pipeliner) error { // only the first extension after XDEL runs XCLAIM on the entry
					both.XDel(t.Context(), tasksKey, id)
					return both.ConfigResetStat(t.Context()).Err()
				})
				testkit.Must(t, err)
				testkit.Eventually(t, "the visibility timeout was extended", func() bool { return commandCalls(t, c, "xclaim") > 0 || len(l.all()) > 0 })
				<-time.After(visibility * 3 / 2) // let further extensions happen and the visibility timeout pass
				close(end)
				testkit.Eventually(t, "the outcome is reported", func() bool { return len(l.all()) > 0 })
				if all := l.all(); len(all) != 1 || all[0] != tc.want+" "+id { // after stalls, the task is rightly lost
					trial.Miss(visibility/8, "log %q, want only %q", all, tc.want+" "+id)
				}
			})
		})
	}
	c := newClient(t)
	q, a := deliverOne(t, c)
	testkit.Must(t, c.XDel(t.Context(), "tasks", a.ID).Err())
	err := q.Extend(t.Context(), a)
	if err == nil { // before Redis 7
		_, err = q.Fail(t.Context(), a, failure())
	}
	if !errors.Is(err, taskqueue.ErrDeleted) {
		t.Errorf("a deleted entry: %v, want ErrDeleted", err)
	}
}

// A handler can return Later any number of times without using up the task's retries or deliveries. Here the task was first
// delivered to a consumer that died, so its delivery count is 2. Later resets the count to 1.
func TestLater_UsesNoRetriesOrDeliveries(t *testing.T) {
	t.Parallel()
	const times = 3 // more than the maximum number of deliveries
	c := newClient(t)
	var l, events journal
	id := publish(t, c, "p", taskqueue.MaxRetries(0))
	expire(t, c, takeAs(t, c, "dead"))
	start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
		l.add("retries %d, deliveries %d", task.Retries, task.Deliveries)
		if len(l.all()) <= times {
			return fmt.Errorf("the customer is busy: %w", taskqueue.Later(time.Duration(len(l.all())%2)*time.Millisecond))
		}
		return nil
	}, taskqueue.WithVisibility(visibility), taskqueue.WithReclaim(taskqueue.MinReclaim), taskqueue.WithMaxDeliveries(2),
		taskqueue.WithHooks(events.hooks()))
	testkit.Eventually(t, "the task is done", func() bool { return idle(t, c) })
	if events.count("reclaimed "+id) != 1 || l.count("retries 0, deliveries 2") != 1 || l.count("retries 0, deliveries 1") != times || stats(t, c).Dead != 0 {
		t.Errorf("log %q, events %q, and %d dead letters; want one redelivery, then first deliveries without retries, and no dead letter", l.all(), events.all(), stats(t, c).Dead)
	}
}

// Without a Maintainer, consumers delete the entries that all groups have finished, and remove consumers that died long ago.
// A group that is created later therefore runs no old tasks.
func TestConsumer_TrimsFinishedEntriesWithoutMaintainer(t *testing.T) {
	t.Parallel()
	const tasks = 250
	c := newClient(t)
	ctx := t.Context()
	i := inspector(t, c)
	for _, group := range []string{taskqueue.DefaultGroup, "audit"} {
		if created, err := i.CreateGroup(ctx, group, taskqueue.AllTasks); !created || err != nil {
			t.Fatalf("CreateGroup() = %v, %v; want true", created, err)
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
	testkit.Eventually(t, "both groups have finished all tasks", func() bool {
		groups, err := c.XInfoGroups(ctx, tasksKey).Result()
		testkit.Must(t, err)
		return runs.Load() == 2*tasks && groups[0].Pending+groups[1].Pending == 0
	})
	start(t, c, doNothing) // a new consumer cleans up when it starts, so the test need not wait a minute
	testkit.Eventually(t, "the finished entries are deleted", func() bool { return c.XLen(ctx, tasksKey).Val() == 0 })
}
