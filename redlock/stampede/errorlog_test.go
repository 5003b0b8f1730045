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
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// When Redis fails, callers still get their values from the loader. Without an Error hook, one log line must explain why the
// values are not cached.
func TestErrorLog_ExplainsRedisErrorsOnce(t *testing.T) {
	admin := func(t *testing.T, s *testEnv, args ...any) {
		t.Helper()
		testkit.Must(t, s.client().Do(t.Context(), args...).Err())
	}
	as := func(s *testEnv, user, password string) *redis.Client {
		return connect(s.t, &redis.Options{Addr: s.data.Addr(), Username: user, Password: password})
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
			[]string{"values are loaded on every call", "raise the server's maxmemory", "only if the server holds no locks", "OOM"},
		},
		"a data server that is down": {
			func(t *testing.T, s *testEnv) *redis.Client {
				testkit.Must(t, s.data.Kill())
				return connect(t, &redis.Options{Addr: s.data.Addr(), MaxRetries: -1})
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
			wantGetOrLoad(t, hooked, &source{}, "hooked", "v1")
			if text := log.String(); text != "" || len(heard) == 0 {
				t.Errorf("with the hook Error, %d events and the log %q, want events only", len(heard), text)
			}
			c, src := cacheOn(t, client, s.locker()), &source{answer: func(int64) (string, error) { return "v", nil }}
			for _, key := range []string{"a", "b", "c"} {
				wantGetOrLoad(t, c, src, key, "v")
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

// Redis can echo a password in an error reply. The log must not contain it.
func TestErrorLog_RedactsPassword(t *testing.T) {
	log := noticetest.Capture(t)
	server := quorumtest.RedisServer(t)
	client := connect(t, &redis.Options{Addr: server.Addr()})
	client.AddHook(failingHook{errors.New("ERR unknown command 'AUTH', with args beginning with: 'secret'")})
	wantGetOrLoad(t, cacheOn(t, client, newTestEnv(t).locker()), &source{}, "k", "v1")
	if text := log.String(); strings.Contains(text, "secret") || !strings.Contains(text, "unknown command 'AUTH'") {
		t.Errorf("the log is %q, want the error without the password", text)
	}
}

// A failingHook makes all pipelines of a client fail, and therefore all reads.
type failingHook struct{ err error }

func (failingHook) DialHook(next redis.DialHook) redis.DialHook          { return next }
func (failingHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (f failingHook) ProcessPipelineHook(redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(_ context.Context, cmds []redis.Cmder) error {
		for _, cmd := range cmds {
			cmd.SetErr(f.err)
		}
		return f.err
	}
}

// Callers that get a stale value never see the error of the failed reload, so that error must be logged.
func TestErrorLog_ReportsFailedReloadOfStaleValue(t *testing.T) {
	for name, option := range map[string]stampede.Option{
		"WithStale": stampede.WithStale(time.Minute), "WithStaleIfError": stampede.WithStaleIfError(time.Minute),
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
			wantGetOrLoad(t, c, src, "k", "v")
			testkit.Eventually(t, "the failed reload is logged", func() bool {
				wantGetOrLoad(t, c, src, "k", "v")
				return log.String() != ""
			})
			wantGetOrLoad(t, c, src, "k", "v")
			if text := log.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "callers get the stale value") || !strings.Contains(text, "no such table") {
				t.Errorf("the log is %q, want one line with the loader's error", text)
			}
		})
	}
}

// Loader errors, canceled callers, invalidations and Close are part of normal operation, and are not logged.
func TestErrorLog_StaysEmptyInNormalOperation(t *testing.T) {
	s := newTestEnv(t)
	log := noticetest.Capture(t)
	a, b := s.cache(), s.cache()
	src := &source{slow: 5 * time.Millisecond}
	concurrently(8, func(i int) { wantGetOrLoad(t, []*stampede.Cache[string]{a, b}[i%2], src, "k", "v1") })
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
	for range 20 { // the deadline expires at a different step of the call each time
		short, cancel := context.WithTimeout(t.Context(), 100*time.Microsecond)
		_, _ = b.GetOrLoad(short, "running", untilCancelled)
		cancel()
	}
	testkit.Must(t, a.Close())
	testkit.Must(t, b.Close())
	callers.Wait()
	if text := log.String(); text != "" {
		t.Errorf("the log is %q, want nothing", text)
	}
}

// If a loader's claim cannot be renewed, it soon expires and a second loader may start. The log must say so.
func TestErrorLog_ReportsFailedClaimRenewal(t *testing.T) {
	s := newTestEnv(t)
	allow := func(rule string) {
		testkit.Must(t, s.client().Do(t.Context(), "ACL", "SETUSER", "loader", "on", "nopass", "~*", "&*", "+@all", rule).Err())
	}
	allow("+@all")
	client := connect(t, &redis.Options{Addr: s.data.Addr(), Username: "loader", Password: "any"})
	log, c := noticetest.Capture(t), cacheOn(t, client, s.locker())
	load := newBlockedLoad(t, c, stampede.WithLockTTL(4*time.Second))
	allow("-pexpire")
	testkit.Eventually(t, "the Cache has logged the failed renewal", func() bool { return strings.Contains(log.String(), "op=renew") })
	allow("+@all")
	testkit.Must(t, load.end("v", nil).err)
	if text := log.String(); !strings.Contains(text, "cannot record which process is loading") {
		t.Errorf("the log is %q, want a line about the failed renewal and its effect", text)
	}
}
