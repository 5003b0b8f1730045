package redisnode

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
)

// The Dialer of a Sentinel or Cluster node first looks up the primary. This file adapts such Dialers.

// outlastHungSentinel lets one dial at a time continue in the background after its attempt has timed out. go-redis turns to
// another Sentinel only if its retries on the current one fail before the dial's context is done. With its default timeouts
// that never happens, so it would keep asking a Sentinel that hangs.
func (d *dialer) outlastHungSentinel() {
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

// A lookupError is the refusal of a Sentinel or Cluster node to name the primary. It does not wrap the reply, which would be
// mistaken for a reply of the primary.
type lookupError struct {
	text string
	diagnosis
}

func (e *lookupError) Error() string { return e.text }

// explainLookups makes the dialer return a lookupError for the usual mistakes in a Sentinel or Cluster address.
func (d *dialer) explainLookups() {
	dial := d.dial
	d.dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dial(ctx, network, addr)
		if !fromServer(err) {
			return c, err
		}
		e := &lookupError{text: presentable(err).Error()}
		switch {
		case errors.Is(err, redis.Nil):
			e.text, e.diagnosis = "no Sentinel knows a primary of that name", diagnosis{"ERR", false, "check master_name"}
		case strings.Contains(e.text, "NOAUTH "):
			e.diagnosis = diagnosis{"NOAUTH", true, "the Sentinels or Cluster nodes require a password: write it before the @ of the URL"}
		default:
			return nil, err
		}
		return nil, e
	}
}
