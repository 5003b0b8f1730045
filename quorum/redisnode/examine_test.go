package redisnode_test

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

func TestExamine_ReportsServerSettings(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t, redisserver.WithPersistence(),
		redisserver.WithConfig("--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru", "--no-appendfsync-on-rewrite", "yes"))
	x, err := open(t, &redis.Options{Addr: server.Addr()}).Examine(t.Context())
	testkit.Must(t, err)
	if x.Version == "" || len(x.RunID) != 40 || x.Role != "master" || x.Cluster || x.Replicas != 0 {
		t.Errorf("Examine() = %+v, want the server's identity and role", x)
	}
	if x.Policy != "allkeys-lru" || x.MaxMemory != 100<<20 || x.Used == 0 || !x.AppendOnly || x.Fsync != "always" || !x.LazyRewrites {
		t.Errorf("Examine() = %+v, want the configured memory and persistence settings", x)
	}
	if x.Uptime < 0 || x.Uptime > time.Hour || len(x.Refused) > 0 {
		t.Errorf("Examine() = %+v, which has unexpected values in the remaining fields", x)
	}
}

func TestExamine_ListsRefusedCommands(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	admin := plainClient(t, &redis.Options{Addr: server.Addr()})
	testkit.Must(t, admin.Do(t.Context(), "ACL", "SETUSER", "lock", "on", ">secret", "~*", "+@all", "-info", "-config").Err())
	x, err := open(t, &redis.Options{Addr: server.Addr(), Username: "lock", Password: "secret"}).Examine(t.Context())
	if got := strings.Join(x.Refused, ", "); err != nil || got != "INFO, CONFIG GET" {
		t.Errorf("refused: %q, error %v; want INFO and CONFIG GET", got, err)
	}
}

// Examine derives a server's exposure from its passwords, its bind addresses and TLS.
func TestExamine_ReportsExposure(t *testing.T) {
	t.Parallel()
	// This machine does not have the address, so the server lists it in its configuration without really being exposed.
	bind := func(more ...string) []string { return append([]string{"--bind", "127.0.0.1", "-192.0.2.1"}, more...) }
	tests := map[string]struct {
		config []string
		login  redis.Options
		want   quorum.Examination
	}{
		"bound to loopback":          {nil, redis.Options{}, quorum.Examination{NoLogin: true}},
		"exposed without a password": {bind("--protected-mode", "no"), redis.Options{}, quorum.Examination{NoLogin: true, Exposed: true}},
		"protected mode":             {bind("--protected-mode", "yes"), redis.Options{}, quorum.Examination{NoLogin: true}},
		"password without TLS": {
			bind("--requirepass", "secret"),
			redis.Options{Password: "secret"},
			quorum.Examination{Exposed: true, PlainLogin: true},
		},
		"default user has no password, although this client logs in": {
			bind("--protected-mode", "no", "--user", "lock", "on", ">secret", "~*", "+@all"),
			redis.Options{Username: "lock", Password: "secret"},
			quorum.Examination{NoLogin: true, Exposed: true},
		},
		"login is required": {
			bind("--user", "default", "off", "--user", "lock", "on", ">secret", "~*", "+@all"),
			redis.Options{Username: "lock", Password: "secret"},
			quorum.Examination{Exposed: true, PlainLogin: true},
		},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			if len(tc.config) > 0 {
				quorumtest.NeedsRedis(t, 6, 2, "an address to listen on that may be missing")
			}
			server := quorumtest.RedisServer(t, redisserver.WithConfig(tc.config...))
			tc.login.Addr = server.Addr()
			x, err := open(t, &tc.login).Examine(t.Context())
			got := quorum.Examination{Exposed: x.Exposed, NoLogin: x.NoLogin, PlainLogin: x.PlainLogin}
			if err != nil || !reflect.DeepEqual(got, tc.want) {
				t.Errorf("exposed %v, without login %v, login without TLS %v, error %v; want %+v", x.Exposed, x.NoLogin, x.PlainLogin, err, tc.want)
			}
		})
	}
}

func TestExamine_NamesUnreachableNode(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	testkit.Must(t, server.Kill())
	n := open(t, &redis.Options{Addr: server.Addr()})
	if _, err := n.Examine(t.Context()); err == nil || !strings.Contains(err.Error(), server.Addr()) {
		t.Errorf("error %v, want one that names the node", err)
	}
}

func TestGroup_RefusesRestartAndReconfigure(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t, redisserver.WithPersistence())
	e, err := redisnode.ParseEndpoint("redis://" + server.Addr() + "?replicas=0")
	testkit.Must(t, err)
	n, err := e.NewNode(clock.System())
	testkit.Must(t, err)
	defer n.Close()
	r := n.Reconfigure("target")
	defer r.Close()
	_, drainErr := r.Drain(t.Context())
	for _, err := range []error{drainErr, n.Restart(clock.Drift{}).Stop(t.Context())} {
		if err == nil || !strings.Contains(err.Error(), "not on a replicated group") {
			t.Errorf("error %v, want a refusal", err)
		}
	}
	if keys, err := plainClient(t, &redis.Options{Addr: server.Addr()}).DBSize(t.Context()).Result(); keys != 0 || err != nil {
		t.Errorf("the server has %d keys, error %v; want it unchanged", keys, err)
	}
}
