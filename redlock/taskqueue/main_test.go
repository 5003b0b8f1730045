package taskqueue_test

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// TestMain checks that the tests leave nothing behind. Some tests start this program again as a worker. Without
// redis-server, tests skip themselves; examples cannot, so they are left out here.
func TestMain(m *testing.M) {
	logging.Disable() // tests make servers fail
	if ran, err := runWorker(os.Stdin); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	} else if ran {
		os.Exit(0)
	}
	os.Exit(quorumtest.LeakFree(quorumtest.WithExampleServers(m)))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// await waits until a condition holds.
func await(t testing.TB, what string, holds func() bool) {
	t.Helper()
	look := time.NewTicker(2 * time.Millisecond)
	defer look.Stop()
	limit := time.After(30 * time.Second)
	for !holds() {
		select {
		case <-look.C:
		case <-limit:
			t.Fatalf("%s: still not so", what)
		}
	}
}

func client(t testing.TB, opts *redis.Options) *redis.Client {
	t.Helper()
	c := redis.NewClient(opts)
	t.Cleanup(func() { c.Close() })
	return c
}

// newClient returns a client of a new server.
func newClient(t testing.TB) *redis.Client {
	t.Helper()
	return client(t, &redis.Options{Addr: quorumtest.RedisServer(t).Addr()})
}

// A commandHook sees each single command of a client, and calls next to send it.
type commandHook func(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error

func (commandHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (commandHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (h commandHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error { return h(ctx, cmd, next) }
}

func newQueue(t testing.TB, c redis.UniversalClient) *taskqueue.Queue {
	t.Helper()
	q, err := taskqueue.NewQueue(c)
	must(t, err)
	return q
}
