package sim

import (
	"context"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/sim/machine"
	"github.com/quorumlock/quorumlock/internal/sim/network"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
)

// Memory is a [experiment.Cluster] of in-memory nodes (package memnode) behind a simulated network. Use [NewMemory].
type Memory struct {
	simulation
	inFlight sync.WaitGroup // messages
}

// NewMemory returns an in-memory cluster. The seed determines how long each message takes. If the cluster is created, run
// and closed inside one synctest bubble, a run takes no real time, and the same seed usually repeats it (see the package
// documentation). Outside of a bubble it runs in real time.
//
// It supports the faults of nodes that need no server process, except [experiment.RollBack] and [experiment.StandIn],
// and most faults of links and clients. It is the only cluster with [experiment.Duplicate]: requests travel
// independently, so they can overtake each other and arrive twice.
func NewMemory(seed uint64, n Network) *Memory {
	return &Memory{simulation: newSimulation(seed, n)}
}

// Kind returns "memory".
func (m *Memory) Kind() string { return "memory" }

// Start implements [experiment.Cluster].
func (m *Memory) Start(_ context.Context, s experiment.Scenario, r *experiment.Recorder) error {
	if err := requireIndependent(s); err != nil {
		return err
	}
	m.recorder = r
	servers := make([]*memServer, s.Nodes)
	for i := range servers {
		servers[i] = newMemServer(experiment.NodeName(i), r)
		m.addNode(servers[i])
	}
	m.populate(s, func(client, node int) link { return newMemLink(m, client, node, servers[node]) })
	return nil
}

// Close waits for all messages in transit, and closes the nodes.
func (m *Memory) Close() error {
	m.inFlight.Wait()
	return m.closeNodes()
}

// A memServer is the server of one node.
type memServer struct {
	*memnode.Node
	clock *machine.WallClock
	links []*memLink

	mu        sync.Mutex
	lostShare float64 // share of announcements that are lost
}

func newMemServer(name string, r *experiment.Recorder) *memServer {
	s := &memServer{clock: machine.NewWallClock(clock.Process())}
	s.Node = memnode.New(name, s.clock, memnode.WithAudit(func(c memnode.Change) {
		e := experiment.Event{Kind: experiment.Changed, Node: name, Name: c.Op.Key, Op: c.Op.Kind.String(), Value: c.Op.Value, Before: c.Before}
		if c.Op.Shared {
			e.Op = "shared-" + e.Op
		}
		if c.Op.Kind == quorum.HandOver {
			e.Next = c.After
		}
		if e.Remaining = c.Kept; c.Kept > noExpiry {
			e.Remaining = -1
		}
		if c.Op.Kind == 0 {
			e.Op = "lost"
		}
		r.Append(e)
	}))
	return s
}

// noExpiry is longer than every TTL: a key that is kept for longer has none.
const noExpiry = 100 * 365 * 24 * time.Hour

// Kill also breaks the connections.
func (s *memServer) Kill(keepData bool) {
	s.Node.Kill(keepData)
	for _, l := range s.links {
		l.disconnect(network.Killed)
	}
}

// SetClockRate and StepClock change the clock under the node, so that the time limits in requests stay exact.
func (s *memServer) SetClockRate(rate float64) { s.clock.SetRate(rate) }

// StepClock lets the node notice first which keys have expired.
func (s *memServer) StepClock(d time.Duration) {
	s.Node.StepClock(0)
	s.clock.Step(d)
}

// LoseAnnouncements makes a share of all announcements vanish.
func (s *memServer) LoseAnnouncements(share float64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lostShare = share
}

func (s *memServer) look(tell func(key, value string, remaining time.Duration)) {
	for _, held := range s.Keys() {
		remaining := held.Remaining
		if remaining == quorum.NoExpiry {
			remaining = -1
		}
		tell(held.Key, held.Value, remaining)
	}
}
