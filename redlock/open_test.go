package redlock_test

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/redis/go-redis/v9"
)

func TestNewWithClients_RejectsInvalidClients(t *testing.T) {
	plain := redis.NewClient(&redis.Options{Addr: "127.0.0.1:1"})
	sentinel := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "m", SentinelAddrs: []string{"127.0.0.1:1"}})
	routing := redis.NewFailoverClusterClient(&redis.FailoverOptions{MasterName: "m", SentinelAddrs: []string{"127.0.0.1:1"}})
	cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{"127.0.0.1:1"}})
	ring := redis.NewRing(&redis.RingOptions{})
	defer func() {
		_ = errors.Join(plain.Close(), sentinel.Close(), routing.Close(), cluster.Close(), ring.Close())
	}()
	tag := redlock.Client{Redis: cluster, Replicas: 1, Tag: "t"}
	for want, tc := range map[string]struct {
		clients []redlock.Client
		guard   redlock.GuardPolicy
	}{
		"no nodes":                       {},
		"(<nil>) is nil":                 {clients: []redlock.Client{{}}},
		"(*redis.Client) is nil":         {clients: []redlock.Client{{Redis: (*redis.Client)(nil)}}},
		"Sentinel or Cluster client":     {clients: []redlock.Client{{Redis: sentinel}}},
		"must state Replicas":            {clients: []redlock.Client{{Redis: cluster, Tag: "t"}}},
		"needs a hash tag":               {clients: []redlock.Client{{Redis: cluster, Replicas: redlock.NoReplicas}}},
		`tag "t" needs a Cluster`:        {clients: []redlock.Client{{Redis: plain, Tag: "t"}}},
		"-2 replicas":                    {clients: []redlock.Client{{Redis: plain, Replicas: -2}}},
		"Ring is not supported":          {clients: []redlock.Client{{Redis: ring}}},
		"redis.NewFailoverClient":        {clients: []redlock.Client{{Redis: routing, Replicas: 1}}},
		"pass the client that it wraps":  {clients: []redlock.Client{{Redis: struct{ redis.UniversalClient }{plain}}}},
		`accepts the policy "off"`:       {[]redlock.Client{{Redis: sentinel, Replicas: redlock.NoReplicas}}, redlock.GuardTrustPersistence},
		"listed twice":                   {clients: []redlock.Client{tag, tag, tag}},
		`"off" cannot be used`:           {[]redlock.Client{{Redis: plain, Replicas: 1}}, redlock.GuardOff},
		`"trust persistence" cannot be `: {[]redlock.Client{tag}, redlock.GuardTrustPersistence},
	} {
		_, err := redlock.NewWithClients(tc.clients, redlock.WithGuard(tc.guard))
		if _, is := errors.AsType[*redlock.ConfigError](err); !is || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want a ConfigError with %q", err, want)
		}
	}
}

func TestDocs_TopologyURLsParse(t *testing.T) {
	page, err := os.ReadFile("../docs/reference/connections.md")
	testkit.Must(t, err)
	groups, err := os.ReadFile("../docs/reference/replicas.md")
	testkit.Must(t, err)
	urls := regexp.MustCompile("rediss?(\\+\\w+)?://[^\\s`\",]+").FindAllString(string(page)+string(groups), -1)
	if len(urls) < 3 {
		t.Fatalf("too few URLs: %q", urls)
	}
	for _, url := range urls {
		if _, err := redisnode.ParseEndpoint(url); err != nil {
			t.Errorf("%s: %v", url, err)
		}
	}
}
