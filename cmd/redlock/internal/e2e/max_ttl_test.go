//go:build unix

package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
)

func storedMaxTTL(t *testing.T, server *redisserver.Server) time.Duration {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: server.Addr()})
	defer client.Close()
	return time.Duration(must(client.HGet(t.Context(), "redlock:meta", "tmax").Int64())) * time.Millisecond
}

// Each case starts with a server that stores a MaxTTL of 8s, and runs one command with the given REDLOCK_MAX_TTL. The
// command must warn that it has raised the stored MaxTTL if, and only if, it has done so.
func TestCommands_RaiseMaxTTLOnlyWithWarning(t *testing.T) {
	t.Parallel()
	const (
		run    = "run --wait 1m --on-lost warn "
		bench  = "bench --for 10ms --callers 1 --clients 0 "
		raised = "has raised the nodes' MaxTTL from 8s to "
	)
	for name, tc := range map[string]struct {
		variable, line string
		want           time.Duration
		warning        string
	}{
		"run reads the variable":           {"8s", run + "--ttl 8s job -- true", 8 * time.Second, ""},
		"the variable allows a longer TTL": {"1m", run + "--ttl 45s job -- true", time.Minute, raised + "1m0s"},
		"the flag overrides the variable":  {"1m", run + "--ttl 8s --max-ttl 8s job -- true", 8 * time.Second, ""},
		"run without the variable":         {"", run + "job -- true", 30 * time.Second, raised + "30s, so after a restart or failover a node grants no locks to any client for 30.3s"},
		"run without the guard":            {"1h", run + "--guard off job -- true", time.Hour, raised + "1h0m0s"},
		"no guard, and the stored value":   {"8s", run + "--guard off --ttl 8s job -- true", 8 * time.Second, ""},
		"a TTL over the variable":          {"8s", run + "job -- true", 30 * time.Second, "--ttl 10s exceeds its value of 8s"},
		"an invalid variable":              {"8", run + "job -- true", 30 * time.Second, "is not a duration"},
		"bootstrap reads the variable":     {"8s\r", "bootstrap --wait 1m", 8 * time.Second, ""},
		"bootstrap without the variable":   {"", "bootstrap --wait 1m", 30 * time.Second, raised + "30s"},
		"lower-ttl ignores the variable":   {"1s", "lower-ttl", 8 * time.Second, ""},
		"bench uses the stored value":      {"1m", bench, 8 * time.Second, ""},
		"bench with a longer TTL":          {"", bench + "--ttl 20s", 20 * time.Second, raised + "20s"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := quorumtest.LockNodes(t, 1)[0]
			nodes := "REDLOCK_NODES=" + server.Addr()
			start(t, []string{nodes}, "bootstrap", "--wait", "1m", "--max-ttl", "8s").prints(0, whatever, "")
			_, stderr, code := start(t, []string{nodes, "REDLOCK_MAX_TTL=" + tc.variable}, strings.Fields(tc.line)...).end()
			if code != 0 && !strings.HasPrefix(tc.line, bench) { // bench does not retry, so it may fail on a busy machine
				t.Errorf("exit code %d", code)
			}
			if !strings.Contains(stderr, tc.warning) || tc.warning == "" && strings.Contains(stderr, "using a MaxTTL") ||
				strings.Contains(stderr, raised) != (tc.want > 8*time.Second) {
				t.Errorf("standard error is %q, want the warning %q", stderr, tc.warning)
			}
			if got := storedMaxTTL(t, server); got != tc.want {
				t.Errorf("the stored MaxTTL is %v, want %v", got, tc.want)
			}
		})
	}
}

// doctor is often the first client of a new server, and acquires a test lock. If it stored a short MaxTTL, the next client
// would raise that value and print a warning.
func TestDoctor_DoesNotCauseLaterMaxTTLWarning(t *testing.T) {
	t.Parallel()
	server := quorumtest.LockNodes(t, 1, redisserver.WithPersistence())[0]
	environ := []string{"REDLOCK_NODES=" + server.Addr()}
	start(t, environ, "doctor", "--for", "100ms").ends(0, "No problem was found.")
	start(t, environ, "bootstrap", "--wait", "1m").prints(0, whatever, "")
}
