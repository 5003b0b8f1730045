package dial

import (
	"context"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
)

// A dial of a Sentinel or Cluster node begins with the lookup of the primary. A [lookup.Finder] does that, except for the
// application's Sentinel client, whose own Dialer has to be used.

// MaxCandidates limits how many candidates are tried for one connection.
const MaxCandidates = 4

// FindWith makes the dialer connect to the primary that f finds, whatever address it is given. Call it before the first dial.
func (d *Dialer) FindWith(f *lookup.Finder) { d.finder = f }

// LookupTimeout returns the time that finding the primary may add to the dial timeout. It is 0 without a Finder.
func (d *Dialer) LookupTimeout() time.Duration {
	if d.finder == nil {
		return 0
	}
	return d.finder.Timeout()
}

// open dials addr, or the candidate that p is pinned to, or else a candidate of the Finder. It gives up when ctx is done, the dialer
// is stopped, or the deadline passes, if there is one.
func (d *Dialer) open(ctx context.Context, network, addr string, deadline time.Time, p *Progress) (*Socket, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if !deadline.IsZero() {
		ctx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}
	defer context.AfterFunc(d.base, cancel)()
	switch {
	case d.finder == nil:
		return d.openAddress(ctx, network, addr, p)
	case p.pinned != nil:
		p.target.Store(p.pinned)
		return d.openAddress(ctx, network, p.pinned.Addr, p)
	}
	return d.openCandidate(ctx, network, p)
}

// openCandidate dials the candidates of the Finder until one accepts the connection. A lookup does not count against the dial
// timeout, because its requests have dials of their own.
func (d *Dialer) openCandidate(ctx context.Context, network string, p *Progress) (*Socket, error) {
	ctx, cancel := context.WithTimeout(ctx, d.LookupTimeout()+d.timeout)
	defer cancel()
	for tries := 1; ; tries++ {
		began := time.Now()
		p.target.Store(nil)
		p.Reach(Step(d.finder.String()))
		target, err := d.finder.Next(ctx)
		if err != nil && ctx.Err() != nil {
			return nil, interrupted(ctx, network, p.Current(), time.Since(began).Round(time.Millisecond).String())
		} else if err != nil {
			return nil, err
		}
		p.target.Store(target)
		c, err := d.openAddress(ctx, network, target.Addr, p)
		if err == nil || errors.Is(ctx.Err(), context.Canceled) {
			return c, err
		}
		d.finder.Failed(target)
		if tries == MaxCandidates || errors.Is(err, os.ErrDeadlineExceeded) || !d.finder.HasAlternative() {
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
