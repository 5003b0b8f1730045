package redisnode

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
)

// refreshInterval is the mean time between two lookups while the primary works.
const refreshInterval = 5 * time.Second

// located is the topology of a group whose primary a [lookup.Finder] finds. It tells the Finder how its candidates work out, and
// follows it to a new primary. Package lookup has the rule that keeps a node with its own installation.
type located struct {
	*group
	finder *lookup.Finder
	// informants connects to the servers that finder asks.
	informants *informants
	// refreshing starts the goroutine that runs refresh.
	refreshing sync.Once
}

// findWith returns a dialer that connects with opts to the primary that the informants name.
func (g *located) findWith(config lookup.Config, i *informants, opts *redis.Options) *dial.Dialer {
	config.ChecksPrimary = true
	g.finder, g.informants = lookup.New(config), i
	d := g.group.newDialer(opts)
	d.FindWith(g.finder)
	return d
}

func (g *located) close() {
	g.finder.Close()
	g.informants.close()
}

func (g *located) noteSlowServer(target *lookup.Candidate) {
	if target != nil {
		g.finder.Failed(target)
	}
}

func (g *located) noteFailedHandshake(target *lookup.Candidate, err error) bool {
	if target == nil {
		return false
	}
	g.finder.Failed(target)
	g.finder.Redirect(target, explain.ServerReply(err))
	return g.finder.HasAlternative()
}

func (g *located) noteWrongServer(_ *Node, l *link, reply string) {
	g.finder.Failed(l.target)
	g.finder.Redirect(l.target, reply)
}

// checkPrimary runs the group's handshake, and tells the Finder whether the server works; runID is for [lookup.Finder.Succeeded].
// A server that lacks replicas is accepted only if it is the best candidate and no other is left. The node then reports the
// missing replicas, and notices their return.
func (g *located) checkPrimary(ctx context.Context, n *Node, l *link, cn *redis.Conn, runID string) error {
	if err := g.group.handshake(ctx, n, l, cn); err != nil {
		return err
	}
	g.refreshing.Do(func() { n.start(func() { g.refresh(n) }) })
	if !l.term.LacksReplicas() {
		g.finder.Succeeded(l.target, runID)
		return nil
	}
	g.finder.Failed(l.target)
	if l.target.Preferred && !g.finder.HasAlternative() {
		return nil
	}
	return l.term.TooFewOnline()
}

// refresh repeats the lookup until the node is closed. That keeps the learned addresses current for the next failure, and it
// takes the node away from a primary that still works although it has been replaced.
func (g *located) refresh(n *Node) {
	var before *lookup.Candidate
	for clock.Sleep(n.base, refreshInterval*4/5+rand.N(refreshInterval*2/5)) == nil {
		named, join := g.finder.Refresh(n.base)
		if current := n.primary.Load(); current != nil && g.shouldMove(current, before, named) {
			n.moveFrom(current)
		}
		before = named
		if !n.start(join) { // a server that hangs must not delay the next lookup
			join()
		}
	}
}

// shouldMove reports whether to leave a working primary, after two lookups in a row have preferred before and named. Both may
// be nil. A failed lookup or a minority never costs a working primary.
func (g *located) shouldMove(current, before, named *lookup.Candidate) bool {
	switch {
	case named == nil || !named.HasMajority():
		return false
	case !named.SameInstallation(current):
		return true // new clients use the other installation already
	}
	twice := before != nil && before.HasMajority() && before.Addr == named.Addr
	return twice && named.Addr != current.Addr && !g.finder.HasFailed(named)
}

// moveFrom replaces the connection to current, but only with a connection to another primary that has enough replicas.
func (n *Node) moveFrom(current *lookup.Candidate) {
	ctx, cancel := context.WithTimeout(n.base, n.connector.Timeout())
	defer cancel()
	l, err := n.connect(ctx, new(dial.Progress))
	if err != nil {
		return // the next refresh tries again
	}
	if l.term.LacksReplicas() || l.target.Addr == current.Addr && l.target.SameInstallation(current) {
		l.Close()
		return
	}
	n.mu.Lock()
	if n.link != nil && n.link.target == current {
		n.link.outdated = true
	}
	n.mu.Unlock()
	n.connected(l)
}
