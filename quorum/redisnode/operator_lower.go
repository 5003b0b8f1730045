package redisnode

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/operator"
)

// A Lowering reduces the MaxTTL that one server has stored, which determines the length of its quarantines. Call Begin, and
// then Finish once no client has used a longer MaxTTL for the length of the old MaxTTL. Begin and Finish each close all
// client connections to the server, so that every client reconnects and reports its MaxTTL again. A Lowering has its own
// connection. Its Redis user needs CLIENT KILL in addition to the permissions of a lock client.
type Lowering struct{ steps *operator.Lowering }

// A LoweringState is the progress of a [Lowering] on one server.
type LoweringState struct {
	// MaxTTL is the longest TTL that the server remembers.
	MaxTTL time.Duration
	// Begun is true if Begin was called and no client has reported a MaxTTL above the target since. Passed is then the time
	// since Begin.
	Begun  bool
	Passed time.Duration
	// Open means that the server votes.
	Open bool
}

// Lower returns a [Lowering] to maxTTL, without I/O. The caller must close the Lowering before it closes the node.
func (n *Node) Lower(maxTTL time.Duration) *Lowering { return &Lowering{n.server().Lower(maxTTL)} }

// Inspect returns the server's state and changes nothing.
func (l *Lowering) Inspect(ctx context.Context) (LoweringState, error) {
	state, err := l.steps.Inspect(ctx)
	return LoweringState(state), err
}

// Begin starts the waiting period, during which no client may use a MaxTTL above the target. Calling Begin again restarts
// the period.
func (l *Lowering) Begin(ctx context.Context) (LoweringState, error) {
	state, err := l.steps.Begin(ctx)
	return LoweringState(state), err
}

// Finish stores the lower MaxTTL if the server votes and the waiting period has lasted at least the old MaxTTL, by the
// server's clock. The argument before is that old MaxTTL.
func (l *Lowering) Finish(ctx context.Context, before time.Duration) (LoweringState, error) {
	state, err := l.steps.Finish(ctx, before)
	return LoweringState(state), err
}

// Close closes the connection.
func (l *Lowering) Close() error { return l.steps.Close() }
