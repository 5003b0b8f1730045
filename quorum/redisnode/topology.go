package redisnode

import (
	"context"
	"net/url"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/terms"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/operator"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// A topology is everything that depends on how the servers behind a node are deployed. A Node has exactly one, and never asks
// which. Each topology has a file:
//
//	single.go    one independent server
//	group.go     a primary with replicas, at a fixed address; confirm.go has the rules for its replicas
//	sentinel.go  a group whose primary the Sentinels name
//	cluster.go   a group that serves one hash tag of a Cluster
//	located.go   what Sentinel and Cluster share: a group whose primary is looked up
//
// A new topology embeds the most similar one, and overrides the methods that differ. Creating a topology does no I/O and
// allocates nothing that must be closed.
type topology interface {
	naming
	discovery
	handshaker
	confirmer
	adviser
}

// naming is the part of a topology that names the node and its keys.
type naming interface {
	// name returns the name of a node with these options.
	name(opts *redis.Options) string
	// keyspace returns the names of the node's keys.
	keyspace() *wire.Keyspace
}

// discovery is the part of a topology that finds the server to connect to.
type discovery interface {
	// newDialer is called once, with the node's own copy of valid options. It does no I/O.
	newDialer(opts *redis.Options) *dial.Dialer
	// noteSlowServer is called when an attempt to connect to target takes so long that another one starts.
	noteSlowServer(target *lookup.Candidate)
	// noteFailedHandshake is called when the server at target has accepted a connection, which could then not be used. It
	// reports whether another server should be tried at once.
	noteFailedHandshake(target *lookup.Candidate, err error) (tryAnother bool)
	// noteWrongServer is called before l is replaced because of an error reply, or with "" because its server lacks replicas.
	// The caller holds mu.
	noteWrongServer(n *Node, l *link, reply string)
	// identify returns an error unless cn, an authenticated connection to target, leads to the node's own installation. It
	// writes nothing.
	identify(ctx context.Context, cn *redis.Conn, target *lookup.Candidate) error
	// close closes what newDialer has created.
	close()
}

// A handshaker is the part of a topology that decides whether a new connection may be used.
type handshaker interface {
	// handshake runs on cn, the authenticated connection of l, after OnConnect and identify, and before the restart guard's
	// handshake. If it fails, the connection is closed.
	handshake(ctx context.Context, n *Node, l *link, cn *redis.Conn) error
}

// A confirmer is the part of a topology that decides whether the answers of a batch count. The methods that take part in a
// request are listed in the order in which they are called.
type confirmer interface {
	// replicated reports whether a failover can replace the server; see [quorum.Replicated].
	replicated() bool
	// confirms reports whether further commands may follow a batch. The node then has one batch in flight on each
	// connection, may open lanes, and leaves all reading to the read loops.
	confirms() bool

	// admit may adjust r before it is queued, or return a reason to refuse r. The caller holds mu.
	admit(n *Node, r *request) error
	// planConfirmation sets b.plan, before b is sent on l. The caller holds mu.
	planConfirmation(l *link, b *batch)
	// appendConfirmation appends the commands of b.plan to l.encoder, which has just encoded b.
	appendConfirmation(n *Node, l *link, b *batch, out []byte) []byte
	// readConfirmation reads the replies to those commands from l.decoder, after the reply to the oldest batch in flight. An
	// error means that the connection is unusable.
	readConfirmation(n *Node, l *link) error
	// confirmed returns what those replies, c, mean for the requests of b. The caller holds mu.
	confirmed(n *Node, l *link, b *batch, c *terms.Confirmation) terms.Outcome
}

// An adviser is the part of a topology that helps operators.
type adviser interface {
	// validate returns an error that names every invalid setting of the topology, or nil.
	validate() error
	// kind returns what the advice in errors depends on.
	kind() (t explain.Topology, replicas int)
	// warning returns a warning about an unsafe deployment, or "". s is the server's guard state, or nil without the restart
	// guard. The caller holds mu.
	warning(n *Node, s *quorum.GuardState) string
	// describe adds what the administrative tools need to know about the topology to s.
	describe(n *Node, s *operator.Server)
	// countServers sets the counts of replicas and Sentinels in h; see health.go. The caller holds mu.
	countServers(n *Node, h *quorum.Health)
	// addToURL turns the URL of a single server, with its options in query, into the URL of this topology.
	addToURL(u *url.URL, query url.Values)
}
