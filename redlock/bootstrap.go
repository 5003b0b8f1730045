package redlock

import (
	"context"
	"errors"

	"github.com/quorumlock/quorumlock/quorum"
)

// A BootstrapOption changes what [Locker.Bootstrap] does.
type BootstrapOption interface{ applyBootstrap(*bootstrap) }

type bootstrap struct{ forced bool }

type bootstrapOption func(*bootstrap)

func (o bootstrapOption) applyBootstrap(b *bootstrap) { o(b) }

// Forced makes Bootstrap also end the quarantine of nodes that have granted locks before and may have lost them since. Use
// it only if you are certain that no client holds a lock. Default: Bootstrap refuses such nodes.
func Forced() BootstrapOption {
	return bootstrapOption(func(b *bootstrap) { b.forced = true })
}

// Bootstrap initializes ("opens") all nodes, so that they grant locks immediately instead of after a quarantine; see
// [GuardPolicy]. Call it only if no node has forgotten a lock that is still held: either no client holds a lock, or all
// nodes have been up for longer than any lock lasts. Bootstrap does not change nodes that are already open, nor locks that
// are held. Fencing tokens continue from the nodes' clocks.
//
// Call it as a step of setting up the servers, and never when your program starts. A server that has restarted without its
// data looks new, so Bootstrap would end its quarantine for all clients, and a held lock could get a second holder.
//
// Unless it is [Forced], Bootstrap refuses if a node that used to vote is in quarantine now, or if a node is new while
// other nodes are open. It also fails unless all nodes reply within five seconds. With [GuardOff] it does nothing.
//
// Errors: joined [*NodeError] values for the nodes that prevented the bootstrap; [*ConfigError]; [ErrClosed]; the error of
// ctx.
func (l *Locker) Bootstrap(ctx context.Context, opts ...BootstrapOption) error {
	if err := validateContext(ctx); err != nil {
		return err
	}
	var b bootstrap
	for _, opt := range opts {
		if opt != nil {
			opt.applyBootstrap(&b)
		}
	}
	switch err := l.engine.Bootstrap(ctx, b.forced); {
	case err == nil:
		return nil
	case errors.Is(err, quorum.ErrOpened):
		return callError("bootstrap refused without redlock.Forced()", err)
	default:
		return callError("bootstrap", err)
	}
}
