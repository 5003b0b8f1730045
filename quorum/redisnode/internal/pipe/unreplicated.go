package pipe

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/internal/grouprules"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
)

// replicaCheckInterval is how often a pipe that skips terms checks that its primary still has no replica.
const replicaCheckInterval = 5 * time.Second

// An unreplicated is the state of a pipe that finds its primary as a group does, but uses it as a single server. Nothing protects
// its locks in a failover, so it refuses a primary that has a replica.
type unreplicated struct {
	// following starts the periodic lookup of the primary, and watching starts watchReplicas.
	following, watching sync.Once
}

// SkipTerms implements the method of redisnode.Node.
func (p *Pipe) SkipTerms() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.group != nil && p.Replicas == 0 && !p.reconnector.isUsed {
		p.group, p.box.oneInFlight, p.unreplicated = nil, false, new(unreplicated)
	}
	return p.group == nil
}

// handshake returns an error if the server on cn, the new connection of l, has a replica.
func (u *unreplicated) handshake(ctx context.Context, p *Pipe, l *link, cn *redis.Conn) error {
	return p.Source.Accept(ctx, cn, l.target, func() (grouprules.Check, error) {
		info, err := cn.Info(ctx, "replication").Result()
		switch {
		case err == nil && strings.Contains(info, "state=online"): // a backup tool is listed too, but never as online
			return grouprules.Check{}, explain.ErrUnguardedReplica
		case err == nil:
			u.watching.Do(func() { p.Start(p.watchReplicas) })
		case !explain.FromServer(err):
			return grouprules.Check{}, err
		}
		u.following.Do(func() { p.Start(func(open context.Context) { p.Source.Follow(open, p) }) })
		return grouprules.Check{}, nil
	})
}

// watchReplicas repeats the handshake on a trial connection until ctx is done, and drops the main connection if a replica has
// attached. The handshake then refuses new connections.
func (p *Pipe) watchReplicas(ctx context.Context) {
	for clock.Sleep(ctx, replicaCheckInterval) == nil {
		attempt, cancel := context.WithTimeout(ctx, p.Connector.Timeout())
		trial, err := p.connect(attempt, new(dial.Progress))
		cancel()
		p.mu.Lock()
		main := p.link
		p.mu.Unlock()
		if err == nil {
			trial.Close()
		} else if main != nil && errors.Is(err, explain.ErrUnguardedReplica) {
			p.drop(main, err)
		}
	}
}
