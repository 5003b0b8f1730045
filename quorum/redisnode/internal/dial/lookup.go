package dial

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
)

// The dial function of a Sentinel or Cluster node first looks up the primary. This file has such dial functions, and adapts a
// Dialer to them.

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

// SlotPrimary returns a function that connects to the primary that serves the tag's slot.
func SlotPrimary(cluster *redis.ClusterClient, tag string) Func {
	var dialedBefore atomic.Bool
	return func(ctx context.Context, network, _ string) (net.Conn, error) {
		if dialedBefore.Swap(true) {
			// The slot may have moved. go-redis reloads its map in the background, so this may only help the next dial.
			cluster.ReloadState(ctx)
		}
		primary, err := cluster.MasterForKey(ctx, "{"+tag+"}")
		if err != nil {
			return nil, fmt.Errorf("finding the primary of the Cluster's slot: %w", err)
		}
		return primary.Options().Dialer(ctx, network, primary.Options().Addr)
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
