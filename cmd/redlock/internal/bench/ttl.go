package bench

import (
	"context"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
)

// chooseTTLs returns the TTL and the MaxTTL for the measurements. A benchmark must not lengthen the quarantines of the nodes, so
// both stay within the MaxTTL that the nodes have stored, unless the user has passed a longer --ttl.
func (c Command) chooseTTLs(ctx context.Context, hasTTLFlag bool) (ttl, maxTTL time.Duration, err error) {
	if maxTTL, err = c.storedMaxTTL(ctx); err != nil {
		return 0, 0, err
	}
	if maxTTL == 0 {
		maxTTL = connect.MaxTTLFromEnvironment(0)
	}
	if hasTTLFlag {
		return c.TTL, max(maxTTL, c.TTL), nil
	}
	return min(c.TTL, maxTTL), maxTTL, nil
}

// storedMaxTTL returns the shortest MaxTTL that a node has stored, or 0 if no node reports one.
func (c Command) storedMaxTTL(ctx context.Context) (time.Duration, error) {
	nodes, err := c.Open(true)
	if err != nil {
		return 0, err
	}
	observer, err := connect.NewObserver(nodes, redlock.DefaultMaxTTL) // with the restart guard, which reads the stored value
	if err != nil {
		return 0, err
	}
	defer observer.Close() //nolint:errcheck // a failed Close loses nothing: the Locker was only used to read
	connect.MuteWarnings(nodes)
	connect.Dial(ctx, nodes, quorum.Majority(len(nodes)))
	guards, err := observer.Guards(ctx)
	var stored []time.Duration
	for _, g := range guards {
		if g.MaxTTL >= redlock.MinTTL { // doctor and restart leave a shorter placeholder on new nodes
			stored = append(stored, g.MaxTTL)
		}
	}
	if len(stored) == 0 {
		return 0, err
	}
	return slices.Min(stored), nil
}
