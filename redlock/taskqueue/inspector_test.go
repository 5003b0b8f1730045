package taskqueue_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// addDead adds dead letters.
func addDead(t *testing.T, c redis.UniversalClient, n int, reason, payload string) {
	t.Helper()
	pipe := c.Pipeline()
	for range n {
		pipe.XAdd(t.Context(), &redis.XAddArgs{Stream: deadKey, Values: []any{"payload", payload, "retry_count", "5", "reason", reason}})
	}
	_, err := pipe.Exec(t.Context())
	testkit.Must(t, err)
}

func TestQueues_ListsOnlyQueuesWithPrefix(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	for _, key := range []string{
		"tq:{tasks only}:tasks", "tq:{dead only}:dead", "tq:{a\nb}:delayed", "tq:{led}:fence", "tq:{planned}:cron",
		"tq:{paused}:paused", "ab[1]*:{mine}:tasks", "{x}:tasks", // the keys up to here belong to queues; the rest do not
		"tq:{gone}:dedupe:k", "tq:{gone}:dedupe:}:tasks", "tq:tasks", "tq:{}:tasks", "other", "tq:{x}:tasks2", "ab1:{x}:tasks",
	} {
		testkit.Must(t, c.Set(t.Context(), key, "", 0).Err())
	}
	for prefix, want := range map[string][]string{
		"tq:":     {"a\nb", "dead only", "led", "paused", "planned", "tasks only"},
		"ab[1]*:": {"mine"},
		"":        {"x"},
		"none:":   nil,
	} {
		if got, err := taskqueue.Queues(t.Context(), c, taskqueue.WithPrefix(prefix)); err != nil || !slices.Equal(got, want) {
			t.Errorf("Queues() with prefix %q = %q, %v; want %q", prefix, got, err, want)
		}
	}
	for name, want := range map[string]bool{"led": true, "gone": false, "mine": false} {
		i, err := taskqueue.NewInspector(c, name)
		testkit.Must(t, err)
		if got, err := i.Exists(t.Context()); got != want || err != nil {
			t.Errorf("%s exists: %v, %v; want %v", name, got, err, want)
		}
	}
}

// Find locates a task by its ID in every state. Waiting, Running, Delayed and Consumers list the tasks and the consumers
// that hold them.
func TestInspector_FindsAndListsTasksInEveryState(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	i := inspector(t, c)
	if waiting, err := i.Waiting(t.Context(), "workers", 10); len(waiting) != 0 || err != nil {
		t.Errorf("Waiting() on a missing queue = %v, %v; want none", waiting, err)
	}
	if running, err := i.Running(t.Context(), "workers", 10); len(running) != 0 || err != nil {
		t.Errorf("Running() on a missing queue = %v, %v; want none", running, err)
	}
	publish(t, c, "before there is a group")
	if waiting, err := i.Waiting(t.Context(), "workers", 10); len(waiting) != 1 || err != nil {
		t.Errorf("Waiting() = %v, %v; want one task", waiting, err)
	}
	begun, end := make(chan string), make(chan struct{})
	consume := func(_ context.Context, task taskqueue.Task[string]) error {
		switch task.Payload {
		case "dead":
			return taskqueue.Skip(errors.New("no"))
		case "fails":
			return taskqueue.RetryAfter(time.Hour, errors.New("not yet"))
		case "runs":
			begun <- task.Attempt.Consumer
			<-end
		}
		return nil
	}
	stop := start(t, c, consume, taskqueue.WithConcurrency(1), taskqueue.WithPrefetch(0))
	ids := map[string]string{
		"dead": publish(t, c, "dead"), "fails": publish(t, c, "fails"), "later": publish(t, c, "later", taskqueue.Delay(time.Hour)),
	}
	ids["runs"] = publish(t, c, "runs")
	worker := receive(t, begun)
	ids["waits"] = publish(t, c, "waits")
	testkit.Eventually(t, "one task is dead-lettered and two are delayed", func() bool { s := stats(t, c); return s.Dead == 1 && s.Delayed == 2 && s.Entries == 2 })

	running, err := i.Running(t.Context(), "workers", 10)
	if err != nil || len(running) != 1 || running[0].ID != ids["runs"] || running[0].Payload != `"runs"` ||
		running[0].Consumer != worker || running[0].Group != "workers" || running[0].Deliveries != 1 || running[0].Idle > time.Minute {
		t.Errorf("Running() = %+v, %v; want the running task with its consumer", running, err)
	}
	waiting, err := i.Waiting(t.Context(), "workers", 10)
	if err != nil || len(waiting) != 1 || waiting[0].ID != ids["waits"] || waiting[0].Consumer != "" ||
		time.Since(waiting[0].Added).Abs() > time.Minute {
		t.Errorf("Waiting() = %+v, %v; want the waiting task without a consumer", waiting, err)
	}
	delayed, err := i.Delayed(t.Context(), 10)
	if err != nil || len(delayed) != 2 || delayed[0].Entry != "" || !delayed[1].Due.After(time.Now().Add(50*time.Minute)) {
		t.Errorf("Delayed() = %+v, %v; want two tasks that are due in an hour", delayed, err)
	}
	consumers, err := i.Consumers(t.Context(), "workers")
	if err != nil || len(consumers) != 1 || consumers[0].Name != worker || consumers[0].Pending != 1 {
		t.Errorf("Consumers() = %+v, %v; want one consumer with one pending task", consumers, err)
	}
	find := func(id string) ([]taskqueue.TaskInfo, []taskqueue.DeadLetter) {
		tasks, letters, err := i.Find(t.Context(), id)
		testkit.Must(t, err)
		// Dead letters get their IDs from a separate stream, so a dead letter's ID may equal the ID of an unrelated task.
		return tasks, slices.DeleteFunc(letters, func(l taskqueue.DeadLetter) bool { return l.Task != id })
	}
	for payload, id := range ids {
		tasks, letters := find(id)
		var got []string
		for _, found := range tasks {
			got = append(got, found.ID+found.Payload)
		}
		for _, found := range letters {
			got = append(got, found.Task+found.Payload)
		}
		if want := []string{id + `"` + payload + `"`}; !slices.Equal(got, want) {
			t.Errorf("%s: found %q, want %q", payload, got, want)
		}
	}
	if tasks, _ := find(ids["runs"]); tasks[0].Consumer != worker {
		t.Errorf("found %+v, want it with its consumer", tasks)
	}
	close(end)
	testkit.Eventually(t, "the last task is done", func() bool { return stats(t, c).Entries == 0 })
	stop()
	if tasks, letters := find(ids["waits"]); len(tasks)+len(letters) != 0 {
		t.Errorf("Find() of a finished task = %+v, %+v; want nothing", tasks, letters)
	}
}

// Find does not match a task whose payload contains the wanted ID, and does not treat the ID as a glob pattern.
func TestFind_MatchesOnlyExactTaskID(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	id := publish(t, c, "x", taskqueue.Delay(time.Hour))
	publish(t, c, fmt.Sprintf("4:task%d:%s", len(id), id), taskqueue.Delay(time.Hour))
	for want, id := range map[int]string{1: id, 0: "d-*"} {
		if tasks, _, err := inspector(t, c).Find(t.Context(), id); len(tasks) != want || err != nil {
			t.Errorf("found %+v, %v for %s; want %d", tasks, err, id, want)
		}
	}
}

// Delayed lists a malformed member of the delayed set with its raw text as the payload. Such a member is dead-lettered when
// it is due.
func TestDelayed_ListsMalformedTasks(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	for _, member := range []string{"x", "3:ab", "1:a", "0", "1:a1:b1:c"} {
		testkit.Must(t, c.ZAdd(t.Context(), delayedKey, redis.Z{Score: 1, Member: member}).Err())
		tasks, err := inspector(t, c).Delayed(t.Context(), 1)
		if err != nil || len(tasks) != 1 || tasks[0].Payload != member {
			t.Errorf("%q is listed as %+v, %v; want one task with that payload", member, tasks, err)
		}
		testkit.Must(t, c.Del(t.Context(), delayedKey).Err())
	}
}

// RequeueAll and PurgeAll process thousands of dead letters in batches. A task that fails again during RequeueAll is not
// requeued a second time by the same call.
func TestRequeueAllAndPurgeAll_ProcessEachDeadLetterOnce(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	i := inspector(t, c)
	addDead(t, c, 1200, "decode", `"a"`)
	addDead(t, c, 1300, "skip", `"b"`)
	addDead(t, c, 3, "decode", `"`+strings.Repeat("x", 700_000)+`"`)
	stop := start(t, c, func(context.Context, taskqueue.Task[string]) error { return taskqueue.Skip(errors.New("again")) })
	if n, err := i.RequeueAll(t.Context(), "decode"); n != 1203 || err != nil {
		t.Errorf("requeued %d, %v; want 1203", n, err)
	}
	if n, err := i.RequeueAll(t.Context(), ""); n < 1300 || n > 2503 || err != nil {
		t.Errorf("requeued %d, %v; want each at most once", n, err)
	}
	testkit.Eventually(t, "all tasks are dead-lettered again", func() bool { return idle(t, c) && stats(t, c).Dead == 2503 })
	stop()
	newest, err := i.NewestDead(t.Context(), "", 2)
	testkit.Must(t, err)
	older, err := i.NewestDead(t.Context(), newest[1].ID, 1)
	testkit.Must(t, err)
	if newest[0].DeadLettered.Before(newest[1].DeadLettered) || newest[0].Err != "again" || older[0].ID == newest[1].ID {
		t.Errorf("NewestDead() = %.200v, and the next page is %.100v; want the newest first, without overlap", newest, older)
	}
	for want, reason := range map[int64]string{0: "no such reason", 2503: ""} {
		if n, err := i.PurgeAll(t.Context(), reason); n != want || err != nil {
			t.Errorf("purged %d for reason %q, %v; want %d", n, reason, err, want)
		}
	}
	for range 2 {
		if n, err := i.PurgeAll(t.Context(), ""); n != 0 || err != nil {
			t.Errorf("PurgeAll() without dead letters = %d, %v; want 0", n, err)
		}
	}
}

// If RequeueAll is interrupted between two batches, the remaining dead letters are unchanged, and a second call requeues
// them.
func TestRequeueAll_CanBeRepeatedAfterInterruption(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	addDead(t, c, 1500, "skip", "p")
	i := inspector(t, c)
	ctx, cancel := context.WithCancel(t.Context())
	counted := 0
	other := client(t, &redis.Options{Addr: c.Options().Addr})
	other.AddHook(commandHook(func(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
		err := next(ctx, cmd)
		if err == nil && strings.HasPrefix(cmd.Name(), "eval") {
			if counted++; counted == 2 { // after the search and the first batch
				cancel()
			}
		}
		return err
	}))
	first, err := inspector(t, other).RequeueAll(ctx, "")
	if !errors.Is(err, context.Canceled) || first != 1000 {
		t.Errorf("RequeueAll() = %d, %v; want 1000 and context.Canceled", first, err)
	}
	if n, err := i.RequeueAll(t.Context(), ""); n != 500 || err != nil {
		t.Errorf("then requeued %d, %v; want 500", n, err)
	}
	if s := stats(t, c); s.Entries != 1500 || s.Dead != 0 {
		t.Errorf("%+v, want 1500 tasks", s)
	}
}

func TestInspector_RejectsInvalidArguments(t *testing.T) {
	i := inspector(t, client(t, &redis.Options{Addr: "127.0.0.1:1"}))
	for want, call := range map[string]func() error{
		"count 1001":       func() error { _, err := i.Waiting(t.Context(), "g", 1001); return err },
		"count 0":          func() error { _, err := i.Delayed(t.Context(), 0); return err },
		"the group is":     func() error { _, err := i.Running(t.Context(), "", 1); return err },
		"the group is emp": func() error { _, err := i.Consumers(t.Context(), ""); return err },
		`id "x"`:           func() error { _, err := i.NewestDead(t.Context(), "x", 1); return err },
		"the id is empty":  func() error { _, _, err := i.Find(t.Context(), ""); return err },
		"client is nil":    func() error { _, err := taskqueue.Queues(t.Context(), nil); return err },
		`prefix "{"`:       func() error { _, err := taskqueue.Queues(t.Context(), nil, taskqueue.WithPrefix("{")); return err },
	} {
		err := call()
		if _, is := errors.AsType[*taskqueue.ConfigError](err); !is || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want a *ConfigError that says %q", err, want)
		}
	}
}
