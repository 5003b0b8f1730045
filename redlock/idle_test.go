package redlock_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/redis/go-redis/v9"
)

// The dialer behaves like a proxy without a server behind it: it closes every connection at once. The Locker must back off.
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
	testkit.Must(t, err)
	defer l.Close()
	testkit.Must(t, l.Connect(t.Context()))
	testkit.Eventually(t, "the backoff has reached its limit", func() bool { return dials.Load() >= 5 })
	start, before := time.Now(), dials.Load()
	testkit.Eventually(t, "the Locker keeps reconnecting", func() bool { return dials.Load() >= before+5 })
	if took := time.Since(start); took < 3*maxTTL/2 {
		t.Errorf("five more connections were opened within %v, want at most one per %v", took, maxTTL/2)
	}
}
