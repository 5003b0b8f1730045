package main

import (
	"context"
	"errors"
	"os"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// TestMain fails the tests if they leave a goroutine or a process behind.
func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

// The quickstart program gives up after 10 seconds, and a quarantine lasts 30 seconds. If the program succeeds, it therefore
// cannot have waited for a quarantine to end.
func TestQuickstart_NeverWaitsForQuarantine(t *testing.T) {
	type step func(*testing.T, *redisserver.Server)
	program := func(t *testing.T, _ *redisserver.Server) { testkit.Must(t, run(t.Context())) }
	guardedClient := func(t *testing.T, s *redisserver.Server) { lockWithGuard(t, openGuarded(t, s)) }
	tests := map[string][]step{
		"a new server":                          nil,
		"restarted without a dump":              {program, restart},
		"restarted with a dump":                 {program, save, restart},
		"used by a client with the guard":       {guardedClient},
		"used with the guard, then restarted":   {guardedClient, save, restart},
		"in quarantine for clients with guards": {wantQuarantine},
	}
	for name, steps := range tests {
		t.Run(name, func(t *testing.T) {
			server := quorumtest.RedisServer(t)
			t.Setenv("REDLOCK_NODES", server.Addr())
			for _, step := range append(steps, program) {
				step(t, server)
			}
		})
	}
}

// The quickstart program uses GuardOff, which skips the quarantine only for that program. Unlike a forced Bootstrap, it must
// not end the quarantine for the server's other clients.
func TestQuickstart_KeepsRestartGuardForOtherClients(t *testing.T) {
	server := quorumtest.RedisServer(t)
	t.Setenv("REDLOCK_NODES", server.Addr())
	testkit.Must(t, run(t.Context()))
	wantQuarantine(t, server)
	lockWithGuard(t, openGuarded(t, server))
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
