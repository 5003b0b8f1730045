package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/fence"
)

func TestGuards_RejectNilContext(t *testing.T) {
	db := new(sqlStub).open(t)
	table, err := fence.NewTable(db, fence.PostgreSQL, "fence")
	testkit.Must(t, err)
	column, err := fence.NewColumn(fence.PostgreSQL, "accounts", "id", "fence")
	testkit.Must(t, err)
	var none context.Context
	for name, err := range map[string]error{
		"Memory":         fence.NewMemory().Register(none, "a", 1),
		"Table":          table.Register(none, "a", 1),
		"Table.InTx":     table.InTx(none, "a", 1, func(context.Context, *sql.Tx) error { return nil }),
		"Column":         column.On(db).Register(none, "a", 1),
		"Column, by key": column.Register(none, db, 1, 1),
		"Column.Update":  column.Update(none, db, 1, 1, fence.Values{"balance": 1}),
		"Redis":          newRedis(t, new(redis.Client)).Register(none, "a", 1),
	} {
		if _, is := errors.AsType[*redlock.ConfigError](err); !is || !strings.Contains(err.Error(), "ctx is nil") {
			t.Errorf("%s: error %v, want that ctx is nil", name, err)
		}
	}
}

// A watchedContext counts the context.AfterFunc callbacks that are registered on it and not yet stopped.
type watchedContext struct {
	context.Context
	end     chan struct{}
	waiting atomic.Int64
}

func (c *watchedContext) Done() <-chan struct{} { return c.end }

func (c *watchedContext) AfterFunc(func()) func() bool {
	c.waiting.Add(1)
	return func() bool { c.waiting.Add(-1); return true }
}

// InTx must unregister its context.AfterFunc callback. Otherwise a long-lived context would accumulate one for every call.
func TestInTx_LeaksNoContextCallbacks(t *testing.T) {
	for name, answers := range map[string][]any{
		"the token is admitted": {int64(1), nil},
		"the token is stale":    {int64(0), []any{int64(35)}, nil},
		"the database is down":  {errDown, nil},
	} {
		t.Run(name, func(t *testing.T) {
			table, err := fence.NewTable((&sqlStub{answers: answers}).open(t), fence.PostgreSQL, "fence")
			testkit.Must(t, err)
			ctx := &watchedContext{Context: t.Context(), end: make(chan struct{})}
			_ = table.InTx(ctx, "account 42", 34, func(context.Context, *sql.Tx) error { return nil })
			if n := ctx.waiting.Load(); n != 0 {
				t.Errorf("%d AfterFunc callbacks are still registered, want 0", n)
			}
		})
	}
}
