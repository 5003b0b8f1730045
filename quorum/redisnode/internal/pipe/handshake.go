package pipe

import (
	"context"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/conn"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lua"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// connectOnce connects the new link l to one server.
func (p *Pipe) connectOnce(ctx context.Context, l *link, progress *dial.Progress) error {
	var state *quorum.GuardState
	err := p.Connector.Open(ctx, &l.Conn, progress, conn.Hooks{
		Handshake: func(ctx context.Context, cn *redis.Conn) (err error) {
			l.target = progress.Target()
			state, err = p.prepare(ctx, l, cn)
			return err
		},
		CredentialsChanged: func() { p.credentialsChanged(l) },
	})
	if err != nil {
		return err
	}
	l.decoder = wire.NewDecoder(l.Socket)
	l.heard, l.termCheckedAt = l.Opened, l.Opened
	p.mu.Lock()
	defer p.mu.Unlock()
	if state != nil {
		p.noteGuardState(l, state)
		p.health.noteGuard(state, l.Sample.Node)
	} else {
		p.checkDeployment(nil)
	}
	return nil
}

// prepare runs a group's handshake and the restart guard's handshake on cn, the authenticated connection of l.
// A lane also has to pass checkSameProcess. The returned state is nil if the restart guard is off.
func (p *Pipe) prepare(ctx context.Context, l *link, cn *redis.Conn) (*quorum.GuardState, error) {
	if l.main != nil {
		if err := p.checkSameProcess(ctx, cn, l.main); err != nil {
			return nil, &dial.LayerError{Err: err}
		}
	}
	if p.group != nil {
		if err := p.group.handshake(ctx, p, l, cn); err != nil {
			return nil, &dial.LayerError{Err: err}
		}
	}
	if p.unreplicated != nil {
		if err := p.unreplicated.handshake(ctx, p, l, cn); err != nil {
			return nil, &dial.LayerError{Err: err}
		}
	}
	p.mu.Lock()
	guard := p.guard
	p.mu.Unlock()
	if guard == nil {
		return nil, p.askForEvictions(ctx, cn) // without a guard there is no state
	}
	state, err := p.guardHandshake(ctx, cn, guard)
	if err != nil {
		return nil, &dial.LayerError{Err: explain.GuardHandshake(ctx, cn, p.Keys.MetaKey, err)}
	}
	return state, nil
}

// guardHandshake calls guard.lua before any operation is sent on a connection. It learns the server's run_id, which every
// vote on the connection then carries. If the handshake fails, the connection is not used.
func (p *Pipe) guardHandshake(ctx context.Context, cn *redis.Conn, g *quorum.Guard) (*quorum.GuardState, error) {
	p.mu.Lock()
	client := p.guardClient
	p.mu.Unlock()
	reply, err := wire.RunScript(ctx, cn, lua.Guard, p.Keys.MetaKey, wire.GuardArguments(g, nil, client)...)
	if err != nil {
		return nil, err
	}
	state, _, err := reply.State(g)
	if err == nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.checkMaxTTL(reply)
		p.noteEviction(reply.HasEvicted())
	}
	return state, err
}

// noteGuardState records the server's guard state. The caller holds mu.
func (p *Pipe) noteGuardState(l *link, s *quorum.GuardState) {
	l.state = s
	s.Tag, s.Term = p.Keys.Tag, l.term.Term
	p.checkDeployment(s)
	p.guardClient.SawOpen = p.guardClient.SawOpen || s.Open || s.Opened
}

// ObserveOnly declares that this client takes no locks. Call it before the pipe is used.
func (p *Pipe) ObserveOnly() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.guardClient.Observer = true
}

// guardAnswer sets the answer of a [quorum.Hello] or [quorum.Open] request from the reply of guard.lua. The caller holds
// mu.
func (p *Pipe) guardAnswer(l *link, r *request, reply wire.StateReply) *request {
	state, now, err := reply.State(r.op.Guard)
	if err != nil {
		return r.fail(p.Explainer.FailureOf(&r.op, err, p.primary.Load()))
	}
	if l.state != nil && l.state.RunID != state.RunID {
		l.stale = true // the connection now leads to a different server process
	}
	p.checkMaxTTL(reply)
	p.noteEviction(reply.HasEvicted())
	p.noteGuardState(l, state)
	p.health.noteGuard(state, now)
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
func (p *Pipe) resendOnNewLink(l *link, r *request) bool {
	if r.op.Guard == nil {
		return false
	}
	l.stale = true
	r.handshakeRetries++
	r.limit = 0 // the next server may have another clock
	return r.handshakeRetries <= maxHandshakeRetries
}
