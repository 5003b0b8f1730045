package taskqueue_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// A blocked hook delays neither the visibility extensions of a running task nor the outcomes of other tasks. When the hook
// returns, the queued hook calls follow in order.
func TestProveHooks_BlockedHookDoesNotStallTasks(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	var failNext atomic.Bool
	var extensions atomic.Int64
	id := publish(t, c, "long")
	c.AddHook(commandHook(func(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
		// While the long task runs, only extend.lua is called with its ID as the last but one argument.
		if args := cmd.Args(); strings.HasPrefix(cmd.Name(), "eval") && args[len(args)-2] == any(id) {
			if failNext.CompareAndSwap(true, false) {
				cmd.SetErr(errors.New("connection reset"))
				return cmd.Err()
			}
			extensions.Add(1)
		}
		return next(ctx, cmd)
	}))
	var events journal
	hooks, finish, unblock := events.hooks(), make(chan struct{}), make(chan struct{})
	hooks.Error = func(e taskqueue.ErrorEvent) {
		events.add("error %s", e.Op)
		<-unblock
	}
	failNext.Store(true)
	stop := start(t, c, func(ctx context.Context, task taskqueue.Task[string]) error {
		if task.Payload == "long" {
			select {
			case <-finish:
			case <-ctx.Done():
			}
		}
		return ctx.Err()
	}, taskqueue.WithHooks(hooks), taskqueue.WithVisibility(3*time.Second), taskqueue.WithReclaim(time.Second))
	release := sync.OnceFunc(func() { close(unblock) })
	defer release()

	testkit.Eventually(t, "the hook blocks", func() bool { return events.count("error extend") == 1 })
	testkit.Eventually(t, "the visibility timeout is extended while the hook blocks", func() bool { return extensions.Load() > 0 })
	close(finish)
	testkit.Eventually(t, "the long task is done", func() bool { return idle(t, c) })
	short := publish(t, c, "short")
	testkit.Eventually(t, "the short task is done", func() bool { return idle(t, c) })
	release()
	stop()
	if want := []string{"error extend", "done " + id, "done " + short}; !slices.Equal(events.all(), want) {
		t.Errorf("hooks %q, want %q", events.all(), want)
	}
}
