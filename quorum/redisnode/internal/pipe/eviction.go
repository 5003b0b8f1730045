package pipe

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/advice"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
)

// A server that evicts keys can drop a held lock, and no request shows that. So the node warns if the server's statistics count
// any eviction. With the restart guard, every reply of guard.lua says so. Without it, each new connection asks.

// evictionCheckInterval is how often a single server that is in use runs guard.lua for this check.
const evictionCheckInterval = time.Minute

// evictionScript returns 1 if the server has evicted keys. From Redis 7, it leaves no denial in the ACL LOG.
const evictionScript = `if redis.acl_check_cmd and not redis.acl_check_cmd('INFO', 'stats') then return 0 end
return string.find(redis.call('INFO', 'stats'), 'evicted_keys:[1-9]') and 1 or 0`

// askForEvictions runs evictionScript on the new connection cn. It fails only if the connection does.
func (p *Pipe) askForEvictions(ctx context.Context, cn *redis.Conn) error {
	p.mu.Lock()
	isOfUse := p.mayWarnOfEviction()
	p.mu.Unlock()
	if !isOfUse {
		return nil
	}
	reply, err := cn.Eval(ctx, evictionScript, nil).Result()
	if err != nil && !explain.FromServer(err) {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.noteEviction(reply == int64(1))
	return nil
}

// recheckEvictions runs guard.lua if a check is due, and the server has replied to other requests since the previous one. The
// caller holds mu.
func (p *Pipe) recheckEvictions(l *link, now time.Time) {
	r := &p.reconnector
	last := r.evictionsCheckedAt
	if l.Opened.After(last) {
		last = l.Opened
	}
	if p.guard == nil || !p.mayWarnOfEviction() || now.Sub(last) < evictionCheckInterval || l.heard.Sub(last) <= quorum.MaxTimeout {
		return
	}
	r.evictionsCheckedAt = now
	hello := []quorum.Op{{Kind: quorum.Hello, Guard: p.guard}}
	p.spawn(func() {
		ctx, cancel := context.WithTimeout(p.base, quorum.MaxTimeout)
		defer cancel()
		p.Ask(ctx, hello) // ignore errors: the next request gets them too
	})
}

// mayWarnOfEviction reports whether a warning would reach a listener. The caller holds mu.
func (p *Pipe) mayWarnOfEviction() bool {
	return p.listeners.Evicted != nil && !p.guardClient.Observer && !p.closed
}

// noteEviction issues the warning, at most once. The caller holds mu.
func (p *Pipe) noteEviction(hasEvicted bool) {
	if warn := p.listeners.Evicted; hasEvicted && p.mayWarnOfEviction() {
		p.listeners.Evicted = nil
		p.spawn(func() { warn(advice.Evicted) })
	}
}
