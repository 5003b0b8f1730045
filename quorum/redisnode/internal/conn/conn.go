// Package conn opens the connections of a node. go-redis authenticates each one, selects protocol and database, and runs
// OnConnect. After that go-redis no longer touches the connection, and its owner uses the socket directly.
package conn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// A Conn is a connection to a server. [Connector.Open] opens it, and its exported fields do not change afterwards.
type Conn struct {
	Socket dial.Socket
	// Sample is the reading of the server's clock that was taken while connecting.
	Sample wire.Sample
	Opened time.Time
	// Gone is closed when the connection is closed.
	Gone chan struct{}

	// dialed dials at its first use, and holds Socket.
	dialed *dial.Conn
	// client is the go-redis client that has opened the connection. It has no other.
	client *redis.Client
	// lifetime is the maximum age of the connection, and maxIdle how long it may stay unused. Both are 0 for no limit.
	lifetime, maxIdle time.Duration
	once              sync.Once
}

// TooOld reports whether the connection has reached ConnMaxLifetime.
func (c *Conn) TooOld(now time.Time) bool { return c.lifetime > 0 && now.Sub(c.Opened) > c.lifetime }

// FarTooOld reports whether the connection is well past ConnMaxLifetime.
func (c *Conn) FarTooOld(now time.Time) bool { return c.TooOld(now.Add(-c.lifetime / 20)) }

// IdleTooLong reports whether the connection must not be used after that much idle time.
func (c *Conn) IdleTooLong(idle time.Duration) bool { return c.maxIdle > 0 && idle > c.maxIdle }

// Close closes the connection. It does nothing if Open was never called, or the connection is closed already.
func (c *Conn) Close() {
	if c.client == nil {
		return
	}
	c.once.Do(func() {
		close(c.Gone)
		_ = c.dialed.Close()
		_ = c.client.Close() // closes only dialed, since the client has no other connection
	})
}

// An IdentityCheck returns an error unless cn, an authenticated connection to target, leads to the node's own installation. It
// writes nothing.
type IdentityCheck func(ctx context.Context, cn *redis.Conn, target *lookup.Candidate) error

// A Connector opens connections for one node. It is safe for concurrent use, and its fields do not change.
type Connector struct {
	// Options is the result of Tune. Each connection has its own go-redis client with these options.
	Options  redis.Options
	Dialer   *dial.Dialer
	identify IdentityCheck
	clock    clock.Clock
}

// NewConnector returns a Connector that dials with d. It does no I/O, and neither changes nor keeps opts.
func NewConnector(opts *redis.Options, d *dial.Dialer, identify IdentityCheck, clk clock.Clock) *Connector {
	c := &Connector{Options: *Tune(opts), Dialer: d, identify: identify, clock: clk}
	c.Options.WriteTimeout += d.LookupTimeout() // the first write also triggers the lookup
	return c
}

// Timeout bounds the opening of a connection: the dial has the DialTimeout, and the commands after it have the read timeout. The
// time for a lookup of the primary comes on top.
func (c *Connector) Timeout() time.Duration {
	return c.Dialer.LookupTimeout() + c.Options.DialTimeout + c.Options.ReadTimeout
}

// HasCredentialsProvider reports whether a new connection may log in with other credentials than an earlier one.
func (c *Connector) HasCredentialsProvider() bool {
	o := &c.Options
	return o.CredentialsProvider != nil || o.CredentialsProviderContext != nil || o.StreamingCredentialsProvider != nil
}

// Hooks are the owner's part in a connection.
type Hooks struct {
	// Handshake runs after Admit, and before the connection is used. If it fails, the connection is closed.
	Handshake func(ctx context.Context, cn *redis.Conn) error
	// CredentialsChanged is called, from any goroutine, when a streaming provider has new credentials.
	CredentialsChanged func()
}

// Open connects the zero Conn to one server, and takes a first sample of the server's time. It records each step in p.
func (c *Connector) Open(ctx context.Context, to *Conn, p *dial.Progress, hooks Hooks) error {
	opts := c.prepare(to, p, hooks)
	disarm := context.AfterFunc(ctx, func() { _ = to.dialed.Close() }) // go-redis honors the deadline of ctx, but not its cancellation
	admitted := false
	opts.OnConnect = func(ctx context.Context, cn *redis.Conn) error {
		err := c.Admit(ctx, cn, p)
		if err == nil {
			err = hooks.Handshake(ctx, cn)
		}
		if err != nil {
			return explain.IfSentinel(ctx, cn, err)
		}
		to.Sample.Sent, admitted = c.clock.Now(), true // TIME is the next command
		return nil
	}
	to.client = redis.NewClient(opts)
	cn := to.client.Conn()
	now, err := cn.Time(ctx).Result()
	if err != nil && admitted {
		err = explain.IfSentinel(ctx, cn, err)
	}
	if !disarm() {
		err = cmp.Or(err, ctx.Err())
	}
	if err != nil {
		to.Close()
		return c.nameStep(ctx, err, p)
	}
	to.Sample.Received, to.Sample.Node = c.clock.Now(), time.Duration(now.UnixNano())
	_ = to.dialed.SetDeadline(time.Time{}) // remove the deadline of go-redis; the owner notices a silent connection
	to.Socket, to.Opened = *to.dialed.Socket(), time.Now()
	return nil
}

// prepare initializes to without I/O, and returns the options for the client that opens it.
func (c *Connector) prepare(to *Conn, p *dial.Progress, hooks Hooks) *redis.Options {
	opts := c.Options
	to.dialed, to.Gone = c.Dialer.Conn(opts.Network, opts.Addr, p), make(chan struct{})
	to.lifetime, to.maxIdle = max(opts.ConnMaxLifetime, 0), max(opts.ConnMaxIdleTime, 0)
	if to.lifetime > 0 && (to.maxIdle == 0 || to.lifetime < to.maxIdle) {
		to.maxIdle = to.lifetime
	}
	opts.Dialer = func(context.Context, string, string) (net.Conn, error) { return to.dialed, nil }
	if provider := opts.StreamingCredentialsProvider; provider != nil {
		opts.StreamingCredentialsProvider = &credentialsWatcher{provider: provider, changed: hooks.CredentialsChanged}
	}
	return &opts
}

// Admit runs the application's OnConnect on cn, an authenticated connection, and then checks the identity of the server. Every
// connection passes it before the library writes anything.
func (c *Connector) Admit(ctx context.Context, cn *redis.Conn, p *dial.Progress) error {
	if onConnect := c.Options.OnConnect; onConnect != nil {
		p.Reach(dial.StepOnConnect)
		if err := onConnect(ctx, cn); err != nil {
			// go-redis unwraps the returned error once, so wrap err to keep it intact.
			return fmt.Errorf("OnConnect: %w", err)
		}
	}
	p.Reach(dial.StepFirstReply)
	if err := c.identify(ctx, cn, p.Target()); err != nil {
		return &dial.LayerError{Err: err}
	}
	return nil
}

// nameStep adds the name of the unfinished step to the error of an attempt that has timed out. Errors of the dialer name their
// step already.
func (c *Connector) nameStep(ctx context.Context, err error, p *dial.Progress) error {
	switch step := p.Current(); {
	case step.IsDialing():
		return err
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		limits := "DialTimeout plus ReadTimeout"
		if c.Dialer.LookupTimeout() > 0 {
			limits += " plus the time for finding the primary"
		}
		return fmt.Errorf("%s did not finish within %v (%s): %w", step, c.Timeout(), limits, ctx.Err())
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("%s got no reply in time: %w", step, err)
	}
	return err
}

// ReadRunID returns the run_id of the server process behind cn.
func ReadRunID(ctx context.Context, cn *redis.Conn) (string, error) {
	info := cn.InfoMap(ctx, "server")
	return info.Item("Server", "run_id"), info.Err()
}
