package redlockprom_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
)

// A deployment is a set of real lock servers, into which tests inject faults. Only one of group, sentinel and independent is set.
type deployment struct {
	t           *testing.T
	urls        []string
	group       *topology.Group
	sentinel    *topology.Sentinel
	independent []*redisserver.Server
}

// fixedGroup returns a function that starts a primary with replicas, whose URL has the primary's own address.
func fixedGroup(replicas int) func(*testing.T) *deployment {
	return func(t *testing.T) *deployment {
		t.Helper()
		g, err := topology.StartGroup(t.Context(), topology.Config{Replicas: replicas})
		testkit.Must(t, err)
		t.Cleanup(func() { _ = g.Close() })
		return &deployment{t: t, group: g, urls: []string{fmt.Sprintf("redis://%s?replicas=%d", g.Members[0].Addr(), replicas)}}
	}
}

func sentinelGroup(t *testing.T) *deployment {
	t.Helper()
	s, err := topology.StartSentinel(t.Context(), topology.Config{Replicas: 2})
	testkit.Must(t, err)
	t.Cleanup(func() { _ = s.Close() })
	addrs := s.Addrs()
	url := fmt.Sprintf("redis+sentinel://%s?addr=%s&master_name=%s&replicas=2", addrs[0], strings.Join(addrs[1:], "&addr="), topology.MasterName)
	return &deployment{t: t, sentinel: s, urls: []string{url}}
}

func threeServers(t *testing.T) *deployment {
	t.Helper()
	d := &deployment{t: t, independent: quorumtest.Fleet(t, 3, redisserver.WithConfig("--requirepass", "first"))}
	for _, server := range d.independent {
		d.urls = append(d.urls, "redis://:first@"+server.Addr())
	}
	return d
}

func (d *deployment) must(err error) {
	d.t.Helper()
	testkit.Must(d.t, err)
}

// servers returns the initial primary of a group, and then its replicas.
func (d *deployment) servers() []*topology.Server {
	if d.sentinel != nil {
		return d.sentinel.Servers
	}
	var servers []*topology.Server
	for _, member := range d.group.Members {
		servers = append(servers, member.Server)
	}
	return servers
}

func (d *deployment) killReplica() { d.must(d.servers()[1].Crash()) }

func (d *deployment) killReplicas() {
	for _, replica := range d.servers()[1:] {
		d.must(replica.Crash())
	}
}

func (d *deployment) killPrimary() { d.must(d.servers()[0].Crash()) }

// killTwoSentinels leaves one Sentinel, which still names the primary but cannot start a failover.
func (d *deployment) killTwoSentinels() {
	for _, sentinel := range d.sentinel.Sentinels[1:] {
		d.must(sentinel.Crash())
	}
}

// demotePrimary swaps the primary of a fixed group with its first replica, while the URL keeps the old address.
func (d *deployment) demotePrimary() {
	members := d.group.Members
	d.must(members[1].Promote(d.t.Context()))
	for _, member := range append(members[:1:1], members[2:]...) {
		d.must(member.Follow(d.t.Context(), members[1]))
	}
}

// evictKey makes the primary evict a key, by lowering its memory limit for a moment.
func (d *deployment) evictKey(ctx context.Context) error {
	_, err := d.servers()[0].Client.Pipelined(ctx, func(p redis.Pipeliner) error {
		p.Do(ctx, "config", "set", "maxmemory-policy", "volatile-ttl")
		p.Do(ctx, "set", "cached", "value", "ex", 60)
		p.Do(ctx, "config", "set", "maxmemory", "1")
		p.Do(ctx, "config", "set", "maxmemory", "64mb")
		return nil
	})
	return err
}

// restartMajority restarts two of three independent servers, which lose their data.
func (d *deployment) restartMajority() {
	for _, server := range d.independent[:2] {
		d.must(server.Kill())
		d.must(server.Restart(d.t.Context()))
	}
}

// changePassword gives the independent servers a password that the URLs lack, and closes their connections.
func (d *deployment) changePassword() {
	for _, server := range d.independent {
		admin := redis.NewClient(&redis.Options{Addr: server.Addr(), Password: "first", PoolSize: 1})
		d.must(admin.ConfigSet(d.t.Context(), "requirepass", "second").Err())
		d.must(admin.ClientKillByFilter(d.t.Context(), "type", "normal").Err())
		d.must(admin.Close())
	}
}
