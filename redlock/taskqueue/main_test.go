package taskqueue_test

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// TestMain checks that the tests leak no goroutines or other resources. Some tests start this program again as a worker
// process. Without redis-server, tests skip themselves; examples cannot skip, so they are not run at all.
func TestMain(m *testing.M) {
	logging.Disable() // go-redis would log the server failures that tests cause on purpose
	if ran, err := runWorker(os.Stdin); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	} else if ran {
		os.Exit(0)
	}
	os.Exit(quorumtest.LeakFree(quorumtest.WithExampleServers(m)))
}

const (
	// waitLimit bounds a wait for an event. Only a failing test waits that long.
	waitLimit = 30 * time.Second

	// stallProofVisibility is for tests that wait for extensions. A running task survives a stall of two thirds of this time.
	stallProofVisibility = 4 * time.Second
)

// receive returns the next value from a channel, and fails the test if none arrives within waitLimit.
func receive[T any](t testing.TB, from <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-from:
	case <-time.After(waitLimit):
		t.Fatalf("nothing was received within %v", waitLimit)
	}
	return value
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

// A commandHook intercepts each command of a client that is not pipelined, and calls next to send it.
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
	testkit.Must(t, err)
	return q
}

func doNothing(context.Context, taskqueue.Task[string]) error { return nil }

// commandCalls returns how often the server has run a command, including calls from scripts.
func commandCalls(t *testing.T, c *redis.Client, command string) int {
	t.Helper()
	found := regexp.MustCompile(`cmdstat_` + command + `:calls=(\d+)`).FindStringSubmatch(c.Info(t.Context(), "commandstats").Val())
	if found == nil {
		return 0
	}
	n, err := strconv.Atoi(found[1])
	testkit.Must(t, err)
	return n
}

// consumeOne calls Consume, checks that it returns exactly one entry, and returns that entry.
func consumeOne(t *testing.T, q *taskqueue.Queue, args taskqueue.ConsumeArgs) taskqueue.Entry {
	t.Helper()
	entries, err := q.Consume(t.Context(), args)
	testkit.Must(t, err)
	if len(entries) != 1 {
		t.Fatalf("Consume returned %d entries to consumer %s, want 1", len(entries), args.Consumer)
	}
	return entries[0]
}

// takeAs reads one task as the named consumer and leaves it pending, as if that consumer had then died.
func takeAs(t *testing.T, c *redis.Client, consumer string) taskqueue.Attempt {
	t.Helper()
	return consumeOne(t, newQueue(t, c), taskqueue.ConsumeArgs{Stream: tasksKey, Group: taskqueue.DefaultGroup, Consumer: consumer, Count: 1}).Attempt
}

// packed encodes field names and values as a member of the sorted set of delayed tasks.
func packed(fields ...string) (text string) {
	for _, each := range fields {
		text += fmt.Sprintf("%d:%s", len(each), each)
	}
	return text
}

// delayMany adds n delayed tasks that are due at the given Unix time in milliseconds.
func delayMany(t *testing.T, c *redis.Client, n int, due float64) {
	t.Helper()
	tasks := make([]redis.Z, n)
	for i := range tasks {
		tasks[i] = redis.Z{Score: due, Member: packed("payload", `"p"`, "timestamp", "1", "retry_count", "0", "task", fmt.Sprint("d-", i))}
	}
	testkit.Must(t, c.ZAdd(t.Context(), delayedKey, tasks...).Err())
}

// scaled returns all in a full run, and few otherwise.
func scaled(few, all int) int {
	if testkit.FullRun() {
		return all
	}
	return few
}

// parallelUnlessFullRun makes a test parallel, except in a full run, where it measures times that other tests would distort.
func parallelUnlessFullRun(t *testing.T) {
	if !testkit.FullRun() {
		t.Parallel()
	}
}
