package atomic_test

import (
	"context"
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/atomic"
)

// behindProxy returns Recipes whose client reaches a new server through a fault proxy. That client has the default options
// of go-redis, which include automatic retries. behindProxy also returns the proxy, and a client that bypasses it.
func behindProxy(t *testing.T) (*atomic.Recipes, *faultproxy.Proxy, *redis.Client) {
	t.Helper()
	server := quorumtest.RedisServer(t)
	proxy, err := faultproxy.Start(server.Addr(), 1)
	testkit.Must(t, err)
	t.Cleanup(func() { proxy.Close() })
	return recipes(t, client(t, &redis.Options{Addr: proxy.Addr()})), proxy, client(t, &redis.Options{Addr: server.Addr()})
}

// A call whose reply is lost runs once and returns ErrUnknown. If the caller then repeats it, Increment and Hit count twice,
// while PushUnique and Reserve are idempotent, as the documentation says.
func TestLostReply_ReturnsErrUnknownWithoutRetrying(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		call   call
		once   map[string]string // what the server holds after the lost call
		repeat any               // what the repeat returns
		twice  map[string]string // what the server holds after the repeat
	}{
		"a counter counts twice": {
			increment("c", 9),
			map[string]string{"{shoe}:stock": "5", "c": "1"},
			int64(2),
			map[string]string{"{shoe}:stock": "5", "c": "2"},
		},
		"an element is pushed once, and the repeat returns false": {
			push("l", "a"),
			map[string]string{"{shoe}:stock": "5", "l": "[a]"},
			false,
			map[string]string{"{shoe}:stock": "5", "l": "[a]"},
		},
		"a hit counts twice": {
			hit("h", 9, time.Hour),
			map[string]string{"{shoe}:stock": "5", "h": "1"},
			nil,
			map[string]string{"{shoe}:stock": "5", "h": "2"},
		},
		"an order is reserved once, and the repeat reports Already": {
			reserve(shoes("o1", 2)),
			map[string]string{"{shoe}:stock": "3", "{shoe}:orders": "[o1]", "{shoe}:stock:reserved": "map[o1:2]"},
			atomic.Reservation{Left: 3, Already: true},
			map[string]string{"{shoe}:stock": "3", "{shoe}:orders": "[o1]", "{shoe}:stock:reserved": "map[o1:2]"},
		},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			r, proxy, plain := behindProxy(t)
			testkit.Must(t, plain.Set(t.Context(), "{shoe}:stock", 5, 0).Err())
			proxy.DropReply(1, faultproxy.Named("eval"), faultproxy.ThenReset)
			if _, err := tc.call(t.Context(), r); !errors.Is(err, atomic.ErrUnknown) {
				t.Fatalf("call whose reply is lost: error %v, want ErrUnknown", err)
			}
			if got := contents(t, plain); !maps.Equal(got, tc.once) {
				t.Errorf("the server then has %q, want %q: the call ran once", got, tc.once)
			}
			got, err := tc.call(t.Context(), r)
			if err != nil || tc.repeat != nil && got != tc.repeat {
				t.Errorf("repeat = %+v, %v; want %+v", got, err, tc.repeat)
			}
			if got := contents(t, plain); !maps.Equal(got, tc.twice) {
				t.Errorf("after the repeat the server has %q, want %q", got, tc.twice)
			}
		})
	}
}

// allRecipes returns one call of each recipe.
func allRecipes() map[string]call {
	return map[string]call{
		"increment": increment("c", 3), "push unique": push("l", "a"), "hit": hit("h", 3, time.Second), "reserve": reserve(shoes("o1", 1)),
	}
}

// No command is sent once the context is canceled. That includes the EVAL that follows EVALSHA if the server lacks the script.
func TestCanceledContext_SendsNothing(t *testing.T) {
	t.Parallel()
	tests := map[string]func(c *redis.Client, cancel func()){
		"canceled before the call": func(_ *redis.Client, cancel func()) { cancel() },
		"canceled after EVALSHA":   func(c *redis.Client, cancel func()) { c.AddHook(afterHook{"evalsha", cancel}) },
	}
	for when, arrange := range tests {
		t.Run(when, func(t *testing.T) {
			addr := quorumtest.RedisServer(t).Addr()
			for name, call := range allRecipes() {
				c := client(t, &redis.Options{Addr: addr})
				ctx, cancel := context.WithCancel(t.Context())
				arrange(c, cancel)
				if _, err := call(ctx, recipes(t, c)); !errors.Is(err, context.Canceled) || errors.Is(err, atomic.ErrUnknown) {
					t.Errorf("%s: error %v, want context.Canceled and not ErrUnknown", name, err)
				}
				if got := contents(t, c); len(got) > 0 {
					t.Errorf("%s: the server has %q, want no keys", name, got)
				}
			}
		})
	}
}

// An afterHook calls a function after each command with the given name.
type afterHook struct {
	name string
	do   func()
}

func (afterHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (afterHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (h afterHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		err := next(ctx, cmd)
		if cmd.Name() == h.name {
			h.do()
		}
		return err
	}
}

// With ContextTimeoutEnabled, a call to a paused server returns at the deadline. The error includes ErrUnknown, because the
// server may still run the script when it resumes.
func TestDeadline_DuringCallReturnsErrUnknown(t *testing.T) {
	t.Parallel()
	for name, call := range allRecipes() {
		server := quorumtest.RedisServer(t)
		plain := client(t, &redis.Options{Addr: server.Addr()})
		testkit.Must(t, plain.Set(t.Context(), "{shoe}:stock", 5, 0).Err())
		c := client(t, &redis.Options{Addr: server.Addr(), ContextTimeoutEnabled: true})
		testkit.Must(t, c.Ping(t.Context()).Err()) // connect now, because the handshake would block on the paused server
		testkit.Must(t, server.Pause())
		var err error
		testkit.Eventually(t, name+" returns ErrUnknown", func() bool { // on a busy machine, the deadline may pass before the call
			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			defer cancel()
			_, err = call(ctx, recipes(t, c))
			return errors.Is(err, atomic.ErrUnknown)
		})
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s: error %v, want ErrUnknown and context.DeadlineExceeded", name, err)
		}
		testkit.Must(t, server.Resume())
		if _, err := call(t.Context(), recipes(t, c)); err != nil {
			t.Errorf("%s, once the server runs: %v", name, err)
		}
	}
}

// After these failures the script has certainly not changed anything, so the error must not be ErrUnknown.
func TestRecipes_DoNotReturnErrUnknownIfScriptCannotHaveWritten(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	closed := redis.NewClient(&redis.Options{Addr: server.Addr()})
	testkit.Must(t, closed.Close())
	replica := quorumtest.RedisServer(t)
	testkit.Must(t, client(t, &redis.Options{Addr: replica.Addr()}).Do(t.Context(), "REPLICAOF", "127.0.0.1", "1").Err())
	full := quorumtest.RedisServer(t)
	testkit.Must(t, client(t, &redis.Options{Addr: full.Addr()}).ConfigSet(t.Context(), "maxmemory", "1").Err())
	tests := map[string]*redis.Client{
		"nobody listens":   client(t, &redis.Options{Addr: "127.0.0.1:1", DialerRetries: 1}),
		"a closed client":  closed,
		"a wrong password": client(t, &redis.Options{Addr: server.Addr(), Username: "nobody", Password: "x"}),
		"a replica":        client(t, &redis.Options{Addr: replica.Addr()}),
		"out of memory":    client(t, &redis.Options{Addr: full.Addr()}),
	}
	for name, c := range tests {
		t.Run(name, func(t *testing.T) {
			for recipe, call := range allRecipes() {
				if name == "out of memory" && recipe == "reserve" {
					continue // without stock, Reserve writes nothing, so it does not hit the memory limit
				}
				if _, err := call(t.Context(), recipes(t, c)); err == nil || errors.Is(err, atomic.ErrUnknown) {
					t.Errorf("%s: error %v, want an error other than ErrUnknown", recipe, err)
				}
			}
		})
	}
}

// A fixedReplyHook answers every command with the same reply, without contacting a server.
type fixedReplyHook struct{ reply any }

func (fixedReplyHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (fixedReplyHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (f fixedReplyHook) ProcessHook(redis.ProcessHook) redis.ProcessHook {
	return func(_ context.Context, cmd redis.Cmder) error {
		cmd.(interface{ SetVal(any) }).SetVal(f.reply)
		return nil
	}
}

// A malformed reply does not say whether the script has run, so the call returns ErrUnknown.
func TestMalformedReply_ReturnsErrUnknown(t *testing.T) {
	for _, reply := range []any{nil, "OK", []any{}, []any{int64(99)}, []any{int64(-1), int64(9), "list"}} {
		c := client(t, &redis.Options{Addr: "127.0.0.1:1"})
		c.AddHook(fixedReplyHook{reply})
		for name, call := range allRecipes() {
			if _, err := call(t.Context(), recipes(t, c)); !errors.Is(err, atomic.ErrUnknown) {
				t.Errorf("%s, answered with %v: error %v, want ErrUnknown", name, reply, err)
			}
		}
	}
}
