package redlock_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestIdleLocker_EndsQuarantineAfterRestart(t *testing.T) {
	t.Parallel()
	// After many consecutive calls on a single node, no goroutine reads from the idle connection.
	for name, locks := range map[string]int{"never used": 0, "after many calls": 40} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := quorumtest.RedisServer(t)
			const maxTTL = 500 * time.Millisecond
			l, err := redlock.Open(t.Context(), []string{server.Addr()}, redlock.WithMaxTTL(maxTTL), redlock.WithTTL(maxTTL))
			must(t, err)
			defer l.Close()
			eventually(t, "the server is bootstrapped", func() bool { return l.Bootstrap(t.Context(), redlock.Forced()) == nil })
			for range locks {
				_ = mustAcquire(t, l, "job").Release(t.Context()) // on a busy machine, the short lease may be lost
			}
			must(t, server.Kill())
			must(t, server.Restart(t.Context()))
			client := redis.NewClient(&redis.Options{Addr: server.Addr()})
			defer client.Close()
			eventually(t, "the restarted server votes", func() bool { return len(client.HGet(t.Context(), "redlock:meta", "open").Val()) > 1 })
		})
	}
}

// A proxy without a server behind it closes every connection at once.
func TestIdleLocker_ReconnectsWithBackoff(t *testing.T) {
	t.Parallel()
	var dials atomic.Int32
	closing := func(context.Context, string, string) (net.Conn, error) {
		dials.Add(1)
		client, proxy := net.Pipe()
		return client, proxy.Close()
	}
	const maxTTL = 400 * time.Millisecond
	l, err := redlock.New([]*redis.Options{{Addr: "proxy", Dialer: closing}}, redlock.WithMaxTTL(maxTTL), redlock.WithTTL(maxTTL))
	must(t, err)
	defer l.Close()
	must(t, l.Connect(t.Context()))
	eventually(t, "the backoff has reached its limit", func() bool { return dials.Load() >= 5 })
	start, before := time.Now(), dials.Load()
	eventually(t, "the Locker keeps reconnecting", func() bool { return dials.Load() >= before+5 })
	if took := time.Since(start); took < 3*maxTTL/2 {
		t.Errorf("five more connections were opened within %v, want at most one per %v", took, maxTTL/2)
	}
}
