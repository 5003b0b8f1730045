package stampede_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// Without the hook Error, the log says once why values are not cached, although all callers get theirs.
func TestFaultsAreLogged(t *testing.T) {
	admin := func(t *testing.T, s *testEnv, args ...any) {
		t.Helper()
		must(t, s.client().Do(t.Context(), args...).Err())
	}
	as := func(s *testEnv, user, password string) *redis.Client {
		c := redis.NewClient(&redis.Options{Addr: s.data.Addr(), Username: user, Password: password})
		s.t.Cleanup(func() { _ = c.Close() })
		return c
	}
	tests := map[string]struct {
		client func(t *testing.T, s *testEnv) *redis.Client
		want   []string
	}{
		"a wrong password": {
			func(_ *testing.T, s *testEnv) *redis.Client { return as(s, "nobody", "wrong") },
			[]string{"values are loaded on every call", "correct the user name and password", "WRONGPASS"},
		},
		"a missing permission": {
			func(t *testing.T, s *testEnv) *redis.Client {
				admin(t, s, "ACL", "SETUSER", "reader", "on", "nopass", "~*", "&*", "+@all", "-set")
				return as(s, "reader", "any")
			},
			[]string{"values are loaded on every call", "documentation of stampede.New", "op=claim"},
		},
		"full memory": {
			func(t *testing.T, s *testEnv) *redis.Client {
				admin(t, s, "CONFIG", "SET", "maxmemory", "1")
				return s.client()
			},
			[]string{"values are loaded on every call", "raise the server's maxmemory", "OOM"},
		},
		"a data server that is down": {
			func(t *testing.T, s *testEnv) *redis.Client {
				must(t, s.data.Kill())
				c := redis.NewClient(&redis.Options{Addr: s.data.Addr(), MaxRetries: -1})
				t.Cleanup(func() { _ = c.Close() })
				return c
			},
			[]string{"values are loaded on every call", "check that Redis is running", "connection refused"},
		},
		"lock nodes that are down": {
			func(_ *testing.T, s *testEnv) *redis.Client {
				for _, node := range s.nodes[:3] {
					node.Cut()
				}
				return s.client()
			},
			[]string{"too few lock servers are available", "Redis server alone decides", "redlock doctor"},
		},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			s := newTestEnv(t)
			client := tc.client(t, s)
			heard, log := make(chan string, 100), noticetest.Capture(t)
			hooked := cacheOn(t, client, s.locker(), stampede.WithHooks(stampede.Hooks{Error: func(e stampede.ErrorEvent) { heard <- e.Op }}))
			want(t, hooked, &source{}, "hooked", "v1")
			if text := log.String(); text != "" || len(heard) == 0 {
				t.Errorf("with the hook Error, %d events and the log %q, want events only", len(heard), text)
			}
			c, src := cacheOn(t, client, s.locker()), &source{answer: func(int64) (string, error) { return "v", nil }}
			for _, key := range []string{"a", "b", "c"} {
				want(t, c, src, key, "v")
			}
			text := log.String()
			if strings.Count(text, "\n") != 1 {
				t.Errorf("the log is %q, want one line", text)
			}
			for _, part := range tc.want {
				if !strings.Contains(text, part) {
					t.Errorf("the log is %q, want it to contain %q", text, part)
				}
			}
		})
	}
}

// A password that a server repeats in its error does not get into the log.
func TestTheLogHasNoPassword(t *testing.T) {
	log := noticetest.Capture(t)
	server := quorumtest.RedisServer(t)
	client := redis.NewClient(&redis.Options{Addr: server.Addr()})
	t.Cleanup(func() { _ = client.Close() })
	client.AddHook(failing{errors.New("ERR unknown command 'AUTH', with args beginning with: 'secret'")})
	want(t, cacheOn(t, client, newTestEnv(t).locker()), &source{}, "k", "v1")
	if text := log.String(); strings.Contains(text, "secret") || !strings.Contains(text, "unknown command 'AUTH'") {
		t.Errorf("the log is %q, want the error without the password", text)
	}
}

// A failing hook fails all pipelines of a client, and with them all reads.
type failing struct{ err error }

func (failing) DialHook(next redis.DialHook) redis.DialHook          { return next }
func (failing) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (f failing) ProcessPipelineHook(redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(_ context.Context, cmds []redis.Cmder) error {
		for _, cmd := range cmds {
			cmd.SetErr(f.err)
		}
		return f.err
	}
}

// Who gets an old value learns nothing of the load that has failed.
func TestALoadThatFailsBehindAnOldValueIsLogged(t *testing.T) {
	for name, option := range map[string]stampede.Option{
		"while callers get it at once": stampede.WithStale(time.Minute), "after callers have waited": stampede.WithStaleIfError(time.Minute),
	} {
		t.Run(name, func(t *testing.T) {
			s, log := newTestEnv(t), noticetest.Capture(t)
			c := s.cache(stampede.WithTTL(5*time.Millisecond), stampede.WithEarlyRefresh(0), option)
			src := &source{answer: func(n int64) (string, error) {
				if n > 1 {
					return "", errors.New("no such table")
				}
				return "v", nil
			}}
			want(t, c, src, "k", "v")
			await(t, "a line in the log", func() bool {
				want(t, c, src, "k", "v")
				return log.String() != ""
			})
			want(t, c, src, "k", "v")
			if text := log.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "callers get the stale value") || !strings.Contains(text, "no such table") {
				t.Errorf("the log is %q, want one line with the loader's error", text)
			}
		})
	}
}

// Loaders that fail, callers that leave, invalidations and the end of the Cache are no faults.
func TestAHealthyCacheLogsNothing(t *testing.T) {
	s := newTestEnv(t)
	log := noticetest.Capture(t)
	a, b := s.cache(), s.cache()
	src := &source{slow: 5 * time.Millisecond}
	concurrently(8, func(i int) { want(t, []*stampede.Cache[string]{a, b}[i%2], src, "k", "v1") })
	if _, err := a.GetOrLoad(t.Context(), "fails", func(context.Context, *stampede.Load) (string, error) {
		return "", errors.New("the database is down")
	}); err == nil {
		t.Error("the loader's error was lost")
	}
	begun := make(chan string, 3)
	untilCancelled := func(ctx context.Context, l *stampede.Load) (string, error) {
		begun <- l.Key
		<-ctx.Done()
		return "", context.Cause(ctx)
	}
	var callers sync.WaitGroup
	defer callers.Wait()
	call := func(ctx context.Context, c *stampede.Cache[string], key string) {
		callers.Go(func() { _, _ = c.GetOrLoad(ctx, key, untilCancelled) })
	}
	ctx, leave := context.WithCancel(t.Context())
	call(ctx, a, "running")
	<-begun
	call(ctx, b, "running")
	awaitListener(t, s, "rl:{running}:n")
	leave()
	for range 20 { // the context ends at any moment of the search
		short, cancel := context.WithTimeout(t.Context(), 100*time.Microsecond)
		_, _ = b.GetOrLoad(short, "running", untilCancelled)
		cancel()
	}
	must(t, a.Close())
	must(t, b.Close())
	callers.Wait()
	if text := log.String(); text != "" {
		t.Errorf("the log is %q, want nothing", text)
	}
}

// A loader whose claim cannot be renewed is not alone for much longer.
func TestAClaimThatCannotBeRenewedIsLogged(t *testing.T) {
	s := newTestEnv(t)
	allow := func(rule string) {
		must(t, s.client().Do(t.Context(), "ACL", "SETUSER", "loader", "on", "nopass", "~*", "&*", "+@all", rule).Err())
	}
	allow("+@all")
	client := redis.NewClient(&redis.Options{Addr: s.data.Addr(), Username: "loader", Password: "any"})
	t.Cleanup(func() { _ = client.Close() })
	log, c := noticetest.Capture(t), cacheOn(t, client, s.locker())
	_, err := c.GetOrLoad(t.Context(), "k", func(context.Context, *stampede.Load) (string, error) {
		allow("-pexpire")
		for log.String() == "" && !t.Failed() {
			<-time.After(time.Millisecond)
		}
		allow("+@all")
		return "v", nil
	}, stampede.WithLockTTL(time.Second))
	must(t, err)
	if text := log.String(); !strings.Contains(text, "cannot record which process is loading") || !strings.Contains(text, "op=renew") {
		t.Errorf("the log is %q, want what it means that the claim is not renewed", text)
	}
}
