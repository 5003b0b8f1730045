package election

import (
	"context"
	"errors"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/leader"
)

// Leader returns this project's election with its default settings, except the TTL.
func Leader() Subject { return ownLeader{} }

type ownLeader struct{}

func (ownLeader) Name() string { return "leader" }

func (ownLeader) About() string {
	return "this project's election with its defaults: a lease on all nodes, renewed, with a fencing token for each term"
}

func (ownLeader) OpenCandidate(ctx context.Context, site measure.Site) (Candidate, error) {
	locker, err := redlock.Open(ctx, measure.URLs(site.Addrs), redlock.WithTTL(site.TTL))
	if err != nil {
		return nil, err
	}
	elector, err := leader.New(locker, "benchmark")
	if err != nil {
		return nil, errors.Join(err, locker.Close())
	}
	return &ownCandidate{measure.Closers{locker.Close, elector.Close}, elector}, nil
}

type ownCandidate struct {
	measure.Closers
	elector *leader.Elector
}

func (c *ownCandidate) Run(ctx context.Context, lead func(ctx context.Context, token uint64)) error {
	return c.elector.Run(ctx, func(ctx context.Context, term leader.Term) error {
		lead(ctx, term.Token)
		return nil
	})
}

func (c *ownCandidate) Resign() { _ = c.elector.Resign(context.Background()) } // if the release fails, the lease expires
