package main

import (
	"os"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

// libraries returns constructors of both kinds of Mutex, for one lock on the same three servers.
func libraries(t *testing.T) map[string]func(ttl time.Duration) Mutex {
	t.Helper()
	var nodes []*redis.Options
	var pools []redsyncredis.Pool
	for _, server := range quorumtest.LockNodes(t, 3) {
		client := redis.NewClient(&redis.Options{Addr: server.Addr()})
		t.Cleanup(func() { client.Close() })
		nodes, pools = append(nodes, client.Options()), append(pools, goredis.NewPool(client))
	}
	locker, err := redlock.New(nodes)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { locker.Close() })
	return map[string]func(time.Duration) Mutex{
		"adapter": func(ttl time.Duration) Mutex { return NewMutex(locker, "lock", redlock.WithTTL(ttl)) },
		"redsync": func(ttl time.Duration) Mutex {
			return redsync.New(pools...).NewMutex("lock", redsync.WithExpiry(ttl), redsync.WithTries(400))
		},
	}
}

// The adapter behaves like a *redsync.Mutex, and each excludes the other.
func TestMutex(t *testing.T) {
	for holder, rival := range map[string]string{"adapter": "redsync", "redsync": "adapter"} {
		t.Run(holder, func(t *testing.T) {
			ctx, newMutex := t.Context(), libraries(t)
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
				t.Errorf("unlock returned %t, %v", ok, err)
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
func TestTheAdapterExpires(t *testing.T) {
	ctx, newMutex := t.Context(), libraries(t)
	m := newMutex["adapter"](2 * time.Second)
	if err := m.LockContext(ctx); err != nil {
		t.Fatal(err)
	}
	if err := newMutex["redsync"](30 * time.Second).LockContext(ctx); err != nil {
		t.Fatal(err)
	}
	if ok, err := m.UnlockContext(ctx); ok || err == nil {
		t.Errorf("unlock after the expiry returned %t, %v", ok, err)
	}
}
