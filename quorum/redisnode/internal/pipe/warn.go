package pipe

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/internal/advice"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// Listeners are the functions that receive the pipe's reports, each in a goroutine that Close waits for. Any may be nil. The
// methods OnWarning, OnNewInstallation and OnRaisedMaxTTL of redisnode.Node describe the reports.
type Listeners struct {
	// The listeners for warnings are each called at most once. They are separate, so that one warning does not suppress another.
	Warning, HiddenReplicas, NoCredentials, Evicted, EmptyHost func(warning string)

	NewInstallation func(from, to string)
	RaisedMaxTTL    func(from time.Duration)
}

// SetListeners lets set change the listeners.
func (p *Pipe) SetListeners(set func(*Listeners)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	set(&p.listeners)
}

// checkMaxTTL reports if the call of guard.lua that returned the valid reply r has raised the stored MaxTTL. The caller holds mu.
func (p *Pipe) checkMaxTTL(r wire.StateReply) {
	if from, raised := r.RaisedFrom(); raised {
		p.reportRaisedMaxTTL(from)
	}
}

// checkMaxTTLOfToken reports that issuing a fencing token has raised the stored MaxTTL to maxTTL. A
// client without the restart guard raises it only in this way. The caller holds mu.
func (p *Pipe) checkMaxTTLOfToken(maxTTL, from time.Duration) {
	// The trial lock of an examination stores a placeholder on a new server, which is not this client's MaxTTL.
	if isPlaceholder := from == 0 && maxTTL < time.Second; !isPlaceholder {
		p.reportRaisedMaxTTL(from)
	}
}

// reportRaisedMaxTTL calls the listener RaisedMaxTTL. Restoring the value on a server that has
// lost its data does not count. The caller holds mu.
func (p *Pipe) reportRaisedMaxTTL(from time.Duration) {
	if report := p.listeners.RaisedMaxTTL; report != nil && !p.closed && (from > 0 || !p.guardClient.SawOpen) {
		p.spawn(func() { report(from) })
	}
}

// checkInstallation reports the change if the new primary belongs to another installation than the old one. Both may be nil.
// The caller holds mu.
func (p *Pipe) checkInstallation(from, to *lookup.Candidate) {
	if report := p.listeners.NewInstallation; report != nil && from != nil && !to.SameInstallation(from) && to.Addr != from.Addr {
		p.spawn(func() { report(from.Addr, to.String()) })
	}
}

// checkHost warns of a URL without a host. It does not wait for a connection, which usually fails then. The caller holds mu.
func (p *Pipe) checkHost() {
	if warn := p.listeners.EmptyHost; warn != nil && p.HasEmptyHost {
		p.listeners.EmptyHost = nil
		p.spawn(func() {
			warn("the URL has no host, which means localhost: check whether a variable is not set, or write localhost")
		})
	}
}

// checkDeployment issues the node's warning, if there is a reason. s is the server's guard state, or nil without the restart
// guard. The caller holds mu.
func (p *Pipe) checkDeployment(s *quorum.GuardState) {
	if warn := p.listeners.NoCredentials; warn != nil && p.LacksCredentials && !p.guardClient.Observer && !p.closed {
		p.listeners.NoCredentials = nil
		p.spawn(func() { warn(advice.NoCredentials) })
	}
	if p.listeners.Warning == nil || p.closed {
		return
	}
	if warn, warning := p.listeners.Warning, p.deploymentWarning(s); warning != "" {
		p.listeners.Warning = nil
		p.spawn(func() { warn(warning) })
	}
}

// deploymentWarning returns a warning about an unsafe deployment, or "". The caller holds mu.
func (p *Pipe) deploymentWarning(s *quorum.GuardState) string {
	const risk = "so a failover can give one lock to two holders"
	switch {
	case p.group != nil:
		if s != nil && !p.guardClient.Observer && p.guard != nil && wire.Milliseconds(s.MaxTTL) > wire.Milliseconds(p.guard.MaxTTL) {
			return fmt.Sprintf("this client has a MaxTTL of %v, but another client of the replicated group has used %v: give all "+
				"clients the same MaxTTL, or the quarantine after a failover can be too short", p.guard.MaxTTL, s.MaxTTL)
		}
	case p.BehindSentinelClient && p.unreplicated == nil:
		return "a Sentinel client is used as a single server, " + risk + ": pass the client to redlock.NewWithClients with " +
			"its number of replicas, or use a redis+sentinel:// URL; read docs/topologies.md first"
	case s != nil && s.Replicas > 0:
		// The right URL depends on whether Sentinels monitor the server, which a client that only takes locks may not ask.
		return "the server has replicas that are not declared, " + risk + ": run `redlock doctor` for the URL to use, or set " +
			"Replicas in redlock.NewWithClients; read docs/topologies.md first"
	}
	return ""
}

// checkHiddenReplicas warns if the term checks on l keep showing more replicas than are declared, some of which share an
// address. term.lua counts those as one, so the group goes on granting locks. The caller holds mu.
func (p *Pipe) checkHiddenReplicas(l *link, declared int) {
	switch t := l.term; {
	case t.Duplicates == 0 || t.Listed() <= declared:
		l.hiddenSince = time.Time{}
	case l.hiddenSince.IsZero():
		l.hiddenSince = l.termCheckedAt
	case l.termCheckedAt.Sub(l.hiddenSince) >= hiddenReplicasDelay && p.listeners.HiddenReplicas != nil && !p.closed:
		warn := p.listeners.HiddenReplicas
		p.listeners.HiddenReplicas = nil
		p.spawn(func() {
			warn(fmt.Sprintf("the primary has more replicas (%d) than are declared (replicas=%d), and some share an address, so a "+
				"failover can give one lock to two holders: %s", t.Listed(), declared, advice.SharedAddress))
		})
	}
}
