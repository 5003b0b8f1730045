package main

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// TestMain fails the tests if they leave a goroutine or a process behind.
func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

// develop runs the program as in development. It gets 10 seconds, and a quarantine lasts 30 seconds. If the program succeeds, it
// therefore cannot have waited for a quarantine to end.
func develop(t *testing.T, server *redisserver.Server) {
	t.Helper()
	t.Setenv("REDLOCK_NODES", server.Addr())
	t.Setenv("REDLOCK_GUARD", "off")
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	testkit.Must(t, run(ctx))
}

func TestQuickstart_NeverWaitsForQuarantineInDevelopment(t *testing.T) {
	type step func(*testing.T, *redisserver.Server)
	guardedClient := func(t *testing.T, s *redisserver.Server) { lockWithGuard(t, openGuarded(t, s)) }
	tests := map[string][]step{
		"a new server":                          nil,
		"restarted without a dump":              {develop, restart},
		"restarted with a dump":                 {develop, save, restart},
		"used by a client with the guard":       {guardedClient},
		"used with the guard, then restarted":   {guardedClient, save, restart},
		"in quarantine for clients with guards": {wantQuarantine},
	}
	for name, steps := range tests {
		t.Run(name, func(t *testing.T) {
			server := quorumtest.RedisServer(t)
			for _, step := range append(steps, develop) {
				step(t, server)
			}
		})
	}
}

// GuardOff skips the quarantine only for one program. Unlike a forced Bootstrap, it must not end the quarantine for the
// server's other clients.
func TestQuickstart_KeepsRestartGuardForOtherClients(t *testing.T) {
	server := quorumtest.RedisServer(t)
	develop(t, server)
	wantQuarantine(t, server)
	lockWithGuard(t, openGuarded(t, server))
}

func TestQuickstart_WaitsForQuarantineUnlessGuardIsOff(t *testing.T) {
	server := quorumtest.RedisServer(t)
	t.Setenv("REDLOCK_NODES", server.Addr())
	for _, value := range []string{"", "default", "0"} {
		t.Setenv("REDLOCK_GUARD", value)
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		if err := run(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("with REDLOCK_GUARD=%q on a new server: %v, want the program to wait until its deadline", value, err)
		}
		cancel()
	}
	lockWithGuard(t, openGuarded(t, server))
	testkit.Must(t, run(t.Context()))
}

func openGuarded(t *testing.T, server *redisserver.Server) *redlock.Locker {
	t.Helper()
	locker, err := redlock.Open(t.Context(), []string{server.Addr()})
	testkit.Must(t, err)
	t.Cleanup(func() { _ = locker.Close() })
	return locker
}

// lockWithGuard bootstraps the server without force, and acquires the program's lock.
func lockWithGuard(t *testing.T, locker *redlock.Locker) {
	t.Helper()
	testkit.Must(t, locker.Bootstrap(t.Context()))
	testkit.Must(t, locker.Do(t.Context(), "invoice:42", func(context.Context, *redlock.Lease) error { return nil }))
}

func wantQuarantine(t *testing.T, server *redisserver.Server) {
	t.Helper()
	err := openGuarded(t, server).Ready(t.Context())
	if _, is := errors.AsType[*redlock.QuarantineError](err); !is {
		t.Fatalf("Ready with the restart guard: %v, want a QuarantineError", err)
	}
}

func save(t *testing.T, server *redisserver.Server) {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: server.Addr()})
	defer client.Close()
	testkit.Must(t, client.Save(t.Context()).Err())
}

func restart(t *testing.T, server *redisserver.Server) {
	t.Helper()
	testkit.Must(t, server.Kill())
	testkit.Must(t, server.Restart(t.Context()))
}
