//go:build unix

package redisserver_test

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// client returns a client that does not retry, and that honors context deadlines.
func client(t *testing.T, s *redisserver.Server) *redis.Client {
	t.Helper()
	c := redis.NewClient(&redis.Options{Addr: s.Addr(), ContextTimeoutEnabled: true, MaxRetries: -1})
	t.Cleanup(func() { c.Close() })
	return c
}

// folder asks the server where it keeps its files.
func folder(t *testing.T, c *redis.Client) string {
	t.Helper()
	dir, err := c.ConfigGet(t.Context(), "dir").Result()
	testkit.Must(t, err)
	return dir["dir"]
}

func gone(pid int) bool { return errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) }

func TestRestart_KeepsAddressAndOnlyPersistedData(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		opts []redisserver.Option
		want string
	}{
		"without persistence everything is forgotten": {nil, ""},
		"with persistence everything comes back":      {[]redisserver.Option{redisserver.WithPersistence()}, "kept"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			s := quorumtest.RedisServer(t, tc.opts...)
			c := client(t, s)
			testkit.Must(t, c.Set(t.Context(), "key", "kept", 0).Err())
			addr, pid := s.Addr(), s.PID()
			if s.Restart(t.Context()) == nil || !s.Alive() {
				t.Errorf("a running server can be restarted, or is gone after that: alive %v", s.Alive())
			}
			if err := s.Kill(); err != nil || s.Alive() || !gone(pid) {
				t.Fatalf("after Kill (%v): alive %v, process gone %v", err, s.Alive(), gone(pid))
			}
			if conn, err := net.Dial("tcp", addr); err == nil {
				conn.Close()
				t.Error("somebody listens at a killed server's address")
			}
			testkit.Must(t, s.Restart(t.Context()))
			if s.Addr() != addr || s.PID() == pid || !s.Alive() {
				t.Errorf("after Restart: address %s (was %s), pid %d (was %d), alive %v", s.Addr(), addr, s.PID(), pid, s.Alive())
			}
			if got := c.Get(t.Context(), "key").Val(); got != tc.want {
				t.Errorf("GET after the restart = %q, want %q", got, tc.want)
			}
		})
	}
}

func TestPause_DefersCommandsUntilResume(t *testing.T) {
	t.Parallel()
	s := quorumtest.RedisServer(t)
	c := client(t, s)
	if err := c.Ping(t.Context()).Err(); err != nil { // connect first: a new connection would block in its handshake
		t.Fatal(err)
	}
	testkit.Must(t, s.Pause())
	if !s.Alive() {
		t.Error("a paused server counts as dead")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := c.Incr(ctx, "n").Err(); err == nil {
		t.Error("a paused server answers")
	}
	for range 2 { // pausing and resuming twice is the same as once
		testkit.Must(t, errors.Join(s.Pause(), s.Pause(), s.Resume(), s.Resume()))
	}
	if got, err := c.Incr(t.Context(), "n").Result(); err != nil || got != 2 {
		t.Errorf("second INCR = %d, %v, want 2: the first one came through while paused", got, err)
	}
}

func TestClose_RemovesProcessAndDirectory(t *testing.T) {
	states := map[string]func(s *redisserver.Server) error{
		"of a running server": func(*redisserver.Server) error { return nil },
		"of a paused server":  (*redisserver.Server).Pause,
		"of a killed server":  (*redisserver.Server).Kill,
	}
	for name, reach := range states {
		t.Run(name, func(t *testing.T) {
			quorumtest.NoLeaks(t)
			s := quorumtest.RedisServer(t)
			c := client(t, s)
			pid, dir := s.PID(), folder(t, c)
			testkit.Must(t, errors.Join(reach(s), s.Close(), s.Close()))
			if s.Alive() || !gone(pid) {
				t.Errorf("alive %v, process gone %v", s.Alive(), gone(pid))
			}
			if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("folder %s: %v, want it gone", dir, err)
			}
			if s.Restart(t.Context()) == nil {
				t.Error("a closed server can be restarted")
			}
		})
	}
}

func TestOptions_SetServerConfig(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		opts        []redisserver.Option
		name, value string
	}{
		"nothing is saved":                  {nil, "save", ""},
		"nothing is appended":               {nil, "appendonly", "no"},
		"persistence syncs each write":      {[]redisserver.Option{redisserver.WithPersistence()}, "appendfsync", "always"},
		"a directive is handed on":          {[]redisserver.Option{redisserver.WithConfig("--maxmemory", "1mb")}, "maxmemory", "1048576"},
		"a directive wins over the default": {[]redisserver.Option{redisserver.WithConfig("--appendonly", "yes")}, "appendonly", "yes"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			c := client(t, quorumtest.RedisServer(t, tc.opts...))
			if got := c.ConfigGet(t.Context(), tc.name).Val()[tc.name]; got != tc.value {
				t.Errorf("%s = %q, want %q", tc.name, got, tc.value)
			}
		})
	}
}

func TestStartFleet_FailureReportsCauseAndCleansUp(t *testing.T) {
	quorumtest.NoLeaks(t)
	quorumtest.RedisServer(t) // skips the test if redis-server is not installed
	folders := t.TempDir()
	t.Setenv("TMPDIR", folders)
	_, err := redisserver.StartFleet(t.Context(), 2, redisserver.WithConfig("--no-such-directive", "1"))
	if err == nil || !strings.Contains(err.Error(), "no-such-directive") {
		t.Errorf("error = %v, want the server's error message", err)
	}
	if left, _ := os.ReadDir(folders); len(left) > 0 {
		t.Errorf("folders left: %v", left)
	}
}

func TestStart_FailsWithCanceledContext(t *testing.T) {
	quorumtest.NoLeaks(t)
	quorumtest.RedisServer(t) // skips the test if redis-server is not installed
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if s, err := redisserver.Start(ctx); err == nil {
		s.Close()
		t.Error("Start succeeded, want context.Canceled")
	} else if !errors.Is(err, context.Canceled) {
		t.Errorf("error = %v, want %v", err, context.Canceled)
	}
}
