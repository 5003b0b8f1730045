//go:build unix

package main

import (
	"strings"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// A gateway allows locks of ten minutes, and the nodes remember that until no client does.
func TestLowerTTLAfterAGateway(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	c := startGateway(t, f.environ, "--data", "redis://"+quorumtest.RedisServer(t).Addr()).client(t, redis.Options{})
	wantSays(t, c, "LOCK.ACQUIRE job one 1000", "1")
	stdout, stderr, _ := start(t, f.environ, "doctor", "--for=100ms").end()
	if !strings.Contains(stdout, "redlock lower-ttl --max-ttl 30s") {
		t.Errorf("doctor:\n%s%s", stdout, stderr)
	}
	lower := func() *process {
		p := start(t, f.environ, "lower-ttl")
		if line := p.line(p.stdout); !strings.HasPrefix(line, "Waiting 10m6") {
			t.Errorf("lower-ttl says %q", line)
		}
		return p
	}
	interrupted := lower()
	interrupted.signal(syscall.SIGINT)
	interrupted.ends(cli.ExitFailed, "interrupted")
	refused := lower()
	wantSays(t, c, "LOCK.ACQUIRE another one 1000", "1") // the gateway connects again
	refused.ends(cli.ExitFailed, "a client still has a longer MaxTTL than 30s")
}

// A gateway says so before it makes quarantines longer, and only then.
func TestServeTellsOfLongerQuarantines(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	late := f.servers[2]
	data := "redis://" + quorumtest.RedisServer(t).Addr()
	gateway := func(use func(g *gatewayProcess), args ...string) (lines int) {
		t.Helper()
		g := startGateway(t, f.environ, append([]string{"--data", data, "--log-level", "warn"}, args...)...)
		use(g)
		g.signal(syscall.SIGTERM)
		_, stderr, _ := g.end()
		return strings.Count(stderr, "grants no locks to any client for 10m6s")
	}
	locks := func(g *gatewayProcess) {
		clitest.Await(t, "it grants locks", func() bool { return says(g.client(t, redis.Options{}), "LOCK.ACQUIRE job one 1000") == "1" })
	}
	check(t, late.Kill())
	for _, step := range []struct {
		when string
		use  func(g *gatewayProcess)
		args []string
		want int
	}{
		{"with the TTL that the servers remember", locks, []string{"--max-ttl", "30s"}, 0},
		{"with a longer one", locks, nil, 1},
		{"with the same once more", locks, nil, 0},
		{"when a server that was down is back", func(g *gatewayProcess) {
			check(t, late.Restart(t.Context()))
			clitest.Await(t, "the server is told", func() bool {
				locks(g)
				c := redis.NewClient(&redis.Options{Addr: late.Addr()})
				defer c.Close()
				return c.HGet(t.Context(), "redlock:meta", "tmax").Val() == "600000"
			})
		}, nil, 1},
		{"when all servers know", locks, nil, 0},
	} {
		if got := gateway(step.use, step.args...); got != step.want {
			t.Errorf("%s, it says so %d times, want %d", step.when, got, step.want)
		}
	}
}
