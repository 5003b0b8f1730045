package taskqueue_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// A Consumer that is told to stop while many delayed tasks are due does not finish moving them to the stream. It leaves the
// rest to other consumers.
func TestShutdown_DoesNotWaitForDelayedTasksToMove(t *testing.T) {
	// Not parallel: the test keeps the processors busy, which could make other tests time out.
	const n = 40_000
	c := newClient(t)
	delayMany(t, c, n, 1)
	left := func() int64 { return c.ZCard(t.Context(), delayedKey).Val() }
	stop := start(t, c, doNothing)
	testkit.Eventually(t, "the first tasks are moved", func() bool { return left() < n })
	stop()
	if left() == 0 {
		t.Error("the consumer moved all delayed tasks before it stopped")
	}
}

// An unresponsive server delays the shutdown of a Consumer by only a few seconds, so that the process exits before
// Kubernetes kills it.
func TestProveShutdown_DoesNotWaitForUnresponsiveServer(t *testing.T) {
	t.Parallel()
	for name, tasks := range map[string]int{"an idle consumer": 0, "one with tasks": 3} {
		t.Run(name, func(t *testing.T) {
			proxy, err := faultproxy.Start(quorumtest.RedisServer(t).Addr(), 1)
			testkit.Must(t, err)
			t.Cleanup(func() { testkit.Must(t, proxy.Close()) })
			c := client(t, &redis.Options{Addr: proxy.Addr(), ReadTimeout: time.Second})
			var runs atomic.Int64
			stop := start(t, c, func(ctx context.Context, _ taskqueue.Task[string]) error {
				runs.Add(1)
				<-ctx.Done()
				return nil
			}, taskqueue.WithName("me"), taskqueue.WithGrace(0))
			for range tasks {
				publish(t, c, "p")
			}
			testkit.Eventually(t, "all tasks are running", func() bool { return runs.Load() == int64(tasks) })
			awaitBlocked(t, c, 1)
			proxy.Hold(faultproxy.Both)
			began := time.Now()
			stop()
			took := time.Since(began)
			if t.Logf("Run returned %v after the stop", took); took > 10*time.Second {
				t.Error("Run returned too late, want less than 10s")
			}
		})
	}
}

// A consumer that stops gives running tasks the grace period to finish, and then cancels them. It releases the canceled
// tasks, and the tasks that have not started, back to the queue. Neither case increases a task's retry count. This is
// guarantee Q8 in chaos/development.md.
func TestShutdown_ReleasesTasksWithoutCountingRetries(t *testing.T) {
	t.Parallel()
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
	testkit.Eventually(t, "two tasks are running", func() bool { return l.count("run") == 2 })
	stop()
	if n := l.count(taskqueue.ErrStopping.Error()); n != 2 {
		t.Errorf("log %q, want two tasks canceled with ErrStopping", l.all())
	}
	groups := c.XInfoGroups(t.Context(), tasksKey).Val()
	if n := c.XLen(t.Context(), tasksKey).Val(); n != 5 || groups[0].Pending != 0 || groups[0].Consumers != 0 {
		t.Errorf("the stream has %d tasks, the group %+v; want 5, none pending, no consumer", n, groups[0])
	}
	for _, e := range c.XRange(t.Context(), tasksKey, "-", "+").Val() {
		if e.Values["retry_count"] != "0" {
			t.Errorf("entry %v counts a retry, want retry_count 0", e)
		}
	}
}

// An idle consumer stops immediately, even while it is blocked in XREADGROUP.
func TestShutdown_InterruptsBlockedRead(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	stop := start(t, c, doNothing, taskqueue.WithReclaim(time.Hour))
	awaitBlocked(t, c, 1)
	began := time.Now()
	stop()
	if took := time.Since(began); took > 3*time.Second {
		t.Errorf("Run returned after %v, want at most 3s", took)
	}
}

// A consumer that stops normally deletes its name from the consumer group. Here another reader has used the same name and
// has an entry pending. The consumer must keep the name, because deleting it would lose the pending task. This is guarantee
// Q9 in chaos/development.md.
func TestShutdown_KeepsConsumerThatHasPendingEntries(t *testing.T) {
	t.Parallel()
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
	receive(t, begun)
	publish(t, c, "q")
	stop()
	if s := stats(t, c); l.count("done "+first) != 1 || s.Groups[0].Pending != 1 || s.Groups[0].Consumers != 1 {
		t.Errorf("the group is %+v, want one consumer with one pending entry", s.Groups[0])
	}
}

// When a Consumer stops, it cancels its handlers after the grace period, even if the server does not respond.
func TestShutdown_UnresponsiveServerDoesNotExtendGracePeriod(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	c := client(t, &redis.Options{Addr: server.Addr()})
	publish(t, c, "p")
	begun, ended := make(chan struct{}), make(chan error, 1)
	stop := start(t, c, func(ctx context.Context, _ taskqueue.Task[string]) error {
		close(begun)
		<-ctx.Done()
		ended <- context.Cause(ctx)
		return nil
	}, taskqueue.WithVisibility(10*time.Second), taskqueue.WithGrace(50*time.Millisecond)) // the grace period is shorter than a blocked read
	receive(t, begun)
	testkit.Must(t, server.Pause())
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		stop()
	}()
	err := receive(t, ended)
	testkit.Must(t, server.Resume())
	receive(t, stopped)
	if !errors.Is(err, taskqueue.ErrStopping) {
		t.Errorf("the task ended with %v, want ErrStopping", err)
	}
}
