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

// single is the topology of one independent server. It has no replicas, so the server's answers count as they are.
type single struct{ fixedAddress }

// fixedAddress is embedded by the topologies that do not choose among addresses.
type fixedAddress struct{}

func (fixedAddress) noteSlowServer(*lookup.Candidate)                               {}
func (fixedAddress) noteFailedHandshake(*lookup.Candidate, error) bool              { return false }
func (fixedAddress) noteWrongServer(*Node, *link, string)                           {}
func (fixedAddress) identify(context.Context, *redis.Conn, *lookup.Candidate) error { return nil }
func (fixedAddress) close()                                                         {}

func (single) name(opts *redis.Options) string { return nodeName(opts) }
func (single) keyspace() *wire.Keyspace        { return wire.PlainKeyspace }

func (single) newDialer(opts *redis.Options) *dial.Dialer { return dial.New(opts) }

func (single) handshake(context.Context, *Node, *link, *redis.Conn) error { return nil }

func (single) replicated() bool { return false }
func (single) confirms() bool   { return false }

func (single) admit(*Node, *request) error                                      { return nil }
func (single) planConfirmation(*link, *batch)                                   {}
func (single) appendConfirmation(_ *Node, _ *link, _ *batch, out []byte) []byte { return out }
func (single) readConfirmation(*Node, *link) error                              { return nil }
func (single) confirmed(*Node, *link, *batch, *terms.Confirmation) terms.Outcome {
	return terms.Outcome{}
}

func (single) validate() error               { return nil }
func (single) kind() (explain.Topology, int) { return explain.Single, 0 }
func (single) addToURL(*url.URL, url.Values) {}

func (single) describe(n *Node, s *operator.Server) {
	s.BehindSentinel = IsSentinel(&n.connector.Options)
}

func (single) warning(n *Node, s *quorum.GuardState) string {
	const risk = "so a failover can give one lock to two holders"
	switch {
	case IsSentinel(&n.connector.Options):
		return "a Sentinel client is used as a single server, " + risk + ": pass the client to redlock.NewWithClients with " +
			"its number of replicas, or use a redis+sentinel:// URL; read docs/topologies.md first"
	case s != nil && s.Replicas > 0:
		// The right URL depends on whether Sentinels monitor the server, which a client that only takes locks may not ask.
		return "the server has replicas that are not declared, " + risk + ": run `redlock doctor` for the URL to use, or set " +
			"Replicas in redlock.NewWithClients; read docs/topologies.md first"
	}
	return ""
}
