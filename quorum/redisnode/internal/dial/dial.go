// Package dial opens the network connections of a node: name lookup, TCP and TLS, and for Sentinel and Cluster the lookup of
// the primary. It records which step a dial has reached, so that an error can name the slow one.
package dial

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/internal/usercode"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
)

const (
	// defaultDialTimeout is the default of go-redis.
	defaultDialTimeout = 5 * time.Second
	// longDialTimeout replaces an unlimited DialTimeout, because an attempt that hangs must end eventually.
	longDialTimeout = time.Minute
	// MaxTimeout keeps sums of timeouts from overflowing.
	MaxTimeout = 24 * time.Hour
)

// Timeout returns the time that a dial may take. As in go-redis, a DialTimeout of 0 is the default, and a negative
// DialTimeout means no limit, for which Timeout returns longDialTimeout.
func Timeout(opts *redis.Options) time.Duration {
	switch {
	case opts.DialTimeout < 0:
		return longDialTimeout
	case opts.DialTimeout == 0:
		return defaultDialTimeout
	}
	return min(opts.DialTimeout, MaxTimeout)
}

// A Func dials, like the Dialer in the options of go-redis.
type Func = func(ctx context.Context, network, addr string) (net.Conn, error)

// A Dialer makes the connections of one node.
//
// It gives go-redis lazy connections, which dial on first use, so that a dial never fails from the view of go-redis.
// go-redis would otherwise log every failed dial, and after several failures reject all commands until its own reconnect
// loop, which outlives the client, succeeds. With lazy connections, a failed dial is just the error of the command that
// needed it, within that command's deadline, and the next command dials again.
type Dialer struct {
	dial Func
	// finder chooses the address of each dial, or is nil if the caller's address is dialed.
	finder *lookup.Finder
	// secure is the configuration for the dialer's own handshake. It is nil if TLS is off, or if the dial function does the
	// handshake itself.
	secure *tls.Config
	// usesTLS is true if the options have a TLS configuration, whoever does the handshake.
	usesTLS bool
	timeout time.Duration
	base    context.Context // canceled by Stop
	stop    context.CancelFunc

	mu sync.Mutex
	// stopped is true once Join was called. No dial starts after that.
	stopped bool
	// dials runs the dials in progress. Goroutines are added only while mu is held.
	dials errgroup.Group
	// kept holds the connections that DialAhead has opened. Each has a timer that closes it.
	kept []keptConn
}

type keptConn struct {
	*Socket
	target *lookup.Candidate
	expiry *time.Timer
}

// New returns a Dialer that uses the Dialer, TLSConfig and DialTimeout of opts.
func New(opts *redis.Options) *Dialer {
	d := &Dialer{dial: opts.Dialer, usesTLS: opts.TLSConfig != nil, timeout: Timeout(opts)}
	d.base, d.stop = context.WithCancel(context.Background())
	if d.dial == nil {
		d.dial = (&net.Dialer{KeepAliveConfig: net.KeepAliveConfig{
			Enable: true, Idle: 30 * time.Second, Interval: 5 * time.Second, Count: 3,
		}}).DialContext
		d.secure = opts.TLSConfig
	}
	return d
}

// withTLS puts TLS on top of plain, a connection to addr. It does no I/O.
func withTLS(plain net.Conn, addr string, config *tls.Config) net.Conn {
	if config.ServerName == "" {
		config = config.Clone()
		config.ServerName, _, _ = net.SplitHostPort(addr) // if addr is malformed, the handshake fails and says why
	}
	return tls.Client(plain, config)
}

// Conn returns a connection that is not open yet. Its dial records each step in p.
func (d *Dialer) Conn(network, addr string, p *Progress) *Conn {
	c := &Conn{dialer: d, network: network, addr: addr, progress: p}
	c.ctx, c.cancel = context.WithCancel(d.base)
	return c
}

// DialAhead opens a connection in advance, and keeps it for the next [Conn] that needs one. The connection is closed if it
// stays unused for the length of the dial timeout.
func (d *Dialer) DialAhead(ctx context.Context, network, addr string) error {
	c, target, err := d.Dial(ctx, network, addr)
	if err == nil {
		d.keep(c, target)
	}
	return err
}

// Dial opens a connection at once. If the dialer has a Finder, Dial also returns the candidate that it has connected to.
func (d *Dialer) Dial(ctx context.Context, network, addr string) (*Socket, *lookup.Candidate, error) {
	var p Progress
	c, err := d.open(ctx, network, addr, time.Time{}, &p)
	return c, p.Target(), p.Attribute(err)
}

// keep stores a connection for takeKept.
func (d *Dialer) keep(c *Socket, target *lookup.Candidate) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stopped {
		_ = c.Close()
		return
	}
	d.kept = append(d.kept, keptConn{c, target, time.AfterFunc(d.timeout, func() { _ = c.Close() })})
}

// takeKept returns a connection that was opened in advance and is still usable, or nil. It records the target in p.
func (d *Dialer) takeKept(p *Progress) *Socket {
	d.mu.Lock()
	defer d.mu.Unlock()
	for len(d.kept) > 0 {
		c := d.kept[0]
		d.kept = d.kept[1:]
		// Redis sends nothing before the first command, so pending data means that it has rejected the connection. With
		// TLS, pending data may just be session tickets.
		if state := c.Peek(); c.expiry.Stop() && (state == HasNothing || state == HasData && c.Secure) {
			p.target.Store(c.target)
			return c.Socket
		}
		_ = c.Close()
	}
	return nil
}

// Stop cancels the dials in progress, and closes every [Conn] of the dialer.
func (d *Dialer) Stop() { d.stop() }

// Join prevents new dials, waits for running ones, and closes kept connections. Call Stop first.
func (d *Dialer) Join() {
	d.mu.Lock()
	d.stopped = true
	d.mu.Unlock()
	_ = d.dials.Wait() // each dial has reported its error to its own caller
	var unused Progress
	for c := d.takeKept(&unused); c != nil; c = d.takeKept(&unused) {
		_ = c.Close()
	}
}

// start runs dial in a goroutine that Join waits for. After Join, start does not run dial and returns false.
func (d *Dialer) start(dial func() error) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stopped {
		return false
	}
	d.dials.Go(dial)
	return true
}

// dialed is the result of a dial.
type dialed struct {
	conn *Socket
	err  error
}

// openAddress dials addr, and gives up when ctx is done or the dial timeout passes. It does not wait for a dial function that
// is still running at that point; a connection that arrives later is closed.
func (d *Dialer) openAddress(ctx context.Context, network, addr string, p *Progress) (*Socket, error) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	done := make(chan dialed)
	started := d.start(func() error {
		c, err := d.dialAddress(ctx, network, addr, p)
		select {
		case done <- dialed{c, err}:
		case <-ctx.Done():
			if c != nil {
				_ = c.Close()
			}
		}
		return err
	})
	if !started {
		return nil, net.ErrClosed
	}
	by, _ := ctx.Deadline()
	select {
	case r := <-done:
		if r.err == nil || ctx.Err() == nil && time.Now().Before(by) { // the socket may notice the deadline before ctx does
			return r.conn, r.err
		}
	case <-ctx.Done():
	}
	within := by.Sub(began).Round(time.Millisecond).String()
	if by.Sub(began) >= d.timeout {
		within = "the DialTimeout of " + d.timeout.String()
	}
	return nil, interrupted(ctx, network, p.Current(), within)
}

// dialAddress opens a connection to addr, with TLS if the options have it.
func (d *Dialer) dialAddress(ctx context.Context, network, addr string, p *Progress) (*Socket, error) {
	var c net.Conn
	err := usercode.Func{Name: "redlock: a Dialer"}.Call(func() (err error) {
		c, err = d.dial(p.traceDial(ctx, d.usesTLS), network, addr)
		return err
	})
	if err != nil {
		return nil, err
	}
	if d.secure != nil {
		c = withTLS(c, addr, d.secure)
	}
	// The application's Dialer may not have done the handshake either. The first write would do it, but without a read deadline.
	if secure, is := c.(*tls.Conn); is {
		p.Reach(stepTLS)
		if err := secure.HandshakeContext(ctx); err != nil {
			_ = c.Close()
			return nil, err
		}
	}
	return NewSocket(c), nil
}

// interrupted returns the error of a dial that was canceled during the given step, or has timed out. within names the limit.
func interrupted(ctx context.Context, network string, step Step, within string) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return &net.OpError{Op: "dial", Net: network, Err: net.ErrClosed}
	}
	err := fmt.Errorf("%s did not finish within %s: %w", step, within, &net.OpError{Op: "dial", Net: network, Err: os.ErrDeadlineExceeded})
	if step == stepTLS {
		// A Redis server without TLS mistakes the handshake for the start of a command, and waits for the rest.
		return &AdvisedError{err, "the server has accepted the connection: if it does not use TLS, write redis://; if it is slow, raise DialTimeout (dial_timeout in a URL)"}
	}
	return err
}
