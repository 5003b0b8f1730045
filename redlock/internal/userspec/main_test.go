// Package userspec_test specifies what the library tolerates from applications, with one table for each rule, over the entry points
// of all packages in this module: reused arguments, callbacks that fail or block, frozen processes, error replies, and calls at the
// wrong time. The nested modules have their rows in files named user_test.go.
package userspec_test

import (
	"context"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/usertest"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/redlocktest"
	"github.com/quorumlock/quorumlock/redlock/stampede"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

// packages are the directories of the packages whose entry points need rows.
var packages = []string{
	"../..", "../../stampede", "../../taskqueue", "../../leader", "../../fence", "../../atomic", "../../gateway", "../../redlockhistory",
}

func wantRowsFor(t *testing.T, takes usertest.Parameter, rows ...[]string) {
	t.Helper()
	missing, err := usertest.Uncovered(slices.Concat(rows...), takes, packages...)
	testkit.Must(t, err)
	if len(missing) > 0 {
		t.Errorf("add rows for %q", missing)
	}
}

func namesOf[Row any](table map[string]Row) []string { return slices.Sorted(maps.Keys(table)) }

// An app is a process of an application, with in-memory lock nodes and a client of a data server.
type app struct {
	*testing.T
	ctx    context.Context
	locker *redlocktest.Locker
	client *redis.Client
}

func newApp(t *testing.T, data *redis.Options, opts ...redlock.Option) *app {
	t.Helper()
	a := &app{T: t, ctx: t.Context(), locker: redlocktest.New(t, opts...)}
	if data != nil {
		a.client = redis.NewClient(data)
		t.Cleanup(func() { _ = a.client.Close() })
	}
	return a
}

// realServer starts a Redis server.
func realServer(t *testing.T) *redis.Options {
	t.Helper()
	return &redis.Options{Addr: quorumtest.RedisServer(t).Addr()}
}

// emptied deletes all keys of a server that the rows of a table use one after another.
func (a *app) emptied() *app {
	testkit.Must(a, a.client.FlushAll(a.ctx).Err())
	return a
}

// must returns the result of a step that only prepares a test.
func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

func (a *app) cache(opts ...stampede.Option) *stampede.Cache[string] {
	c := must(stampede.New[string](a.client, a.locker.Locker, opts...))
	a.Cleanup(func() { _ = c.Close() })
	return c
}

func (a *app) elector(opts ...leader.Option) *leader.Elector {
	e := must(leader.New(a.locker.Locker, "role", opts...))
	a.Cleanup(func() { _ = e.Close() })
	return e
}

func (a *app) producer() *taskqueue.Producer[string] {
	return must(taskqueue.NewProducer[string](a.client, "q"))
}

func (a *app) inspector() *taskqueue.Inspector { return must(taskqueue.NewInspector(a.client, "q")) }

func (a *app) queue() *taskqueue.Queue { return must(taskqueue.NewQueue(a.client)) }

// start calls run in the background until the test ends. The channel gets its result.
func (a *app) start(run func(context.Context) error) <-chan error {
	ctx, stop := context.WithCancel(a.ctx)
	result, done := make(chan error, 1), make(chan struct{})
	go func() {
		defer close(done)
		result <- run(ctx)
	}()
	a.Cleanup(func() { stop(); <-done })
	return result
}

func (a *app) consume(handler taskqueue.Handler[string], opts ...taskqueue.ConsumerOption) <-chan error {
	quick := []taskqueue.ConsumerOption{taskqueue.WithBackoff(0, 0), taskqueue.WithReclaim(50 * time.Millisecond)}
	return a.start(must(taskqueue.NewConsumer(a.client, "q", handler, append(quick, opts...)...)).Run)
}

func loadKey(_ context.Context, l *stampede.Load) (string, error) { return "value of " + l.Key, nil }

func loadKeys(_ context.Context, loads []*stampede.Load) (map[string]string, error) {
	values := make(map[string]string)
	for _, l := range loads {
		values[l.Key] = "value of " + l.Key
	}
	return values, nil
}

func noWork(context.Context, *redlock.Lease) error         { return nil }
func noWorkOnAll(context.Context, *redlock.Leases) error   { return nil }
func noWrite(context.Context) error                        { return nil }
func noTask(context.Context, taskqueue.Task[string]) error { return nil }

// all collects the results of a call.
func all(results ...any) []any { return results }
