package servers

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/internal/wait"
	"github.com/quorumlock/quorumlock/internal/sim/machine"
	"github.com/quorumlock/quorumlock/internal/sim/rng"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// Processes is a [experiment.Cluster] of real redis-server processes on the loopback interface. Each client reaches
// each server through a separate TCP proxy. The clients run in this process; see [SeparateProcesses] for clients in
// separate processes. Use [NewProcesses].
//
// # Guarantees
//
// The start and end of a fault are verified. For instance, a killed server is gone, and answers again before the fault
// is recorded as ended. [experiment.FaultMet] is recorded if the proxies saw the fault affect something: a message that
// was held or delayed, a lost reply, a reset connection, a command to a paused server, or a refused connection to a
// dead one.
//
// On groups ([experiment.Topology]), a promoted replica is verified to be a primary and to lack a write that the old
// primary has accepted. A fault ends once the replica acknowledges writes again, or once both shards report the slot's new
// owner. FaultMet is recorded if clients sent commands to the promoted server, in a split brain also to the old primary,
// and in a migration if the source shard has answered a command with a redirection or another error. With Sentinels, it is
// recorded if clients wrote to the old primary while the replica was cut off, or to the promoted server. Each promotion is
// recorded as [experiment.Promoted].
//
// # Requirements
//
// redis-server must be on the PATH; otherwise Start fails with redisserver.ErrNoBinary. The servers write every change
// to disk before they reply, so that their data survives [experiment.Kill]. Changing clocks requires a C compiler, see
// package clockshim. With [NewServers], the requirements are those of the [Fleet].
//
// # Limits
//
// Runs take real time, measured by CLOCK_MONOTONIC on Linux. The seed determines the faults but not their effects, so
// the same seed produces different histories.
//
// Start fails with [experiment.ErrUnsupported] if the schedule contains faults that are not supported:
//   - [experiment.ClientRate] and [experiment.SuspendClient], because the clients' clocks are real
//   - [experiment.Duplicate], because TCP delivers data once
//   - [experiment.Disconnect], [experiment.KillByMemory] and [experiment.FullDisk], unless the fleet supports them:
//     local processes do not have their own network or limits
//   - [experiment.KillClient], unless the clients are processes
//
// Faults that use Redis commands, such as [experiment.RefuseWrites], fail while the server is dead or paused.
//
// Changes of keys are recorded only after [Processes.RecordChanges], and only for keys with a TTL. So judge.EveryKeyExpires
// sees a key without a TTL only if the key still exists at the end of the run. judge.OnlyOwnersChangeKeys never checks
// anything, because servers do not report who has changed a key.
type Processes struct {
	fleet           Fleet
	seed            uint64
	origin          time.Duration
	recorder        *experiment.Recorder
	scenario        experiment.Scenario
	nodes           []*processNode
	clients         []processClient
	clientsKillable bool // supports KillClient
	programs        bool // the clients know nothing of this package
	recordsChanges  bool
	watchers        sync.WaitGroup // of changes
}

// A processClient is a client that can be stopped and perhaps killed.
type processClient interface {
	// fault starts a fault of a kind that the cluster supports, and returns a function that ends it. Faults may overlap.
	fault(ctx context.Context, kind experiment.FaultKind) (endFault func() error, err error)
}

// NewProcesses returns a cluster whose clients run in this process. The seed determines the jitter of delays.
func NewProcesses(seed uint64) *Processes { return NewServers(seed, new(localFleet)) }

// NewServers is like [NewProcesses], with the servers of a fleet.
func NewServers(seed uint64, fleet Fleet) *Processes {
	return &Processes{fleet: fleet, seed: seed, origin: monotonic()}
}

// Kind returns the kind of the fleet, such as "processes".
func (p *Processes) Kind() string { return p.fleet.Kind() }

// Now returns the time since Start has finished or, before that, since the cluster was created.
func (p *Processes) Now() time.Duration { return monotonic() - p.origin }

// Start starts the servers and the proxies.
func (p *Processes) Start(ctx context.Context, s experiment.Scenario, r *experiment.Recorder) error {
	for _, f := range s.Schedule {
		if err := p.can(f); err != nil {
			return err
		}
	}
	p.recorder, p.scenario = r, s
	if err := p.startNodes(ctx); err != nil {
		return err
	}
	var direct []string
	for _, n := range p.nodes {
		direct = append(direct, n.clientAddrs(n.server.Addr())...)
	}
	for client := range s.Load.Clients {
		if err := p.connect(client); err != nil {
			return err
		}
	}
	if s.Prepare != nil {
		if err := s.Prepare(ctx, redisOptions(direct)); err != nil {
			return fmt.Errorf("chaos: preparing the servers: %w", err)
		}
	}
	p.origin = monotonic() // the schedule starts when the servers are ready
	if !p.recordsChanges {
		return nil
	}
	return wait.All(len(p.nodes), func(i int) error { return p.watchChanges(ctx, p.nodes[i]) })
}

// startNodes starts the servers, and forms the groups if the scenario has any.
func (p *Processes) startNodes(ctx context.Context) error {
	servers, err := p.fleet.Start(ctx, p.scenario)
	if err != nil {
		return err
	}
	groups, err := newGroups(p.scenario, servers)
	if err != nil {
		return errors.Join(err, closeServers(servers))
	}
	for i, server := range servers[:p.scenario.Nodes] { // complete the list first: Close needs it
		p.nodes = append(p.nodes, newProcessNode(experiment.NodeName(i), server, p.recorder))
	}
	return wait.All(len(groups), func(i int) error {
		p.nodes[i].group = groups[i]
		if err := groups[i].form(ctx); err != nil {
			return fmt.Errorf("chaos: connecting the servers of %s: %w", p.nodes[i].name, err)
		}
		return nil
	})
}

// proxyDraws separates the random numbers of the proxies from all others of a run.
const proxyDraws = 2

// connect adds a client, and starts its proxies.
func (p *Processes) connect(client int) error {
	c := &localClient{machine: machine.New()}
	p.clients = append(p.clients, c)
	for i, n := range p.nodes {
		seed := rng.New(p.seed, uint64(client), uint64(i), proxyDraws)
		if err := n.connect(client, uint64(seed)); err != nil {
			return err
		}
		c.links = append(c.links, n.links[client])
	}
	return nil
}

// Join returns the addresses of the client's proxies, and a clock that [experiment.StopClient] stops.
func (p *Processes) Join(client int, nodes []int) (experiment.Member, error) {
	s, ok := p.clients[client].(*localClient)
	if !ok {
		return experiment.Member{}, errors.New("chaos: the clients of this cluster are processes of their own")
	}
	ways := redisOptions(p.addresses(client, nodes))
	return experiment.Member{
		Client: client, Clock: s.machine, WaitWhileHalted: s.machine.WaitWhileHalted, Redis: ways, Topology: p.scenario.Topology,
	}, nil
}

// addresses returns those of the client's proxies for the nodes, or those of the nodes' Sentinels.
func (p *Processes) addresses(client int, nodes []int) (list []string) {
	for _, node := range nodes {
		list = append(list, p.nodes[node].clientAddrs(p.nodes[node].links[client].proxy.Addr())...)
	}
	return list
}

func redisOptions(addresses []string) (list []*redis.Options) {
	for _, addr := range addresses {
		list = append(list, &redis.Options{Addr: addr})
	}
	return list
}

// Look implements [experiment.Cluster]. It asks the servers directly, not through the proxies. A release that did not
// reach a server legitimately leaves its key there until its TTL, so Look waits for up to the load's TTL until no lock
// is left. It ignores the lock's internal records.
//
// For external programs, Look does not wait. It records [experiment.FoundMaxTTL], and only those keys that are named after a
// lock and have no TTL, or a longer one than the load's.
func (p *Processes) Look(ctx context.Context) error {
	if p.programs {
		return wait.All(len(p.nodes), func(i int) error {
			n := p.nodes[i]
			return errors.Join(n.recordMaxTTL(ctx), askServer(ctx, n.server, func(ctx context.Context, c *redis.Client) error {
				return n.recordLastingKeys(ctx, c, p.scenario.Load)
			}))
		})
	}
	for patience := p.Now() + p.scenario.Load.TTL + searchInterval; ; {
		found, err := p.foundKeys(ctx)
		if err != nil {
			return err
		}
		if len(found) == 0 || p.Now() > patience {
			for _, e := range found {
				p.recorder.Append(e)
			}
			return nil
		}
		if err := wait.For(ctx, searchInterval); err != nil {
			return err
		}
	}
}

// searchInterval is the time between two searches.
const searchInterval = 50 * time.Millisecond

// foundKeys returns the locks that the servers store now.
func (p *Processes) foundKeys(ctx context.Context) (found []experiment.Event, err error) {
	for _, n := range p.nodes {
		keys, failed := n.keys(ctx)
		if failed != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", n.name, failed))
		}
		found = append(found, keys...)
	}
	return found, err
}

// Close stops the proxies and the servers, and deletes the servers' files.
func (p *Processes) Close() error {
	defer p.watchers.Wait()
	err := wait.All(len(p.nodes), func(i int) error { return p.nodes[i].close() })
	return errors.Join(err, p.fleet.Close())
}

// A localClient is a client in this process. While it is stopped, its messages are held, too.
type localClient struct {
	machine *machine.Machine
	links   []*processLink
}

// fault stops the client: only processes can be killed.
func (s *localClient) fault(context.Context, experiment.FaultKind) (resume func() error, err error) {
	releases := []func(){s.machine.Halt(false)}
	for _, l := range s.links {
		releases = append(releases, l.Hold(faultproxy.Both))
	}
	return func() error {
		for _, release := range releases {
			release()
		}
		return nil
	}, nil
}
