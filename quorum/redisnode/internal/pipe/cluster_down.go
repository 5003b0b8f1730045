package pipe

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lua"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// A quarantine assumes that the slot's previous owner has stopped granting locks. A server that replies CLUSTERDOWN may be cut
// off from that owner, as when a partition begins during an atomic slot migration. So when such a server works again, the node
// restarts the quarantine that is running there. CLUSTERDOWN never starts a quarantine on a server that is open.

// noteClusterDown remembers the server at target if its reply is CLUSTERDOWN. Observers never change a quarantine.
func (g *group) noteClusterDown(p *Pipe, target *lookup.Candidate, reply string) {
	if explain.Code(reply) == "CLUSTERDOWN" && !p.guardClient.Observer {
		g.wasDown.Store(target.Addr, true)
	}
}

// prolongQuarantine restarts a running quarantine on cn, the new connection of l, if its server has replied CLUSTERDOWN.
func (g *group) prolongQuarantine(ctx context.Context, p *Pipe, l *link, cn *redis.Conn) error {
	if _, wasDown := g.wasDown.Load(l.target.Addr); !wasDown {
		return nil
	}
	if _, err := wire.RunScript(ctx, cn, lua.Prolong, p.Keys.MetaKey); err != nil {
		return explain.GroupCommand(err)
	}
	g.wasDown.Delete(l.target.Addr)
	return nil
}

// admitOnCluster keeps the old connection from ending a quarantine that its successor has yet to restart.
func (g *group) admitOnCluster(p *Pipe, r *request) error {
	if r.op.Kind == quorum.Open && p.Keys.Tag != "" && p.link != nil {
		if _, wasDown := g.wasDown.Load(p.link.target.Addr); wasDown {
			p.link.outdated = true
			p.openSuccessor(time.Now())
			return wire.ServerError("CLUSTERDOWN the server has not been checked since the Cluster was down")
		}
	}
	return nil
}
