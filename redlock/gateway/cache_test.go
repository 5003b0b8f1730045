package gateway_test

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

func TestCache_SharesValuesBetweenGateways(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	a, b := f.gateway().client(), f.gateway().client()
	want(t, a, "CACHE.GET user:1", "nil")
	want(t, a, "CACHE.LOCK user:1 60000 10000", "LOAD")
	want(t, b, "CACHE.LOCK user:1 60000 10000", "WAIT")
	want(t, b, "CACHE.SET user:1 value 60000", "OK") // any connection to any gateway may store the value
	want(t, a, "CACHE.GET user:1", "value")
	want(t, a, "CACHE.LOCK user:1 60000 10000", "WAIT") // no load is needed, because a value is cached
	want(t, a, "CACHE.DEL user:1", "OK")
	want(t, b, "CACHE.GET user:1", "nil")
	testkit.Eventually(t, "a client may load the deleted key", func() bool { return do(b, "CACHE.LOCK user:1 60000 0") == "LOAD" })
	want(t, b, "CACHE.SET user:1 short 20", "OK")
	testkit.Eventually(t, "the value expires", func() bool { return do(a, "CACHE.GET user:1") == "nil" })
	testkit.Eventually(t, "a client may load the expired key", func() bool { return do(b, "CACHE.LOCK user:1 60000 0") == "LOAD" })
}

// Other clients are told to wait until the TTL has passed, and may load soon after that.
func TestCacheLock_ExpiresAfterTTL(t *testing.T) {
	t.Parallel()
	c, stalls := newFleet(t).gateway().client(), quorumtest.WatchStalls(t)
	for _, ttl := range []time.Duration{20 * time.Millisecond, time.Second} { // below and above the minimum TTL of a claim
		stalls.Run(t, 10, func(trial *quorumtest.Trial) {
			lock := fmt.Sprintf("CACHE.LOCK user:%v:%d %d 0", ttl, trial.Repeats, ttl.Milliseconds())
			began := time.Now()
			want(t, c, lock, "LOAD")
			testkit.Eventually(t, "the next client may load", func() bool { return do(c, lock) == "LOAD" })
			switch took := time.Since(began); {
			case took < ttl*9/10: // a claim also ends early if its lock cannot be renewed in time
				trial.Miss(ttl/20, "the next client could load after %v, want it to wait for the TTL of %v", took, ttl)
			case took > ttl+time.Second: // several round trips take part, so short stalls add up
				trial.Miss((took-ttl)/20, "the next client could load only after %v, want about the TTL of %v", took, ttl)
			}
		})
	}
}

func TestCacheSet_RejectsStaleToken(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	a, b := f.gateway().client(), f.gateway().client()
	tests := map[string]struct{ meanwhile, reply, value string }{
		"the token was already used":    {"CACHE.SET % mine 60000 TOKEN $", "OK", "mine"}, // another gateway accepts the token
		"another client stored a value": {"CACHE.SET % newer 60000", "OK", "newer"},       // a SET without a token overrides the load in progress
		"the key was deleted":           {"CACHE.DEL %", "OK", "nil"},
		"another client loads":          {"CACHE.LOCK % 60000 60000 BLOCK", "LOAD", "nil"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			key := strings.ReplaceAll(name, " ", "-")
			reply, err := a.Do(t.Context(), "CACHE.LOCK", key, 60000, 0, "TOKEN").Slice()
			if err != nil || len(reply) != 2 || reply[0] != "LOAD" {
				t.Fatalf("CACHE.LOCK = %v, %v, want LOAD and a token", reply, err)
			}
			want(t, b, "CACHE.LOCK "+key+" 60000 0 TOKEN", "[WAIT <nil>]")
			if tc.reply == "LOAD" {
				want(t, b, "CACHE.DEL "+key, "OK")
			}
			want(t, b, strings.NewReplacer("%", key, "$", fmt.Sprint(reply[1])).Replace(tc.meanwhile), tc.reply)
			for _, c := range []*redis.Client{a, b} {
				if got := do(c, fmt.Sprintf("CACHE.SET %s late 60000 TOKEN %d", key, reply[1])); !strings.HasPrefix(got, "FENCED ") {
					t.Errorf("CACHE.SET with a stale token: got %q, want FENCED", got)
				}
			}
			want(t, a, "CACHE.GET "+key, tc.value)
		})
	}
}

// The lock that CACHE.LOCK grants belongs to the client, so it stays valid when the granting gateway shuts down.
func TestCacheLock_SurvivesGatewayShutdown(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	first := f.gateway()
	reply, err := first.client().Do(t.Context(), "CACHE.LOCK", "user:1", 60000, 0, "TOKEN").Slice()
	if err != nil || reply[0] != "LOAD" {
		t.Fatalf("CACHE.LOCK = %v, %v, want LOAD and a token", reply, err)
	}
	testkit.Must(t, first.Shutdown(t.Context()))
	second := f.gateway().client()
	want(t, second, "CACHE.LOCK user:1 60000 0", "WAIT")
	want(t, second, fmt.Sprintf("CACHE.SET user:1 value 60000 TOKEN %d", reply[1]), "OK")
	want(t, second, "CACHE.GET user:1", "value")
}

func TestCache_IsBinarySafe(t *testing.T) {
	t.Parallel()
	c := newFleet(t).gateway().client()
	for _, value := range []string{"", "\x00\r\n\xff", strings.Repeat("v", 1<<20)} {
		testkit.Must(t, c.Do(t.Context(), "CACHE.SET", "k\x00\r\n", value, 60000).Err())
		if got, err := c.Do(t.Context(), "CACHE.GET", "k\x00\r\n").Text(); err != nil || got != value {
			t.Errorf("CACHE.GET returned %d bytes (%v), want the %d that were stored", len(got), err, len(value))
		}
	}
}

// With a data server that never replies, commands end after the data timeout, not after the longer timeout of the Redis
// client.
func TestDataTimeout_BoundsCommandsWhenDataServerHangs(t *testing.T) {
	t.Parallel()
	silent, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer silent.Close()
	f := newFleet(t)
	f.data = silent.Addr().String()
	c := f.gateway(gateway.WithDataTimeout(50 * time.Millisecond)).client()
	for _, command := range []string{"CACHE.GET key", "CACHE.LOCK key 5000 10 BLOCK", "TASK.CONSUME group me stream 1 10", "XLEN stream"} {
		start := time.Now()
		if got := do(c, command); !strings.HasPrefix(got, "TIMEOUT ") && !strings.HasPrefix(got, "UNAVAILABLE ") && !strings.HasPrefix(got, "UNKNOWN ") {
			t.Errorf("%s: got %q, want TIMEOUT, UNAVAILABLE or UNKNOWN", command, got)
		}
		if took := time.Since(start); took >= 3*time.Second { // the read timeout of the data server's client
			t.Errorf("%s took %v, want it to stop at the data timeout", command, took)
		}
	}
}
