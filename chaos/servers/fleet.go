package servers

import (
	"context"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// A Fleet starts the servers of [Processes]. [LocalFleet] runs them as local processes; package containers has one
// that runs containers.
type Fleet interface {
	// Kind returns the kind of servers for reports, such as "containers".
	Kind() string
	// Can reports whether the servers support faults of the kind. It is only asked about faults of nodes that need
	// the fleet: not Wipe, Pause, or faults that use Redis commands.
	Can(kind experiment.FaultKind) bool
	// Start starts [experiment.Scenario.Servers] servers, which is one for each node unless the nodes are groups. The
	// servers must write every change to disk before they reply. If Start returns an error, no server is left running.
	//
	// For groups, the servers must implement [Peer], and for [experiment.Sharded] they must have cluster-enabled. Those
	// for which [experiment.Scenario.IsSentinel] is true must be Sentinels that monitor nothing yet, and this machine must
	// reach the others at their PeerAddr. The caller connects the servers with each other, and injects the faults of groups.
	Start(ctx context.Context, s experiment.Scenario) ([]Server, error)
	// Close releases resources that the servers shared. It is called after the servers are closed.
	Close() error
}

// A Peer is a [Server] that the other servers of its fleet can reach, so that it can be part of a group.
type Peer interface {
	Server
	// PeerAddr returns the address at which they reach it, "ip:port". It may change after Up.
	PeerAddr(ctx context.Context) (string, error)
}

// A Server is one Redis server of a [Fleet]. Its methods are not called concurrently, except Addr.
type Server interface {
	// Addr returns the server's address, "host:port". It may change after Up and after the end of a fault.
	Addr() string
	// Alive reports whether the process exists. A paused server is alive.
	Alive() bool
	// Down stops the server as the kind of fault requires, and returns once it is gone.
	Down(ctx context.Context, kind experiment.FaultKind) error
	// Up restarts the server, removes whatever made it exit, and returns once it answers. The server has its data from
	// disk, unless forget is set.
	Up(ctx context.Context, forget bool) error
	// Pause suspends the server's process, and Resume lets it continue.
	Pause(ctx context.Context) error
	Resume(ctx context.Context) error
	// Inject starts a fault that leaves the server alive, verifies that it took effect, and returns a function that
	// ends it.
	Inject(ctx context.Context, fault experiment.Fault) (endFault func() error, err error)
	// Close stops the server and deletes its files.
	Close() error
}
