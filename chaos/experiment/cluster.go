package experiment

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

// A Cluster is the environment of one run: the nodes, the clients' machines, and the network between them. It also
// injects the faults. sim.NewMemory, sim.NewSimulatedRedis and servers.NewProcesses return one.
//
// chaos.Run calls Start first and Close last. It calls Inject from several goroutines.
type Cluster interface {
	// Kind returns the kind of cluster for reports, such as "memory".
	Kind() string
	// Now returns the time on the run's clock, which starts when the nodes are ready.
	Now() time.Duration
	// Start starts the nodes. From then on the cluster records every change of a key that it can see ([Changed]), and
	// each fault that affects an operation ([FaultMet]).
	Start(ctx context.Context, scenario Scenario, recorder *Recorder) error
	// Join returns what a client needs to use the given nodes. Clients and nodes are numbered from 0.
	Join(client int, nodes []int) (Member, error)
	// Inject starts a fault, and returns a function that ends it. If the fault is over at once, endFault does nothing.
	// Faults of the same kind on the same victim may overlap. If the cluster does not support the fault, Inject
	// returns [ErrUnsupported].
	Inject(ctx context.Context, fault Fault) (endFault func() error, err error)
	// Look records every lock that is still stored on a node ([Found]). It returns an error if it cannot read a node.
	Look(ctx context.Context) error
	// Close stops the nodes and releases all resources.
	Close() error
}

// ErrUnsupported is returned by a cluster that does not support a fault.
var ErrUnsupported = errors.New("chaos: the cluster does not support the fault")

// A Member is what one client needs to take part in a run. [Load].Open and [Load].Cache receive it.
//
// The functions are callbacks for the lock or cache. They may be called at any time.
type Member struct {
	_ struct{}

	// Client is the client's number, from 0.
	Client int
	// Clock is the clock of the client's machine. A lock that uses another clock is not affected by faults of
	// clients.
	Clock clock.Clock
	// Nodes are the client's connections to the nodes. Nil if the cluster has Redis servers.
	Nodes []quorum.Node
	// Redis are the options for connecting to the servers. Nil if the cluster has none. The caller may change them.
	Redis []*redis.Options
	// Topology is [Scenario].Topology. For a group, Redis has the address of its endpoint, of a seed of its Redis
	// Cluster, or of each of its Sentinels. [Topology.URLs] turns these addresses into URLs for this project's lock.
	Topology Topology
	// Renewed is called by a lock after each automatic renewal of a lease.
	Renewed func(name string)
	// Unstored is called by a cache when a value that this client loaded was not stored.
	Unstored func(key string, why error)
	// TokenRaised is called by a cache when the nodes' token counters differed for one of its leases, which took one
	// more operation on each node.
	TokenRaised func(name string)
	// TTL is [Load].TTL.
	TTL time.Duration
	// Jeopardized is called by a lock when an automatic renewal fails. Quarantined is called when the lock starts to ignore
	// the vote of a node, given by address or name, with the remaining duration of the quarantine.
	Jeopardized func(name string, err error)
	Quarantined func(node string, left time.Duration)
	// WaitWhileHalted blocks while a fault stops the client's machine. Nil if clients of the cluster are processes,
	// which are stopped as a whole.
	WaitWhileHalted func()
	// Attempts is the number of attempts that earlier processes made as this client, so that attempt numbers stay unique
	// after a restart.
	Attempts int
}
