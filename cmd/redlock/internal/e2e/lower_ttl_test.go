//go:build unix

package e2e

import (
	"strings"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A gateway raises the MaxTTL that the nodes store to ten minutes. redlock doctor then suggests running redlock lower-ttl.
// That command must fail as long as the gateway still uses the ten-minute MaxTTL.
func TestLowerTTL_FailsWhileGatewayUsesLongerMaxTTL(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	c := startGateway(t, f.environ, "--data", "redis://"+quorumtest.RedisServer(t).Addr()).client(t, redis.Options{})
	wantSays(t, c, "LOCK.ACQUIRE job one 1000", "1")
	stdout, stderr, _ := start(t, f.environ, "doctor", "--for=100ms").end()
	if !strings.Contains(stdout, "redlock lower-ttl --max-ttl 30s") {
		t.Errorf("doctor does not suggest lower-ttl:\n%s%s", stdout, stderr)
	}
	lower := func() *process {
		p := start(t, f.environ, "lower-ttl")
		if line := p.line(p.stdout); !strings.HasPrefix(line, "Waiting 10m6") {
			t.Errorf("lower-ttl printed %q, want it to wait for 10m6s", line)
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

// A longer MaxTTL makes quarantines longer for all clients. A gateway warns if it raises a node's MaxTTL, and only then.
func TestServe_WarnsOnlyWhenRaisingMaxTTL(t *testing.T) {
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
		clitest.Await(t, "the gateway grants locks", func() bool { return says(g.client(t, redis.Options{}), "LOCK.ACQUIRE job one 1000") == "1" })
	}
	testkit.Must(t, late.Kill())
	for _, step := range []struct {
		when string
		use  func(g *gatewayProcess)
		args []string
		want int
	}{
		{"with the stored MaxTTL", locks, []string{"--max-ttl", "30s"}, 0},
		{"with a longer MaxTTL", locks, nil, 1},
		{"with the same longer MaxTTL again", locks, nil, 0},
		{"when a server that was down is back", func(g *gatewayProcess) {
			testkit.Must(t, late.Restart(t.Context()))
			clitest.Await(t, "the restarted server stores the longer MaxTTL", func() bool {
				locks(g)
				c := redis.NewClient(&redis.Options{Addr: late.Addr()})
				defer c.Close()
				return c.HGet(t.Context(), "redlock:meta", "tmax").Val() == "600000"
			})
		}, nil, 1},
		{"when all servers store the longer MaxTTL", locks, nil, 0},
	} {
		if got := gateway(step.use, step.args...); got != step.want {
			t.Errorf("%s: got %d warnings, want %d", step.when, got, step.want)
		}
	}
}
