package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/internal/sim/machine"
	"github.com/quorumlock/quorumlock/internal/sim/network"
	"github.com/quorumlock/quorumlock/internal/sim/rng"
)

// A Network says how long messages take in a simulation without faults.
type Network struct {
	_ struct{}

	// Least and Most are the minimum and maximum time for a message in one direction. Default: 50µs and 500µs.
	Least, Most time.Duration
	// TailShare is the share of messages, from 0 to 1, that take up to Tail longer.
	TailShare float64
	Tail      time.Duration
}

// A simulation is the common part of the simulated clusters: the clock, the nodes, the clients' machines, and the network
// between them.
type simulation struct {
	seed     uint64
	weather  network.Weather
	epoch    time.Time
	recorder *experiment.Recorder
	machines []*machine.Machine
	nodes    []*node
	links    [][]link // by client and node
}

func newSimulation(seed uint64, n Network) simulation {
	if n.Most == 0 {
		n.Least, n.Most = 50*time.Microsecond, 500*time.Microsecond
	}
	weather := network.Weather{Least: n.Least, Most: n.Most, TailShare: n.TailShare, Tail: n.Tail}
	return simulation{seed: seed, weather: weather, epoch: time.Now()}
}

func (s *simulation) addNode(server server) {
	s.nodes = append(s.nodes, &node{server: server, name: experiment.NodeName(len(s.nodes)), recorder: s.recorder, rate: 1})
}

func (s *simulation) closeNodes() error {
	var errs []error
	for _, n := range s.nodes {
		errs = append(errs, n.Close())
	}
	return errors.Join(errs...)
}

// Now returns the time since the cluster was created.
func (s *simulation) Now() time.Duration { return time.Since(s.epoch) }

// populate creates the machines and links of the scenario's clients.
func (s *simulation) populate(sc experiment.Scenario, connect func(client, node int) link) {
	for client := range sc.Load.Clients {
		m := machine.New()
		m.TimerLag = time.Duration(client) * time.Nanosecond
		m.WallAhead = drawWallOffset(rng.New(s.seed, uint64(client), wallDraws), forgets(sc.Schedule))
		s.machines = append(s.machines, m)
		links := make([]link, len(s.nodes))
		for i, n := range s.nodes {
			links[i] = connect(client, i)
			n.links = append(n.links, links[i])
		}
		s.links = append(s.links, links)
	}
}

// requireIndependent returns an error if the scenario's nodes are groups: replication is not simulated.
func requireIndependent(s experiment.Scenario) error {
	if s.Topology != experiment.Independent {
		return fmt.Errorf("%w: the topology %q needs real servers", experiment.ErrUnsupported, s.Topology)
	}
	return nil
}

// Join implements [experiment.Cluster].
func (s *simulation) Join(client int, nodes []int) (experiment.Member, error) {
	m := experiment.Member{Client: client, Clock: s.machines[client], WaitWhileHalted: s.machines[client].WaitWhileHalted}
	for _, node := range nodes {
		s.links[client][node].join(&m)
	}
	return m, nil
}

// wallDraws separates the random numbers for wall clocks from all others of a run.
const wallDraws = 3

// drawWallOffset returns how far a client's wall clock is ahead: by little, as on a well-kept machine, or by hours,
// years or centuries. Fencing tokens must increase all the same. They depend on wall clocks only after nodes have
// lost their counters, so the error is small if the schedule makes nodes forget.
func drawWallOffset(d rng.Rand, forgets bool) time.Duration {
	const year = 365 * 24 * time.Hour
	at := d.Pick(8)
	if forgets {
		at = 0
	}
	switch at {
	case 0, 1, 2:
		return d.Between(-20*time.Millisecond, 20*time.Millisecond)
	case 3, 4:
		return d.Between(-3*time.Second, 3*time.Second)
	case 5:
		return -30 * year // about the Unix epoch: the clock of a synctest bubble starts in 2000
	case 6:
		return 250 * year
	}
	return 0
}

// forgets reports whether any fault makes a node lose data.
func forgets(schedule experiment.Schedule) bool {
	return slices.ContainsFunc(schedule, func(f experiment.Fault) bool { return slices.Contains(forgettingFaults, f.Kind) })
}

// forgettingFaults are the faults after which a node does not know which leases it has granted.
var forgettingFaults = []experiment.FaultKind{
	experiment.KillWiped, experiment.ShutdownWiped, experiment.Wipe, experiment.RollBack, experiment.StandIn,
}

// Inject implements [experiment.Cluster].
func (s *simulation) Inject(_ context.Context, f experiment.Fault) (endFault func() error, err error) {
	var all faultEnders
	for _, victim := range f.Victims(len(s.machines)) {
		m, err := s.start(f, victim)
		if err != nil {
			all.endFault()
			return nil, err
		}
		all = append(all, m)
	}
	return func() error {
		all.endFault()
		return nil
	}, nil
}

// faultEnders are the functions that end the parts of a fault, in order.
type faultEnders []func()

func (all faultEnders) endFault() {
	for _, endFault := range all {
		endFault()
	}
}

// start starts the fault on one victim, and returns a function that ends it.
func (s *simulation) start(f experiment.Fault, v experiment.Victim) (endFault func(), err error) {
	switch f.Kind.Target() {
	case experiment.TargetNodes:
		return s.nodes[v.Node].fault(f)
	case experiment.TargetClients:
		return s.clientFault(v.Client, f)
	default:
		return s.links[v.Client][v.Node].fault(f)
	}
}

// clientFault starts a fault of a client's machine. A stopped client does not communicate: messages that it has sent
// arrive, and replies wait in its kernel. Deadlines of contexts still pass, as for a real process, which notices them
// when it continues. What the client sends because of that is held until then.
func (s *simulation) clientFault(client int, f experiment.Fault) (endFault func(), err error) {
	m := s.machines[client]
	switch f.Kind {
	case experiment.StopClient, experiment.SuspendClient:
		all := faultEnders{m.Halt(f.Kind == experiment.SuspendClient)}
		for _, l := range s.links[client] {
			all = append(all, l.halt())
		}
		return all.endFault, nil
	case experiment.ClientRate:
		m.SetRate(f.Amount)
		return func() { m.SetRate(1) }, nil
	}
	return nil, fmt.Errorf("%w: %s", experiment.ErrUnsupported, f.Kind)
}

// Look implements [experiment.Cluster].
func (s *simulation) Look(context.Context) error {
	for _, n := range s.nodes {
		n.look(func(key, value string, remaining time.Duration) {
			s.recorder.Append(experiment.Event{Kind: experiment.Found, Node: n.name, Name: key, Value: value, Remaining: remaining})
		})
	}
	return nil
}
