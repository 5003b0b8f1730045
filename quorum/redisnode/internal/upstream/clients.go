package upstream

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/conn"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
)

// The clients of a redisnode.Deployment are ordinary go-redis clients that find their servers with package lookup, as a node does.
// go-redis does not report that a client is closed, so a slow request of a lookup can outlive the client, until its timeout.

// slotsReloadInterval is the age at which a command reloads the map of slots in the background. The default of go-redis is a minute.
const slotsReloadInterval = 5 * time.Second

// NewClusterClient returns a Cluster client whose map of slots comes from a lookup, and which uses only servers of its own Cluster.
func NewClusterClient(parsed *redis.ClusterOptions, opts *redis.Options) redis.UniversalClient {
	config, _ := clusterLookup(parsed.Addrs, opts, lookup.MapReply)
	finder, o := lookup.New(config), conn.WithOptions(parsed, opts)
	o.ClusterStateReloadInterval = slotsReloadInterval
	var client *redis.ClusterClient
	o.ClusterSlots = func(ctx context.Context) ([]redis.ClusterSlot, error) {
		agreed, err := finder.Next(ctx)
		if err != nil {
			if ctx.Err() != nil {
				client.ReloadState(ctx) // loads the map in the background, because no command may have time for a slow lookup
			}
			return nil, explain.WithLookupAdvice(err)
		}
		finder.Succeeded(agreed, "") // if the map is outdated, MOVED replies correct it
		return agreed.Slots, nil
	}
	onConnect := opts.OnConnect
	o.OnConnect = func(ctx context.Context, cn *redis.Conn) error {
		if onConnect != nil {
			if err := onConnect(ctx, cn); err != nil {
				return err
			}
		}
		if err := checkMembership(ctx, cn, finder); err != nil {
			client.ReloadState(ctx)
			return &dial.LayerError{Err: err}
		}
		return nil
	}
	client = redis.NewClusterClient(o)
	client.OnNewNode(func(server *redis.Client) {
		server.AddHook(&serverMonitor{addr: server.Options().Addr, finder: finder, reload: client.ReloadState})
	})
	return client
}

// A serverMonitor is a go-redis hook that tells the Finder of a Cluster client whether one server works. A dead or frozen primary
// sends no MOVED reply, so only a failed dial or a timeout shows that a map of slots is outdated.
type serverMonitor struct {
	addr   string
	finder *lookup.Finder
	// reload loads the map of slots in the background.
	reload func(context.Context)
}

func (m *serverMonitor) DialHook(next redis.DialHook) redis.DialHook {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		socket, err := next(ctx, network, addr)
		if err != nil {
			m.reportFailure(ctx)
		}
		return socket, err
	}
}

func (m *serverMonitor) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		return m.observe(ctx, func() error { return next(ctx, cmd) })
	}
}

func (m *serverMonitor) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		return m.observe(ctx, func() error { return next(ctx, cmds) })
	}
}

// observe calls send, which includes the handshake of a new connection, and reports a success or a timeout. A deadline of ctx that
// passes meanwhile counts as a timeout, because callers may always allow less time than the read timeout.
func (m *serverMonitor) observe(ctx context.Context, send func() error) error {
	hadTime := ctx.Err() == nil
	err := send()
	switch {
	case err == nil || errors.Is(err, redis.Nil): // a blocking read that finds nothing ends with redis.Nil
		m.finder.SucceededAddr(m.addr)
	case hadTime && (errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded)):
		m.reportFailure(ctx)
	}
	return err
}

// reportFailure makes the client look for a map in which the server is no primary, unless the caller has canceled ctx.
func (m *serverMonitor) reportFailure(ctx context.Context) {
	if !errors.Is(ctx.Err(), context.Canceled) {
		m.finder.FailedAddr(m.addr)
		m.reload(ctx)
	}
}

// NewSentinelClient returns a client of the primary that the Sentinels name.
func NewSentinelClient(parsed *redis.FailoverOptions, opts *redis.Options) redis.UniversalClient {
	config, _ := sentinelLookup(parsed, opts)
	config.Minority = lookup.NoMinority // nothing confirms this client's writes, so a deposed primary would accept and lose them
	f := &primaryFollower{finder: lookup.New(config), dialer: dial.New(opts), conns: make(map[*followedConn]bool)}
	f.dialer.FindWith(f.finder)
	own := *opts
	own.Dialer = f.dial
	own.DialTimeout = f.dialer.LookupTimeout() + dial.Timeout(opts) // go-redis applies it to all of f.dial
	return redis.NewClient(&own)
}

// followInterval is how often a primaryFollower asks the Sentinels. A deposed primary can get writes for that long.
const followInterval = time.Second

// A primaryFollower dials the primary for a go-redis client, and closes the connections to a primary that has been replaced.
// Its goroutine runs only while a connection is open, so closing the client ends it.
type primaryFollower struct {
	finder *lookup.Finder
	dialer *dial.Dialer

	mu    sync.Mutex
	conns map[*followedConn]bool
	// stop ends the goroutine and waits for it. It is set while conns is not empty.
	stop func()
}

func (f *primaryFollower) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	socket, target, err := f.dialer.Dial(ctx, network, addr)
	switch {
	case err != nil && target != nil:
		return nil, fmt.Errorf("primary %v: %w", target, err)
	case err != nil:
		return nil, explain.WithLookupAdvice(err)
	}
	f.finder.Succeeded(target, "")
	c := &followedConn{Socket: socket, target: target, follower: f}
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.conns) == 0 {
		f.start(context.WithoutCancel(ctx))
	}
	f.conns[c] = true
	return c, nil
}

// start starts the goroutine. The caller holds mu.
func (f *primaryFollower) start(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	var following errgroup.Group
	following.Go(func() error {
		for clock.Sleep(ctx, followInterval) == nil {
			named, join := f.finder.Refresh(ctx)
			if named != nil {
				f.leaveOthers(named)
			}
			following.Go(func() error { // a Sentinel that hangs must not delay the next lookup
				join()
				return nil
			})
		}
		return nil
	})
	f.stop = func() {
		cancel()
		_ = following.Wait() // the goroutines return no errors
	}
}

// leaveOthers closes the sockets to servers that named has replaced. go-redis then discards these connections.
func (f *primaryFollower) leaveOthers(named *lookup.Candidate) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for c := range f.conns {
		if c.target.Addr != named.Addr && (named.HasMajority() || named.IsNewerThan(c.target)) {
			c.abandoned.Store(true)
			_ = c.Socket.Close() // the socket may be closed already
		}
	}
}

// A followedConn is a connection of a primaryFollower.
type followedConn struct {
	*dial.Socket
	target   *lookup.Candidate
	follower *primaryFollower
	// abandoned is true once the follower has closed the socket.
	abandoned atomic.Bool
}

// Close closes the connection. If it was the last one, Close also ends the follower's goroutine.
func (c *followedConn) Close() error {
	f := c.follower
	f.mu.Lock()
	last, stop := f.conns[c] && len(f.conns) == 1, f.stop
	delete(f.conns, c)
	f.mu.Unlock()
	if last {
		stop()
	}
	return c.Socket.Close()
}

// SyscallConn lets go-redis check whether an idle connection is dead.
func (c *followedConn) SyscallConn() (syscall.RawConn, error) {
	if c.abandoned.Load() {
		return nil, net.ErrClosed // a TLS connection has no socket that would show this
	}
	return c.Socket.SyscallConn()
}
