package ticktrial

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
)

// downtime is how long a server that restarts stays down.
const downtime = 1500 * time.Millisecond

// A deployment is the lock servers of a trial.
type deployment struct {
	// addrs are the addresses that clients are configured with, and urls turns such addresses into the URLs of nodes.
	addrs []string
	urls  func(addrs []string) []string
	// fail injects the fault with the given number, and returns when all servers are running again.
	fail func(ctx context.Context, fault int) error
}

// startServers starts n independent servers without persistence. Its faults restart one server, then two, and so on.
func startServers(t *testing.T, n int) *deployment {
	servers := quorumtest.Fleet(t, n)
	d := &deployment{urls: slices.Clone[[]string]}
	for _, s := range servers {
		d.addrs = append(d.addrs, s.Addr())
	}
	d.fail = func(ctx context.Context, fault int) (err error) {
		victims := servers[:1+fault%n]
		for _, s := range victims {
			err = errors.Join(err, s.Kill())
		}
		time.Sleep(downtime)
		for _, s := range victims {
			err = errors.Join(err, s.Restart(ctx))
		}
		return err
	}
	return d
}

// startSentinel starts a primary with two replicas and three Sentinels. Its faults crash the primary, wait for the failover, and
// restart the server as a replica.
func startSentinel(t *testing.T) *deployment {
	s, err := topology.StartSentinel(t.Context(), topology.Config{Replicas: 2, FailureTimeout: 3 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	d := &deployment{addrs: s.Addrs()}
	d.urls = func(addrs []string) []string {
		return []string{fmt.Sprintf("redis+sentinel://%s?addr=%s&master_name=%s&replicas=2", addrs[0], strings.Join(addrs[1:], "&addr="), topology.MasterName)}
	}
	d.fail = func(ctx context.Context, _ int) error {
		old, err := s.Primary(ctx)
		if err != nil {
			return err
		}
		if err := old.Crash(); err != nil {
			return err
		}
		primary, err := s.AwaitFailover(ctx, old)
		if err != nil {
			return err
		}
		host, port, _ := net.SplitHostPort(primary.AnnouncedAddr())
		if err := old.RestartWith(ctx, "--replicaof", host, port); err != nil {
			return err
		}
		return primary.AwaitReplicas(ctx, slices.DeleteFunc(slices.Clone(s.Servers), func(other *topology.Server) bool { return other == primary })...)
	}
	return d
}

// bootstrap ends the quarantine of the new servers. It retries, because they may reply too late on a busy machine.
func (d *deployment) bootstrap(t *testing.T, maxTTL time.Duration) {
	locker, err := redlock.Open(t.Context(), d.urls(d.addrs), redlock.WithMaxTTL(maxTTL), redlock.WithTTL(maxTTL))
	if err != nil {
		t.Fatal(err)
	}
	defer locker.Close()
	for end := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		if err := locker.Bootstrap(t.Context(), redlock.Forced()); err == nil {
			return
		} else if time.Now().After(end) {
			t.Fatal(err)
		}
	}
}

// isolatedURLs returns URLs through which no server can be reached until reconnect is called.
func (d *deployment) isolatedURLs(t *testing.T) (urls []string, reconnect func()) {
	var proxies []*faultproxy.Proxy
	var addrs []string
	for _, addr := range d.addrs {
		p, err := faultproxy.Start(addr, 1)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = p.Close() })
		p.Refuse(true)
		proxies, addrs = append(proxies, p), append(addrs, p.Addr())
	}
	return d.urls(addrs), func() {
		for _, p := range proxies {
			p.Refuse(false)
		}
	}
}
