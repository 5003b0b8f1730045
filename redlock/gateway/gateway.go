package gateway

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/semaphore"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/survey"
	"github.com/quorumlock/quorumlock/internal/usercode"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/locks"
	"github.com/quorumlock/quorumlock/redlock/internal/callbacks"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/stampede"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// A Gateway serves the commands of this package to Redis clients. Create it with [New], accept connections with
// [Gateway.Serve], and stop it with [Gateway.Shutdown] or [Gateway.Close]. All methods may be called from several
// goroutines.
type Gateway struct {
	cfg    config
	locker *redlock.Locker
	// maxTTL is the longest TTL that a client may ask for.
	maxTTL time.Duration
	data   redis.UniversalClient
	locks  *locks.Manager
	caches *caches
	queue  *taskqueue.Queue
	// users holds the users who may log in, or nil if no login is required.
	users atomic.Pointer[Users]

	started  time.Time
	runID    string
	counters counters
	refusals refusalLog
	// databases holds the commands of databases 0 and 1, by name. The maps are not modified after New.
	databases [2]map[string]*countedCommand
	// calls holds the counters of each command, by name. The map is not modified after New.
	calls   map[string]*callCounters
	scripts loadedScripts
	// waitSlots is a semaphore that holds one element for each blocked command.
	waitSlots chan struct{}
	replies   replyMemory
	// input limits the total bytes of large commands that are being received or executed.
	input *semaphore.Weighted

	// logLines queues the lines of logAsync, and logCalls tracks the goroutine that writes them.
	logLines callbacks.Queue
	logCalls callbacks.Group

	// commandCtx is the context of all commands. Close cancels it.
	commandCtx     context.Context
	cancelCommands context.CancelCauseFunc
	// waitCtx is the parent context of blocking commands. Shutdown and Close cancel it.
	waitCtx     context.Context
	cancelWaits context.CancelCauseFunc

	mu        sync.Mutex
	listeners map[net.Listener]struct{}
	conns     map[*conn]struct{}
	// unauthenticated lists the connections in conns that have not completed the TLS handshake or the login, oldest first.
	unauthenticated list.List
	lastID          int64
	closing         bool
	// serving counts the goroutines that serve connections.
	serving sync.WaitGroup
	// closed is closed when the shutdown is complete.
	closed chan struct{}
	// closeErr is the result of the shutdown. Read it only after the channel closed has been closed.
	closeErr error
}

// New returns a Gateway that serves locks from locker, and the cache and tasks from data. data is the client of the data
// node, which may be a single server, a server behind Sentinel, or a Cluster. The caller closes locker and data after the
// Gateway. The Locker's MaxTTL, minus its grace, limits the TTL of locks and of the right to load a cache value. The Locker's
// defaults WithMinHold, WithRenewedHold, WithMaxHold, WithMinValidity and WithoutRenewal do not apply to the clients' locks.
// With the default WithoutToken, a lock gets a fencing token only when its client asks for one, so only those commands need the
// Redis permissions for tokens. New does no I/O. Any error is a [*ConfigError].
func New(locker *redlock.Locker, data redis.UniversalClient, opts ...Option) (*Gateway, error) {
	cfg := newConfig(opts)
	var missing error
	if locker == nil {
		missing = errors.New("the Locker is nil")
	}
	if err := errors.Join(cfg.validate(), configError(missing)); err != nil {
		return nil, err
	}
	cfg.log = usercode.Logger(cfg.log)
	cache, err := stampede.New[[]byte](data, locker, stampede.WithCodec(stampede.Raw[[]byte]()), stampede.WithJitter(0),
		stampede.WithPrefix(cachePrefix), stampede.WithLogger(cfg.log))
	if err != nil {
		return nil, configError(err)
	}
	queue, err := taskqueue.NewQueue(data)
	if err != nil {
		return nil, configError(err, cache.Close())
	}
	g := &Gateway{
		cfg:       cfg,
		locker:    locker,
		maxTTL:    layer.LongestTTL(locker),
		data:      data,
		locks:     locks.New(locker),
		caches:    newCaches(cache),
		queue:     queue,
		started:   time.Now(),
		runID:     newRunID(),
		waitSlots: make(chan struct{}, cfg.blocked),
		replies:   replyMemory{limit: int64(cfg.replies)},
		input:     semaphore.NewWeighted(int64(largeArguments * cfg.argument)),
		listeners: make(map[net.Listener]struct{}),
		conns:     make(map[*conn]struct{}),
		closed:    make(chan struct{}),
	}
	g.databases, g.calls = countedCommands()
	g.commandCtx, g.cancelCommands = context.WithCancelCause(context.Background())
	g.waitCtx, g.cancelWaits = context.WithCancelCause(g.commandCtx)
	g.users.Store(cfg.users)
	return g, nil
}

// Serve accepts connections until the Gateway is shut down or the listener fails permanently, and then closes the listener.
// It returns [ErrClosed] or the listener's error.
func (g *Gateway) Serve(l net.Listener) error {
	if !g.addListener(l) {
		_ = l.Close()
		return ErrClosed
	}
	defer g.removeListener(l)
	for failures := 0; ; {
		nc, err := l.Accept()
		if err == nil {
			failures = 0
			g.admit(nc)
			continue
		}
		if g.waitCtx.Err() != nil {
			return ErrClosed
		}
		if failures++; failures > maxAcceptFailures && !isResourceShortage(err) || errors.Is(err, net.ErrClosed) {
			return fmt.Errorf("gateway: accepting connections: %w", err)
		}
		g.cfg.log.Warn("accepting a connection failed; retrying", "err", err)
		if isResourceShortage(err) {
			g.makeRoom()
		}
		_ = clock.Sleep(g.waitCtx, time.Duration(min(failures, maxAcceptFailures))*acceptBackoffStep) // after a shutdown, the next Accept fails
	}
}

const (
	// maxAcceptFailures is how many times in a row Accept may fail before Serve returns. A shortage of file descriptors or
	// memory is temporary, and never makes Serve return.
	maxAcceptFailures = 100
	// acceptBackoffStep is the backoff after the first failure of Accept. The backoff grows linearly with further failures.
	acceptBackoffStep = 5 * time.Millisecond
)

func (g *Gateway) addListener(l net.Listener) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closing {
		return false
	}
	g.listeners[l] = struct{}{}
	return true
}

func (g *Gateway) removeListener(l net.Listener) {
	g.mu.Lock()
	delete(g.listeners, l)
	g.mu.Unlock()
	_ = l.Close() // error ignored: the listener has failed or is already closed
}

// logAsync queues a log line without waiting for the logger. Use it wherever a blocked logger would keep a client from
// extending a lock, or from learning that it has lost a lock.
func (g *Gateway) logAsync(level slog.Level, msg string, args ...any) {
	if g.logLines.Len() < maxQueuedLogLines {
		g.logLines.Add(&g.logCalls, func() { g.cfg.log.Log(context.Background(), level, msg, args...) })
	}
}

// maxQueuedLogLines bounds the queue of logAsync, so that clients cannot exhaust memory while the logger blocks. Further
// lines are dropped.
const maxQueuedLogLines = 10_000

// Shutdown stops the Gateway gracefully: it stops accepting connections, fails blocked commands with an error, executes the
// commands that have already arrived, and then closes each connection. Leases are not released, so that their owners can
// continue at another gateway, but leases acquired with RENEW are no longer renewed. If ctx is done first, Shutdown closes
// the remaining connections immediately and returns the error of ctx.
func (g *Gateway) Shutdown(ctx context.Context) error {
	if err := configError(layer.CheckContext(ctx)); err != nil {
		return err
	}
	g.stop()
	select {
	case <-g.closed:
		return g.closeErr
	case <-ctx.Done():
		return errors.Join(fmt.Errorf("gateway: shutting down: %w", context.Cause(ctx)), g.Close())
	}
}

// Close stops the Gateway like Shutdown, but closes all connections immediately, even while a Shutdown is in progress.
func (g *Gateway) Close() error {
	g.stop()
	g.cancelCommands(ErrClosed)
	g.mu.Lock()
	for c := range g.conns {
		_ = c.raw.Close()
	}
	g.mu.Unlock()
	<-g.closed
	return g.closeErr
}

// stop starts the shutdown and does not wait for it. It closes the listeners, cancels blocked commands, and makes each
// connection close once it is idle. finish does the rest in the background.
func (g *Gateway) stop() {
	g.mu.Lock()
	first := !g.closing
	g.closing = true
	listeners, conns := g.listeners, slices.Collect(maps.Keys(g.conns))
	g.listeners = make(map[net.Listener]struct{})
	g.mu.Unlock()
	if !first {
		return
	}
	g.cancelWaits(errShuttingDown)
	for l := range listeners {
		_ = l.Close()
	}
	for _, c := range conns {
		c.closeWhenIdle()
	}
	go g.finish()
}

// finish waits for all connections to close, and then closes the lock manager and the cache.
func (g *Gateway) finish() {
	defer close(g.closed)
	defer g.logCalls.Wait()
	g.serving.Wait()
	g.cancelCommands(ErrClosed)
	g.locks.Close()
	g.closeErr = g.caches.close()
}

// Ready returns nil if the Gateway can serve clients: a majority of the lock nodes is reachable and not in quarantine, the
// data server is reachable, and the Gateway is not shutting down. Unless the Locker has the default WithoutToken, every lock needs a
// fencing token, so Ready also fails if the Redis user lacks the commands for tokens, or access to redlock:meta.
func (g *Gateway) Ready(ctx context.Context) error {
	if g.waitCtx.Err() != nil {
		return errShuttingDown
	}
	if err := configError(layer.CheckContext(ctx)); err != nil {
		return err
	}
	if err := g.locker.Ready(survey.WithTokenCheck(ctx, true)); err != nil {
		if quarantine, is := errors.AsType[*redlock.QuarantineError](err); is {
			return shortError{quarantineReply(quarantine), err}
		}
		return err
	}
	// The cache and tasks do not need PING, so the gateway's Redis user may lack that permission. A NOPERM reply still
	// proves that the data server is reachable.
	if err := g.data.Ping(ctx).Err(); err != nil && !redis.HasErrorPrefix(err, "NOPERM") {
		return fmt.Errorf("the data server is unavailable: %w", err)
	}
	return nil
}
