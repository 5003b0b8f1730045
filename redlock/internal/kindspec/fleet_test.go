package kindspec_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
)

const (
	// ttl is long enough for the node timeout, which grows with the TTL, to reach its maximum of one second.
	ttl = 20 * time.Second
	// maxTTL makes a quarantine outlast every test.
	maxTTL = time.Hour
	// latency is the one-way delay of a healthy in-memory node. A dead or quarantined node has no delay, so it replies
	// first, and the client always sees its reply before a majority has answered.
	latency = 100 * time.Microsecond
)

// A state is a condition of the nodes.
type state struct {
	name string
	// breakNode and breakServer inject the state's fault into an in-memory node and into a real server. They are nil if the
	// state has no fault.
	breakNode   func(*memnode.Node)
	breakServer func(*redisserver.Server) error
	// start is set only for a topology that in-memory nodes cannot simulate. It starts real servers, and returns the
	// nodes' URLs.
	start func(*testing.T) []string
}

// A fleet is a set of lock nodes in some state. It has either in-memory nodes or URLs.
type fleet struct {
	clock clock.Clock
	nodes []*memnode.Node
	urls  []string
	// voters has the indexes of the nodes without a fault. It is empty for a topology that state.start has started. Such a
	// topology counts as a single node, so there can be no split vote and no disagreement between nodes. The cells
	// therefore run their scenarios on it without network faults.
	voters []int
	// injectFault injects the state's fault into the in-memory nodes. For real servers it does nothing, because they get
	// their fault when the fleet is created.
	injectFault func()
}

func newMemoryFleet(t *testing.T, s state, size, faulty int) *fleet {
	f := &fleet{clock: clock.Process(), injectFault: func() {}}
	for i := range size {
		node := memnode.New(fmt.Sprint("node-", i+1), f.clock)
		t.Cleanup(func() { testkit.Must(t, node.Close()) })
		f.nodes = append(f.nodes, node)
		if i == faulty && s.breakNode != nil {
			f.injectFault = func() { s.breakNode(node) }
			continue
		}
		node.Delay(latency, latency)
		f.voters = append(f.voters, i)
	}
	return f
}

func newServerFleet(t *testing.T, s state) *fleet {
	f := &fleet{clock: clock.System(), injectFault: func() {}}
	var servers []*redisserver.Server
	if s.start != nil {
		f.urls = s.start(t)
	} else {
		servers = quorumtest.Fleet(t, 3)
	}
	for i, server := range servers {
		f.urls = append(f.urls, "redis://"+server.Addr())
		if i > 0 || s.breakServer == nil {
			f.voters = append(f.voters, i)
		}
	}
	f.bootstrap(t)
	if s.breakServer != nil {
		testkit.Must(t, s.breakServer(servers[0]))
	}
	return f
}

// bootstrap ends the quarantine of new servers. It retries, because a busy machine may make the servers miss a deadline.
func (f *fleet) bootstrap(t *testing.T) {
	locker, err := redlock.Open(t.Context(), f.urls, redlock.WithTTL(ttl), redlock.WithMaxTTL(maxTTL), redlock.WithHooks(quietHooks()))
	testkit.Must(t, err)
	defer func() { testkit.Must(t, locker.Close()) }()
	testkit.EventuallySucceeds(t, "the servers are bootstrapped", func() error { return locker.Bootstrap(t.Context(), redlock.Forced()) })
}

// quietHooks keeps the expected faults of the nodes out of the log.
func quietHooks() redlock.Hooks {
	return redlock.Hooks{NodeDown: func(redlock.NodeEvent) {}, NodeQuarantined: func(redlock.QuarantinedEvent) {}}
}

func (f *fleet) inMemory() bool { return f.nodes != nil }

// majority returns the number of votes that a lease needs from the in-memory nodes.
func (f *fleet) majority() int { return quorum.Majority(len(f.nodes)) }

// restartServer restarts a server without its data, which puts the server in quarantine.
func restartServer(s *redisserver.Server) error {
	return errors.Join(s.Kill(), s.Restart(context.Background()))
}

// startGroup starts a primary with one replica.
func startGroup(t *testing.T) []string {
	g, err := topology.StartGroup(t.Context(), topology.Config{Replicas: 1})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, g.Close()) })
	return []string{"redis://" + g.Members[0].Addr() + "?replicas=1"}
}
