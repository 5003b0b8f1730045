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
	must(t, err)
	return p
}

func publish(t testing.TB, c redis.UniversalClient, task string, opts ...taskqueue.PublishOption) string {
	t.Helper()
	r, err := producer(t, c).Publish(t.Context(), task, opts...)
	must(t, err)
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

// payloads, ids and deliveries are handlers that log one thing of each task.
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
	must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- consumer.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("Run = %v, want the context's error", err)
		}
	})
	t.Cleanup(stop)
	return stop
}

// left returns how many tasks a queue has. It reads all keys in one step, since tasks move between them.
func left(t testing.TB, c redis.UniversalClient) (int64, error) {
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
	n, err := left(t, c)
	return err == nil && n == 0
}

// The handler's error determines what happens to the task.
func TestOutcomes(t *testing.T) {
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
		"skip, not later": {func(context.Context, taskqueue.Task[string]) error {
			return errors.Join(taskqueue.Later(time.Hour), taskqueue.Skip(broken))
		}, 1, "skip", "the handler postponed the task by 1h0m0s\nbroken"},
		"a panic":        {func(context.Context, taskqueue.Task[string]) error { panic("boo") }, 3, "max_retries", "the handler panicked: boo"},
		"the end of all": {func(context.Context, taskqueue.Task[string]) error { runtime.Goexit(); return nil }, 3, "max_retries", "the handler called runtime.Goexit"},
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
			await(t, "an outcome", func() bool { return idle(t, c) })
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
func TestUndecodableEntriesAreSetAside(t *testing.T) {
	c := newClient(t)
	var l journal
	must(t, c.XAdd(t.Context(), &redis.XAddArgs{Stream: tasksKey, Values: []any{"payload", "{not json"}}).Err())
	must(t, c.XAdd(t.Context(), &redis.XAddArgs{Stream: tasksKey, Values: []any{"something", "else"}}).Err())
	publish(t, c, "good")
	start(t, c, l.payloads)
	await(t, "the good one", func() bool { return idle(t, c) })
	if l.count("good") != 1 || len(l.all()) != 1 {
		t.Errorf("handled %q, want the good one", l.all())
	}
	dead := c.XRange(t.Context(), deadKey, "-", "+").Val() // what has no payload is no task and has no retries
	if len(dead) != 2 || dead[0].Values["something"] != "else" || dead[0].Values["reason"] != "decode" ||
		dead[1].Values["payload"] != "{not json" || dead[1].Values["reason"] != "decode" || dead[1].Values["retry_count"] != fmt.Sprint(taskqueue.DefaultRetries) {
		t.Errorf("dead letters %v, want the two others", dead)
	}
}

// An entry with more fields than a script can copy becomes a dead letter, too.
func TestAWideEntryIsSetAside(t *testing.T) {
	c := newClient(t)
	fields := make([]any, 20_000)
	for i := range fields {
		fields[i] = i
	}
	must(t, c.XAdd(t.Context(), &redis.XAddArgs{Stream: tasksKey, Values: fields}).Err())
	start(t, c, doNothing)
	await(t, "the entry to be set aside", func() bool { return idle(t, c) })
	letters, err := inspector(t, c).Dead(t.Context(), "", 10)
	must(t, err)
	if len(letters) != 1 || letters[0].Reason != "decode" || !strings.HasPrefix(letters[0].Payload, "0\n1\n2\n") {
		t.Errorf("%d dead letters, want one with all fields", len(letters))
	}
}

// A server that is out of memory takes all outcomes, or it would never have free memory again.
func TestAFullServerIsDrained(t *testing.T) {
	c := newClient(t)
	var l journal
	for _, task := range []string{"bad", "again", "good"} {
		publish(t, c, task)
	}
	later := publish(t, c, "later")
	for range 2 {
		publish(t, c, "keyed", taskqueue.OneAtATime("ada"))
	}
	publish(t, c, "unique", taskqueue.Unique("k"))
	must(t, c.ConfigSet(t.Context(), "maxmemory", "1").Err()) // there is no group yet
	for _, option := range []taskqueue.PublishOption{taskqueue.OneAtATime("ada"), taskqueue.OneAtATime("bob"), taskqueue.Unique("other")} {
		if _, err := producer(t, c).Publish(t.Context(), "too many", option); err == nil {
			t.Error("a full server accepts a task")
		}
	}
	start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
		switch {
		case task.Payload == "bad":
			return taskqueue.Skip(errors.New("no"))
		case task.Payload == "again" && task.Retries == 0:
			return taskqueue.RetryAfter(0, errors.New("no"))
		case task.Payload == "later" && task.Retries == 0:
			return taskqueue.RetryAfter(time.Millisecond, errors.New("no"))
		}
		return nil
	}, taskqueue.WithHooks(l.hooks()))
	await(t, "all outcomes", func() bool {
		s := stats(t, c)
		return s.Entries+s.Delayed+s.InTurn == 0 && s.Dead == 1 && l.count("done "+later) == 1
	})
	if l.count("error settle")+l.count("error move") > 0 {
		t.Errorf("log %q, want no outcome refused", l.all())
	}
}

// An outcome that the server refuses does not delay others. Each task here waits until the server has the outcome of the
// previous one.
func TestARefusedOutcomeDelaysNoOther(t *testing.T) {
	const tasks = 60
	c := newClient(t)
	var l journal
	must(t, c.Set(t.Context(), deadKey, "no stream, so it takes no dead letters", 0).Err())
	publish(t, c, "bad")
	for range tasks {
		publish(t, c, "good")
	}
	told := make(chan struct{}, tasks+1)
	told <- struct{}{}
	hooks := l.hooks()
	hooks.Done = func(taskqueue.DoneEvent) { told <- struct{}{} }
	start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
		if task.Payload == "bad" {
			return taskqueue.Skip(errors.New("no"))
		}
		<-told
		return nil
	}, taskqueue.WithConcurrency(1), taskqueue.WithPrefetch(0), taskqueue.WithHooks(hooks))
	await(t, "the good ones", func() bool { return c.XLen(t.Context(), tasksKey).Val() == 1 })
	if l.count("error settle") == 0 {
		t.Error("the server took everything, so this proves nothing")
	}
	must(t, c.Del(t.Context(), deadKey).Err())
	await(t, "the bad one", func() bool { return idle(t, c) && stats(t, c).Dead == 1 })
}

// A task that takes longer than the visibility timeout stays with its worker.
func TestLongTasksAreNotStolen(t *testing.T) {
	const visibility = time.Second // long enough for extensions to arrive in time on a busy machine
	c := newClient(t)
	var l journal
	publish(t, c, "p")
	handle := func(ctx context.Context, _ taskqueue.Task[string]) error {
		l.add("run")
		select {
		case <-time.After(2 * visibility):
		case <-ctx.Done():
			l.add("ended: %v", context.Cause(ctx))
		}
		return nil
	}
	for range 2 {
		start(t, c, handle, taskqueue.WithVisibility(visibility), taskqueue.WithReclaim(taskqueue.MinReclaim))
	}
	await(t, "the outcome", func() bool { return idle(t, c) })
	if all := l.all(); len(all) != 1 {
		t.Errorf("log %q, want one run to the end", all)
	}
}

// A consumer that restarts under the same name resumes its tasks.
func TestAConsumerComesBack(t *testing.T) {
	c := newClient(t)
	var l journal
	publish(t, c, "p")
	takeAs(t, c, "me")
	start(t, c, l.deliveries, taskqueue.WithName("me")) // the default visibility timeout is longer than this test
	await(t, "the outcome", func() bool { return idle(t, c) })
	if l.count("run 2") != 1 {
		t.Errorf("log %q, want one run, the second delivery", l.all())
	}
}

// Q8. A consumer that stops lets running tasks finish, gives back those that have not started, and cancels those that
// exceed the grace period.
func TestStopping(t *testing.T) {
	c := newClient(t)
	var l journal
	for range 5 {
		publish(t, c, "p")
	}
	stop := start(t, c, func(ctx context.Context, _ taskqueue.Task[string]) error {
		l.add("run")
		<-ctx.Done()
		l.add("%v", context.Cause(ctx))
		return ctx.Err()
	}, taskqueue.WithConcurrency(2), taskqueue.WithGrace(20*time.Millisecond), taskqueue.WithHooks(l.hooks()))
	await(t, "two runs", func() bool { return l.count("run") == 2 })
	stop()
	if n := l.count(taskqueue.ErrStopping.Error()); n != 2 {
		t.Errorf("log %q, want two tasks cut short", l.all())
	}
	groups := c.XInfoGroups(t.Context(), tasksKey).Val()
	if n := c.XLen(t.Context(), tasksKey).Val(); n != 5 || groups[0].Pending != 0 || groups[0].Consumers != 0 {
		t.Errorf("the stream has %d tasks, the group %+v; want 5, none pending, no consumer", n, groups[0])
	}
	for _, e := range c.XRange(t.Context(), tasksKey, "-", "+").Val() {
		if e.Values["retry_count"] != "0" {
			t.Errorf("entry %v counts a retry that was none", e)
		}
	}
}

// An idle consumer stops at once, even while it waits on the server.
func TestAnIdleConsumerStopsAtOnce(t *testing.T) {
	c := newClient(t)
	stop := start(t, c, doNothing, taskqueue.WithReclaim(time.Hour))
	awaitBlocked(t, c, 1)
	began := time.Now()
	stop()
	if took := time.Since(began); took > 3*time.Second {
		t.Errorf("Run returned after %v", took)
	}
}

// awaitBlocked waits until so many consumers wait for tasks.
func awaitBlocked(t *testing.T, c redis.UniversalClient, consumers int) {
	t.Helper()
	await(t, "consumers to wait for tasks", func() bool {
		return strings.Contains(c.Info(t.Context(), "clients").Val(), fmt.Sprintf("blocked_clients:%d\r", consumers))
	})
}

// Q9. A consumer does not leave the group while it has entries that it does not know of: they would be lost.
func TestNobodyLeavesWithTasks(t *testing.T) {
	c := newClient(t)
	var l journal
	begun := make(chan struct{})
	stop := start(t, c, func(context.Context, taskqueue.Task[string]) error {
		close(begun)
		// Another reader uses the same name.
		_, err := newQueue(t, c).Consume(t.Context(), taskqueue.ConsumeArgs{Stream: tasksKey, Group: taskqueue.DefaultGroup, Consumer: "me", Count: 1, Block: time.Minute})
		return err
	}, taskqueue.WithName("me"), taskqueue.WithConcurrency(1), taskqueue.WithPrefetch(0), taskqueue.WithHooks(l.hooks()))
	first := publish(t, c, "p")
	<-begun
	publish(t, c, "q")
	stop()
	if s := stats(t, c); l.count("done "+first) != 1 || s.Groups[0].Pending != 1 || s.Groups[0].Consumers != 1 {
		t.Errorf("the group is %+v, want one consumer with what it has", s.Groups[0])
	}
}

// Of the tasks that may have killed two consumers, a third consumer runs only one at a time.
func TestOneSuspectAtATime(t *testing.T) {
	c := newClient(t)
	q := newQueue(t, c)
	for range 6 {
		publish(t, c, "p")
	}
	entries, err := q.Consume(t.Context(), taskqueue.ConsumeArgs{Stream: tasksKey, Group: taskqueue.DefaultGroup, Consumer: "dead", Count: 6})
	must(t, err)
	for n, e := range entries {
		deliveries := 2 - n/4 // the last two are not suspects
		must(t, c.Do(t.Context(), "XCLAIM", tasksKey, taskqueue.DefaultGroup, "dead", 0, e.ID, "IDLE", 60_000, "RETRYCOUNT", deliveries, "JUSTID").Err())
	}
	var l journal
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
	}, taskqueue.WithReclaim(taskqueue.MinReclaim))
	await(t, "all of them", func() bool { return idle(t, c) })
	if most.Load() != 1 || l.count("suspect") != 4 || l.count("other") != 2 {
		t.Errorf("%d suspects at a time; log %q", most.Load(), l.all())
	}
	stream, err := c.XInfoStream(t.Context(), tasksKey).Result()
	must(t, err)
	if last := entries[len(entries)-1].ID; stream.LastGeneratedID != last {
		t.Error("suspects were taken together, and given back: had their consumer died first, all would have been blamed")
	}
}

// Prefetched tasks that wait behind long ones are given back, so that other consumers run them.
func TestNothingWaitsBehindLongTasks(t *testing.T) {
	c := newClient(t)
	var l journal
	blocked := make(chan struct{})
	handle := func(_ context.Context, task taskqueue.Task[string]) error {
		if task.Payload == "long" {
			<-blocked
		}
		l.add("%s", task.Payload)
		return nil
	}
	one := start(t, c, handle, taskqueue.WithConcurrency(2), taskqueue.WithHooks(l.hooks()))
	for range 100 {
		publish(t, c, "warm")
	}
	await(t, "an idea of how long tasks take", func() bool { return l.count("warm") == 100 })
	tasks := []string{"long", "long"}
	for range 20 {
		tasks = append(tasks, "short")
	}
	_, err := producer(t, c).PublishMany(t.Context(), tasks)
	must(t, err)
	await(t, "all of them with the first one", func() bool {
		s := stats(t, c)
		return s.Groups[0].Pending == 22
	})
	two := start(t, c, handle)
	await(t, "the short ones", func() bool { return l.count("short") == 20 })
	close(blocked)
	await(t, "the long ones", func() bool { return idle(t, c) })
	one()
	two()
	if l.count("long") != 2 || l.count("short") != 20 {
		t.Errorf("log %q, want each task once", l.all())
	}
}

func TestATaskThatTakesTooLong(t *testing.T) {
	c := newClient(t)
	var l journal
	publish(t, c, "p", taskqueue.MaxRetries(1))
	start(t, c, func(ctx context.Context, _ taskqueue.Task[string]) error {
		<-ctx.Done()
		l.add("%v", context.Cause(ctx))
		return ctx.Err()
	}, taskqueue.WithTaskTimeout(time.Millisecond))
	await(t, "the end", func() bool { return stats(t, c).Dead == 1 })
	if n := l.count(context.DeadlineExceeded.Error()); n != 2 {
		t.Errorf("log %q, want two tries", l.all())
	}
}
