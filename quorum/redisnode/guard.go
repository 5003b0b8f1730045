package redisnode

import (
	"context"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lua"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// maxHandshakeRetries limits how often a request for a lock is resent on a new connection after the server has restarted or
// lost its data.
const maxHandshakeRetries = 2

// guardHandshake calls guard.lua before any operation is sent on a connection. It learns the server's run_id, which every
// vote on the connection then carries. If the handshake fails, the connection is not used.
func (n *Node) guardHandshake(ctx context.Context, cn *redis.Conn, g *quorum.Guard) (*quorum.GuardState, error) {
	n.mu.Lock()
	client := n.guardClient
	n.mu.Unlock()
	reply, err := wire.RunScript(ctx, cn, lua.Guard, n.keys.MetaKey, wire.GuardArguments(g, nil, client)...)
	if err != nil {
		return nil, err
	}
	state, _, err := reply.State(g)
	if err == nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.checkMaxTTL(reply)
	}
	return state, err
}

// noteGuardState records the server's guard state. The caller holds mu.
func (n *Node) noteGuardState(l *link, s *quorum.GuardState) {
	l.state = s
	s.Tag, s.Term = n.keys.Tag, l.term.Term
	n.checkDeployment(s)
	n.guardClient.SawOpen = n.guardClient.SawOpen || s.Open || s.Opened
}

// ObserveOnly declares that this client takes no locks. Call it before the node is used. The server then does not store the
// client's fleet size and MaxTTL: a tool that inspects one node of five must not record a fleet size of one. On a
// replicated group that has ever voted, the client does not record a new term either, but reports it as [quorum.Term.Pending].
func (n *Node) ObserveOnly() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.guardClient.Observer = true
}

// guardAnswer sets the answer of a [quorum.Hello] or [quorum.Open] request from the reply of guard.lua. The caller holds
// mu.
func (n *Node) guardAnswer(l *link, r *request, reply wire.StateReply) *request {
	state, now, err := reply.State(r.op.Guard)
	if err != nil {
		return r.fail(n.explainer.FailureOf(&r.op, err, n.primary.Load()))
	}
	if l.state != nil && l.state.RunID != state.RunID {
		l.stale = true // the connection now leads to a different server process
	}
	n.checkMaxTTL(reply)
	n.noteGuardState(l, state)
	n.health.noteGuard(state, now)
	r.settled = true
	r.answer = quorum.Answer{Verdict: quorum.Mine, Guard: state, NodeTime: now}
	if r.op.Kind == quorum.Open && !state.Open {
		r.answer.Verdict = quorum.Quarantined
	}
	return r
}

// resendOnNewLink handles a vote that was refused because the server has restarted or lost its data since the connection's
// handshake. It marks the connection as stale, and reports whether the vote should be resent on the next connection, after
// a new handshake. The caller holds mu.
func (n *Node) resendOnNewLink(l *link, r *request) bool {
	if r.op.Guard == nil {
		return false
	}
	l.stale = true
	r.handshakeRetries++
	r.limit = 0 // the next server may have another clock
	return r.handshakeRetries <= maxHandshakeRetries
}
