package taskqueue_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

func cancelTask(t *testing.T, i *taskqueue.Inspector, id string, want taskqueue.CancelResult) {
	t.Helper()
	if got, err := i.Cancel(t.Context(), id); got != want || err != nil {
		t.Errorf("Cancel = %v, %v, want %v", got, err, want)
	}
}

// Wherever a task is, it can be cancelled, once, and nothing is left of it. The next one with its key runs.
func TestCancel(t *testing.T) {
	c := newClient(t)
	i, turns := inspector(t, c), taskqueue.OneAtATime("ada")
	began, ended := make(chan string), make(chan error)
	start(t, c, func(ctx context.Context, task taskqueue.Task[string]) error {
		began <- task.Payload
		select {
		case <-ctx.Done():
			ended <- context.Cause(ctx)
		case <-time.After(time.Minute):
		}
		return ctx.Err()
	}, taskqueue.WithVisibility(300*time.Millisecond), taskqueue.WithConcurrency(2), taskqueue.WithPrefetch(0))
	running := publish(t, c, "running", turns)
	<-began
	plain := publish(t, c, "plain")
	<-began
	tasks := map[string]string{
		"delayed":                publish(t, c, "delayed", taskqueue.Delay(time.Hour)),
		"waiting for its turn":   publish(t, c, "waits", turns),
		"waiting for a consumer": publish(t, c, "another"),
	}
	last := publish(t, c, "last", turns)
	for name, id := range tasks {
		t.Run(name, func(t *testing.T) {
			cancelTask(t, i, id, taskqueue.Cancelled)
			cancelTask(t, i, id, taskqueue.NotFound)
		})
	}
	for _, id := range []string{plain, running} {
		cancelTask(t, i, id, taskqueue.Interrupted)
		if cause := <-ended; !errors.Is(cause, taskqueue.ErrCancelled) {
			t.Errorf("the context of a cancelled task ends with %v", cause)
		}
		cancelTask(t, i, id, taskqueue.NotFound)
	}
	if next := <-began; next != "last" {
		t.Errorf("%q runs after the cancelled task, want the last one of its key", next)
	}
	cancelTask(t, i, last, taskqueue.Interrupted)
	if cause := <-ended; cause == nil {
		t.Error("the context of the last task has not ended")
	}
	await(t, "an empty queue", func() bool { return idle(t, c) && c.Exists(t.Context(), turnsKey).Val() == 0 })
}

// A task that is cancelled while it waits for a worker ends when one is free, and the next one with its key runs at once.
func TestCancelWhatWaitsForAWorker(t *testing.T) {
	c, turns := newClient(t), taskqueue.OneAtATime("ada")
	var l log
	long, begun := make(chan bool), make(chan string)
	start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
		begun <- task.Payload
		if task.Payload == "long" {
			<-long
		}
		return nil
	}, taskqueue.WithConcurrency(1), taskqueue.WithVisibility(2*time.Second), taskqueue.WithHooks(l.hooks()))
	for _, task := range []string{"short", "long"} { // after the short one, it fetches more than it can run
		publish(t, c, task)
		<-begun
	}
	id := publish(t, c, "cancelled", turns)
	publish(t, c, "next", turns)
	await(t, "the consumer to have it", func() bool { return stats(t, c).Groups[0].Pending == 2 })
	cancelTask(t, inspector(t, c), id, taskqueue.Interrupted)
	await(t, "the consumer to notice", func() bool { return l.count("lost "+id)+l.count("refused "+id) > 0 })
	close(long)
	if next := <-begun; next != "next" || l.count("refused "+id) != 1 {
		t.Errorf("%q runs next; log %q, want the end of the cancelled task before", next, l.all())
	}
}

// Nobody takes over a cancelled task, also if its consumer has died.
func TestACancelledTaskIsNotTakenOver(t *testing.T) {
	c := newClient(t)
	id := publish(t, c, "cancelled")
	takeAs(t, c, "dying")
	cancelTask(t, inspector(t, c), id, taskqueue.Interrupted)
	var l log
	start(t, c, l.payloads, taskqueue.WithVisibility(taskqueue.MinVisibility))
	await(t, "its end", func() bool { return stats(t, c).Groups[0].Pending == 0 })
	if ran := l.all(); len(ran) > 0 {
		t.Errorf("a consumer ran %q", ran)
	}
}

// A task is cancelled for all groups, also if one of them gives it back at that moment.
func TestCancelWhatMoves(t *testing.T) {
	c := newClient(t)
	q, groups := newQueue(t, c), []string{"bills", "audit"}
	createGroups(t, c, groups...)
	id := publish(t, c, "task")
	take := func() (attempts []taskqueue.Attempt) {
		for _, group := range groups {
			entries, err := q.Consume(t.Context(), taskqueue.ConsumeArgs{Stream: tasksKey, Group: group, Consumer: "one", Count: 10})
			must(t, err)
			for _, e := range entries {
				if only := e.Fields["group"]; only == "" || only == group {
					attempts = append(attempts, e.Attempt)
				}
			}
		}
		return attempts
	}
	for _, a := range take() {
		must(t, q.Release(t.Context(), a)) // from now on, each group has an entry of its own, besides the first one
	}
	attempts := take()
	cancelTask(t, inspector(t, c), publish(t, c, "another"), taskqueue.Cancelled) // so that the server knows the script
	moving := client(t, c.Options())
	cancelled := 0
	moving.AddHook(commandHook(func(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
		if slices.Contains(cmd.Args(), any("(cancelled)")) {
			cancelled++
		}
		for cancelled == 3 && len(attempts) > 0 { // before the third entry is cancelled
			if err := q.Release(ctx, attempts[0]); err != nil && !errors.Is(err, taskqueue.ErrCancelled) {
				t.Error(err)
			}
			attempts = attempts[1:]
		}
		return next(ctx, cmd)
	}))
	cancelTask(t, inspector(t, moving), id, taskqueue.Interrupted)
	if again := take(); len(again) > 0 {
		t.Errorf("after Cancel, %+v are delivered", again)
	}
}

// A task is cancelled although it is given back, and so gets another entry, after any step of the search for it.
func TestCancelWhatMovesDuringTheSearch(t *testing.T) {
	c := newClient(t)
	q := newQueue(t, c)
	take := func() []taskqueue.Entry {
		entries, err := q.Consume(t.Context(), taskqueue.ConsumeArgs{Stream: tasksKey, Group: "workers", Consumer: "one", Count: 1})
		must(t, err)
		return entries
	}
	for before := range 2 { // how often it was given back before: only its first entry has its ID
		for step := range 6 {
			id := publish(t, c, "task")
			for range before {
				must(t, q.Release(t.Context(), take()[0].Attempt))
			}
			attempt, moving, steps := take()[0].Attempt, client(t, c.Options()), 0
			must(t, moving.Ping(t.Context()).Err()) // the commands that open a connection are no steps
			moving.AddHook(commandHook(func(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
				err := next(ctx, cmd)
				if steps++; steps == step+1 {
					_ = q.Release(ctx, attempt) // it may be cancelled by now
				}
				return err
			}))
			got, err := inspector(t, moving).Cancel(t.Context(), id)
			must(t, err)
			if again := take(); got == taskqueue.NotFound || len(again) > 0 {
				t.Errorf("given back %d times, and after step %d: Cancel = %v, and %+v are delivered", before, step, got, again)
			}
		}
	}
}
