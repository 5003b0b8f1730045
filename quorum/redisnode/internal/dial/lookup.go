package dial

import (
	"context"
	"errors"
	"net"
	"sync/atomic"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
)

// A dial of a Sentinel or Cluster node begins with the lookup of the primary. A [lookup.Finder] does that, except for the
// application's Sentinel client, whose own Dialer has to be used.

// MaxCandidates limits how many candidates are tried for one connection.
const MaxCandidates = 4

// FindWith makes the dialer connect to the primary that f finds, whatever address it is given. Call it before the first dial.
func (d *Dialer) FindWith(f *lookup.Finder) { d.finder = f }

// dialTarget dials addr, or the candidate that p is pinned to, or else the candidates of the Finder until one accepts the connection.
func (d *Dialer) dialTarget(ctx context.Context, network, addr string, p *Progress) (net.Conn, error) {
	if d.finder == nil {
		return d.dialAddress(ctx, network, addr, p)
	}
	if p.pinned != nil {
		p.target.Store(p.pinned)
		return d.dialAddress(ctx, network, p.pinned.Addr, p)
	}
	for tries := 1; ; tries++ {
		p.target.Store(nil)
		p.Reach(Step(d.finder.String()))
		target, err := d.finder.Next(ctx)
		if err != nil {
			return nil, err
		}
		p.target.Store(target)
		c, err := d.dialAddress(ctx, network, target.Addr, p)
		if err == nil || errors.Is(ctx.Err(), context.Canceled) {
			return c, err
		}
		d.finder.Failed(target)
		if tries == MaxCandidates || ctx.Err() != nil || !d.finder.HasAlternative() {
			return nil, err
		}
	}
}

// OutlastHungSentinel lets one dial at a time continue in the background after its attempt has timed out. go-redis turns to
// another Sentinel only if its retries on the current one fail before the dial's context is done. With its default timeouts
// that never happens, so it would keep asking a Sentinel that hangs. Call OutlastHungSentinel before the first dial.
func (d *Dialer) OutlastHungSentinel() {
	dial := d.dial
	var running atomic.Bool
	d.dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if running.Swap(true) {
			return dial(ctx, network, addr)
		}
		defer running.Store(false)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), max(d.timeout, longDialTimeout))
		defer cancel()
		defer context.AfterFunc(d.base, cancel)()
		return dial(ctx, network, addr)
	}
}

// ExplainErrors passes the errors of the dial function through explain. Call it before the first dial.
func (d *Dialer) ExplainErrors(explain func(error) error) {
	dial := d.dial
	d.dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dial(ctx, network, addr)
		if err != nil {
			return c, explain(err)
		}
		return c, nil
	}
}
