package redisnode

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// OnWarning sets a function that receives at most one warning about an unsafe deployment: a single server that turns out to
// have replicas or to be behind Sentinel, or a group whose clients differ in MaxTTL. It receives one more if a group has
// undeclared replicas that share an address. Call OnWarning before the node is used. warn runs in a goroutine that Close waits for.
func (n *Node) OnWarning(warn func(warning string)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.warn, n.warnOfHidden = warn, warn
}

// OnNewInstallation sets a function that is called when the node leaves the primary at from for a primary of another
// installation, because a majority of the configured Sentinel or Cluster addresses leads there now. Unless the installation was
// rebuilt on purpose, clients may now disagree about locks. Call OnNewInstallation before the node is used. report runs in a
// goroutine that Close waits for.
func (n *Node) OnNewInstallation(report func(from, to string)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.newInstallation = report
}

// OnRaisedMaxTTL sets a function that is called when this client has raised the MaxTTL that the server stores, which lengthens
// the server's quarantines for all clients. from is the previous value. It is 0 if the server had stored none, and this client
// has never seen the server vote. Call OnRaisedMaxTTL before the node is used. report runs in a goroutine that Close waits for.
func (n *Node) OnRaisedMaxTTL(report func(from time.Duration)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.raisedMaxTTL = report
}

// checkMaxTTL reports if the call of guard.lua that returned the valid reply r has raised the stored MaxTTL. The caller holds mu.
func (n *Node) checkMaxTTL(r wire.StateReply) {
	if from, raised := r.RaisedFrom(); raised {
		n.reportRaisedMaxTTL(from)
	}
}

// checkMaxTTLOfToken reports that issuing a fencing token has raised the stored MaxTTL to maxTTL. A
// client without the restart guard raises it only in this way. The caller holds mu.
func (n *Node) checkMaxTTLOfToken(maxTTL, from time.Duration) {
	// The trial lock of an examination stores a placeholder on a new server, which is not this client's MaxTTL.
	if isPlaceholder := from == 0 && maxTTL < time.Second; !isPlaceholder {
		n.reportRaisedMaxTTL(from)
	}
}

// reportRaisedMaxTTL calls the function from OnRaisedMaxTTL. Restoring the value on a server that has
// lost its data does not count. The caller holds mu.
func (n *Node) reportRaisedMaxTTL(from time.Duration) {
	if report := n.raisedMaxTTL; report != nil && !n.closed && (from > 0 || !n.guardClient.SawOpen) {
		n.spawn(func() { report(from) })
	}
}

// checkInstallation reports the change if the new primary belongs to another installation than the old one. Both may be nil.
// The caller holds mu.
func (n *Node) checkInstallation(from, to *lookup.Candidate) {
	if report := n.newInstallation; report != nil && from != nil && !to.SameInstallation(from) && to.Addr != from.Addr {
		n.spawn(func() { report(from.Addr, to.String()) })
	}
}

// checkDeployment issues the node's warning, if there is a reason. s is the server's guard state, or nil without the restart
// guard. The caller holds mu.
func (n *Node) checkDeployment(s *quorum.GuardState) {
	if n.warn == nil || n.closed {
		return
	}
	if warn, warning := n.warn, n.deploymentWarning(s); warning != "" {
		n.warn = nil
		n.spawn(func() { warn(warning) })
	}
}

// deploymentWarning returns a warning about an unsafe deployment, or "". The caller holds mu.
func (n *Node) deploymentWarning(s *quorum.GuardState) string {
	const risk = "so a failover can give one lock to two holders"
	switch {
	case n.group != nil:
		if s != nil && !n.guardClient.Observer && n.guard != nil && wire.Milliseconds(s.MaxTTL) > wire.Milliseconds(n.guard.MaxTTL) {
			return fmt.Sprintf("this client has a MaxTTL of %v, but another client of the replicated group has used %v: give all "+
				"clients the same MaxTTL, or the quarantine after a failover can be too short", n.guard.MaxTTL, s.MaxTTL)
		}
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

// hiddenReplicasDelay is how long replicas must share an address before the node warns. It is well above MAX_LAG of term.lua,
// for which the half-open old link of a reconnected replica looks like a second replica.
const hiddenReplicasDelay = 10 * time.Second

// checkHiddenReplicas warns if the term checks on l keep showing more replicas than are declared, some of which share an
// address. term.lua counts those as one, so the group goes on granting locks. The caller holds mu.
func (n *Node) checkHiddenReplicas(l *link, declared int) {
	switch t := l.term; {
	case t.Duplicates == 0 || t.Listed() <= declared:
		l.hiddenSince = time.Time{}
	case l.hiddenSince.IsZero():
		l.hiddenSince = l.termCheckedAt
	case l.termCheckedAt.Sub(l.hiddenSince) >= hiddenReplicasDelay && n.warnOfHidden != nil && !n.closed:
		warn := n.warnOfHidden
		n.warnOfHidden = nil
		n.spawn(func() {
			warn(fmt.Sprintf("the primary has more replicas (%d) than are declared (replicas=%d), and some share an address, so a "+
				"failover can give one lock to two holders: %s", t.Listed(), declared, quorum.SharedAddressAdvice))
		})
	}
}
