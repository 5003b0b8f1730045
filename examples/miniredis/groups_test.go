package miniredis_test

import (
	"net"
	"strings"
	"testing"

	"github.com/alicebob/miniredis/v2"
	"github.com/alicebob/miniredis/v2/server"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// startSentinel returns the address of a stand-in for a Sentinel, which names primary for every master name.
func startSentinel(t *testing.T, primary *miniredis.Miniredis) string {
	t.Helper()
	host, port, err := net.SplitHostPort(primary.Addr())
	testkit.Must(t, err)
	sentinel := miniredis.RunT(t)
	testkit.Must(t, sentinel.Server().Register("SENTINEL", func(c *server.Peer, _ string, args []string) {
		switch strings.ToLower(args[0]) {
		case "get-master-addr-by-name":
			c.WriteStrings([]string{host, port})
		case "myid":
			c.WriteBulk(strings.Repeat("a", 40))
		case "master":
			c.WriteStrings([]string{"name", args[1], "ip", host, "port", port, "flags", "master"})
		default:
			c.WriteLen(0)
		}
	}))
	return sentinel.Addr()
}

func TestGuardOff_WorksThroughSentinelAndClusterWithoutReplicas(t *testing.T) {
	off := redlock.WithGuard(redlock.GuardOff)
	withClient := func(t *testing.T, client redis.UniversalClient, tag string) (*redlock.Locker, error) {
		t.Cleanup(func() { _ = client.Close() })
		return redlock.NewWithClients([]redlock.Client{{Redis: client, Replicas: redlock.NoReplicas, Tag: tag}}, off, longTTL)
	}
	for name, tc := range map[string]struct {
		key  string
		open func(*testing.T, *miniredis.Miniredis) (*redlock.Locker, error)
	}{
		"Sentinel client": {"job", func(t *testing.T, m *miniredis.Miniredis) (*redlock.Locker, error) {
			return withClient(t, redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "m", SentinelAddrs: []string{startSentinel(t, m)}}), "")
		}},
		"Cluster client": {"{t}:job", func(t *testing.T, m *miniredis.Miniredis) (*redlock.Locker, error) {
			return withClient(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{m.Addr()}}), "t")
		}},
		"Sentinel URL": {"job", func(t *testing.T, m *miniredis.Miniredis) (*redlock.Locker, error) {
			return redlock.Open(t.Context(), []string{"redis+sentinel://" + startSentinel(t, m) + "?master_name=m&replicas=0"}, off, longTTL)
		}},
		"Cluster URL": {"{t}:job", func(t *testing.T, m *miniredis.Miniredis) (*redlock.Locker, error) {
			return redlock.Open(t.Context(), []string{"redis+cluster://" + m.Addr() + "?replicas=0&tag=t"}, off, longTTL)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			m := miniredis.RunT(t)
			locker, err := tc.open(t, m)
			testkit.Must(t, err)
			defer locker.Close()
			lease := acquire(t, locker, "job")
			if !m.Exists(tc.key) {
				t.Errorf("the keys are %q, want %q", m.Keys(), tc.key)
			}
			wantHeld(t, locker, "job")
			testkit.Must(t, lease.Extend(t.Context()))
			testkit.Must(t, lease.Release(t.Context()))
			testkit.Must(t, locker.Ready(t.Context()))
		})
	}
}

func TestGroupWithoutReplicas_SuggestsGuardOff(t *testing.T) {
	locker, err := redlock.Open(t.Context(), []string{"redis+cluster://" + miniredis.RunT(t).Addr() + "?replicas=0&tag=t"}, longTTL)
	testkit.Must(t, err)
	defer locker.Close()
	if _, err = locker.Acquire(t.Context(), "job"); err == nil || strings.Count(err.Error(), "GuardOff") != 1 {
		t.Errorf("got %v, want an error that names GuardOff once", err)
	}
}
