package pipe

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/grouprules"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lua"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// This file checks the term of a replicated group outside of confirmations: on each new connection, and while the node is idle.

// handshake calls term.lua on cn, the new connection of l, before the restart guard's handshake. That starts the quarantine if a
// term has begun, and gives l the check with which its first batch is compared.
func (g *group) handshake(ctx context.Context, p *Pipe, l *link, cn *redis.Conn) error {
	err := p.Source.Accept(ctx, cn, l.target, func() (grouprules.Check, error) {
		replicas, isObserver := wire.TermArguments(g.replicas, p.guardClient.Observer)
		reply, err := wire.RunScript(ctx, cn, lua.Term, p.Keys.MetaKey, replicas, isObserver)
		if err != nil {
			return grouprules.Check{}, explain.TermHandshake(ctx, cn, p.Keys.MetaKey, err)
		}
		check, err := reply.Check()
		if err == nil {
			p.noteTerm(l, check)
			g.following.Do(func() { p.Start(func(open context.Context) { p.Source.Follow(open, p) }) })
		}
		return check, err
	})
	switch {
	case p.Keys.Tag == "":
		return err
	case err != nil:
		g.noteClusterDown(p, l.target, explain.ServerReply(err))
		return err
	}
	return g.prolongQuarantine(ctx, p, l, cn)
}

// noteTerm records a reply of term.lua on l. The caller holds mu, unless l is still being opened.
func (p *Pipe) noteTerm(l *link, t grouprules.Check) {
	if t.Term != l.term.Term {
		l.canaryIsNew = t.Avoidable && !p.guardClient.Observer
		if l.state != nil {
			state := *l.state // earlier answers refer to the original
			state.Term, l.state = t.Term, &state
		}
	}
	l.term = t
}

// watchTerm runs term.lua periodically while no requests run it, until the node is closed. An idle node thus follows a
// failover and starts the quarantine without delay. It also notices when a promoted replica that works alone (the heir; see
// lua/term.lua) has a replica again, and refreshes the timestamp that a future heir needs.
func (g *group) watchTerm(p *Pipe) {
	ticker := time.NewTicker(termCheckInterval)
	defer ticker.Stop()
	for {
		maxAge := termCheckInterval / 2
		select {
		case <-ticker.C:
		case <-g.refusal:
			maxAge = refusalCheckInterval
		case <-p.base.Done():
			return
		}
		p.mu.Lock()
		guard, due := p.guard, p.needsTermCheck(maxAge)
		p.mu.Unlock()
		if due {
			ctx, cancel := context.WithTimeout(p.base, termCheckInterval)
			p.Ask(ctx, []quorum.Op{{Kind: quorum.Hello, Guard: guard}}) // ignore errors: the next request gets them too
			cancel()
			_ = clock.Sleep(p.base, refusalCheckInterval) // a check that fails leaves termCheckedAt unchanged
		}
	}
}

// needsTermCheck reports whether the main connection's latest term check is older than maxAge, and no other is on its way. Under
// lag, a needless check would split the waiting requests into two batches, and the second would time out. The caller holds mu.
func (p *Pipe) needsTermCheck(maxAge time.Duration) bool {
	if p.link == nil {
		return true
	}
	b := p.awaited(p.link)
	return time.Since(p.link.termCheckedAt) > maxAge && (b == nil || !b.plan.ChecksTerm)
}
