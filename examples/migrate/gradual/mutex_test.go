package main

import (
	"context"
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlocktest"
)

func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

// libraries returns constructors of both kinds of Mutex, for one lock on the same servers.
func libraries(t *testing.T, servers []*redisserver.Server) map[string]func(ttl time.Duration) Mutex {
	t.Helper()
	var nodes []*redis.Options
	var pools []redsyncredis.Pool
	for _, server := range servers {
		client := redis.NewClient(&redis.Options{Addr: server.Addr()})
		t.Cleanup(func() { client.Close() })
		nodes, pools = append(nodes, client.Options()), append(pools, goredis.NewPool(client))
	}
	locker, err := redlock.New(nodes)
	testkit.Must(t, err)
	t.Cleanup(func() { locker.Close() })
	testkit.Must(t, locker.Connect(t.Context()))
	return map[string]func(time.Duration) Mutex{
		"adapter": func(ttl time.Duration) Mutex {
			return NewMutex(locker, "lock", redlock.WithTTL(ttl), redlock.WithMaxWait(time.Minute))
		},
		"redsync": func(ttl time.Duration) Mutex {
			return redsync.New(pools...).NewMutex("lock", redsync.WithExpiry(ttl), redsync.WithTries(400))
		},
	}
}

// The adapter behaves like a *redsync.Mutex, and each excludes the other.
func TestAdapter_BehavesLikeRedsync(t *testing.T) {
	for holder, rival := range map[string]string{"adapter": "redsync", "redsync": "adapter"} {
		t.Run(holder, func(t *testing.T) {
			ctx, newMutex := t.Context(), libraries(t, quorumtest.LockNodes(t, 3))
			m, other := newMutex[holder](30*time.Second), newMutex[rival](30*time.Second)
			if ok, err := m.UnlockContext(ctx); ok || err == nil || !m.Until().IsZero() || m.Name() != "lock" {
				t.Errorf("mutex %q before locking: unlock returned %t, %v; valid until %v", m.Name(), ok, err, m.Until())
			}
			if err := m.LockContext(ctx); err != nil {
				t.Fatal(err)
			}
			if other.TryLockContext(ctx) == nil || m.TryLockContext(ctx) == nil {
				t.Fatal("a held lock was acquired again")
			}
			until := m.Until()
			time.Sleep(10 * time.Millisecond)
			if ok, err := m.ExtendContext(ctx); !ok || err != nil || until.IsZero() || !m.Until().After(until) {
				t.Errorf("extend returned %t, %v; valid until %v, before until %v", ok, err, m.Until(), until)
			}
			if ok, err := m.UnlockContext(ctx); !ok || err != nil {
				t.Errorf("UnlockContext() = %t, %v, want true, nil", ok, err)
			}
			if err := other.LockContext(ctx); err != nil {
				t.Fatal(err)
			}
			if ok, _ := m.ExtendContext(ctx); ok {
				t.Error("an unlocked mutex was extended")
			}
		})
	}
}

// Code that never unlocks relies on the expiry, so the adapter must not renew.
func TestAdapter_ExpiresWithoutUnlock(t *testing.T) {
	ctx, newMutex := t.Context(), libraries(t, quorumtest.LockNodes(t, 3))
	m := newMutex["adapter"](2 * time.Second)
	if err := m.LockContext(ctx); err != nil {
		t.Fatal(err)
	}
	if err := newMutex["redsync"](30 * time.Second).LockContext(ctx); err != nil {
		t.Fatal(err)
	}
	if ok, err := m.UnlockContext(ctx); ok || err == nil {
		t.Errorf("UnlockContext() after the expiry = %t, %v, want false and an error", ok, err)
	}
}

// Callers of redsync log or alert on a failed unlock, so the adapter must report a key that was lost before the lease expired.
func TestAdapter_UnlockReportsLostKey(t *testing.T) {
	ctx, servers := t.Context(), quorumtest.LockNodes(t, 1)
	client := redis.NewClient(&redis.Options{Addr: servers[0].Addr()})
	defer client.Close()
	wantErrors := map[string]error{"adapter": redlock.ErrLost, "redsync": redsync.ErrLockAlreadyExpired}
	for library, newMutex := range libraries(t, servers) {
		m := newMutex(30 * time.Second)
		testkit.Must(t, m.LockContext(ctx))
		testkit.Must(t, client.Del(ctx, m.Name()).Err())
		if ok, err := m.UnlockContext(ctx); ok || !errors.Is(err, wantErrors[library]) {
			t.Errorf("%s: UnlockContext() = %t, %v, want false, %v", library, ok, err, wantErrors[library])
		}
	}
}

// Like redsync's, the adapter's LockContext gives up even if its context has no deadline.
func TestAdapter_LockGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locker := redlocktest.New(t).Elsewhere()
		testkit.Must(t, NewMutex(locker, "lock").LockContext(t.Context()))
		if err := NewMutex(locker, "lock").LockContext(t.Context()); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("LockContext() of a held lock = %v, want DeadlineExceeded", err)
		}
	})
}
