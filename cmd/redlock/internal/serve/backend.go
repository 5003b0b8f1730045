package serve

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// The modes say where locks and data are stored: on the configured servers, on redis-server processes that serve has
// started, or in memory.
const (
	ModeNodes   = "nodes"
	ModeServers = "embedded"
	ModeMemory  = "memory"
)

// modes holds the descriptions of the modes in which serve runs its own nodes.
var modes = map[string]string{
	ModeServers: "temporary lock nodes and a data server run on this machine",
	ModeMemory:  "the lock nodes and the data server are in the memory of this process",
}

// EmbeddedNodes is the number of lock nodes that serve starts without --nodes.
const EmbeddedNodes = 5

// A backend is the Locker and the data server behind a gateway, and the servers that were started for them.
type backend struct {
	mode string
	// nodes holds the addresses of the lock nodes.
	nodes  []string
	locker *redlock.Locker
	// closers stop the servers that serve has started. close calls them in order.
	closers []func() error
	connect.DataNode
}

// close closes the clients, and then stops the servers that serve has started.
func (b *backend) close() error {
	var errs []error
	if b.locker != nil {
		errs = append(errs, b.locker.Close())
	}
	if b.Client != nil {
		errs = append(errs, b.Client.Close())
	}
	for _, end := range b.closers {
		errs = append(errs, end())
	}
	return errors.Join(errs...)
}

// backend connects to the configured nodes, or, without --nodes, starts the gateway's own.
func (c Command) backend(ctx context.Context, log *slog.Logger) (*backend, error) {
	b := &backend{mode: ModeNodes}
	var err error
	if len(c.Nodes) > 0 {
		err = b.openNodes(ctx, c, log)
	} else {
		err = b.embed(ctx, c, log)
	}
	if err != nil {
		return nil, errors.Join(err, b.close())
	}
	return b, nil
}

// openNodes connects to the configured nodes.
func (b *backend) openNodes(ctx context.Context, c Command, log *slog.Logger) error {
	nodes := connect.NodesFlag{Nodes: c.Nodes}
	if slices.ContainsFunc(c.Nodes, connect.UsesTLS) { // if no lock node uses TLS, the certificates are only for the data server
		nodes.NodesTLS = c.NodesTLS
	}
	endpoints, err := nodes.Endpoints()
	if err != nil {
		return err
	}
	for _, e := range endpoints {
		name := e.Options.Addr
		if e.Group != nil {
			name = e.Name()
		}
		b.nodes = append(b.nodes, name)
	}
	if b.DataNode, err = connect.OpenData(c.Data, c.MaxBlocked, c.NodesTLS); err != nil {
		return cli.ExitWith(cli.ExitUsage, fmt.Errorf("--data: %w", err))
	}
	if b.locker, err = connect.NewLocker(ctx, endpoints, c.lockerOptions(log)...); err != nil {
		return err
	}
	c.warnAboutNodes(endpoints, b.DataNode, log)
	var checks sync.WaitGroup
	if len(endpoints) == 1 {
		checks.Go(func() { warnAboutDatabases(ctx, endpoints[0], log) })
	}
	b.check(ctx, log)
	checks.Wait()
	return nil
}

// warnAboutDatabases logs a warning if the only lock node has keys in other databases. A gateway on a single server is the
// first step of a migration, during which old clients still lock on that server. The database of --data is no exception,
// because old clients often keep locks and data together.
func warnAboutDatabases(ctx context.Context, node *redisnode.Endpoint, log *slog.Logger) {
	if warning := connect.DatabaseWarning(ctx, node); warning != "" {
		log.Warn(warning)
	}
}

// warnAboutNodes logs the drawbacks of the configured nodes.
func (c Command) warnAboutNodes(nodes []*redisnode.Endpoint, data connect.DataNode, log *slog.Logger) {
	for i, e := range nodes {
		hasPrefix := e.Group != nil && e.Group.Tag != ""
		if !hasPrefix && (e.Options.Addr == data.Address && e.Options.DB == data.Database || c.Nodes[i] == c.Data) {
			log.Warn("the data server is also a lock node: do not give a cache key or a stream the name of a lock, " +
				"or select another database in --data")
			break
		}
	}
	if len(nodes) == 1 && nodes[0].Group != nil && c.MaxTTL > redlock.DefaultMaxTTL {
		log.Warn(fmt.Sprintf("the lock node is a replicated group, which grants no new locks for %v after each failover or "+
			"reconnection of its only replica: set --max-ttl to the longest TTL that clients need, and to the same value in all programs",
			clock.Drift{Rate: clock.DefaultRate}.Quarantine(c.MaxTTL).Round(time.Second)))
	}
}

// checkTimeout limits each of the two startup checks: of the lock nodes, and of the data server.
const checkTimeout = 2 * time.Second

// check logs a warning if the lock nodes or the data server cannot be used yet. The gateway starts anyway, because the servers
// may still be starting, or an operator may be reconfiguring them.
func (b *backend) check(ctx context.Context, log *slog.Logger) {
	within := func(f func(context.Context) error) error {
		ctx, cancel := context.WithTimeout(ctx, checkTimeout)
		defer cancel()
		return f(ctx)
	}
	if err := within(b.locker.Ready); err != nil {
		log.Warn("locks are not available yet: " + cli.Explain(err))
	}
	err := within(func(ctx context.Context) error { return b.Client.Ping(ctx).Err() })
	if err != nil && !redis.HasErrorPrefix(err, "NOPERM") { // a NOPERM reply still proves that the server is reachable
		log.Warn("the cache and tasks are not available yet, because the data server failed: " + cli.Explain(err))
	}
}

// embed starts the gateway's own nodes: redis-server processes, or nodes in memory with --memory or without redis-server.
func (b *backend) embed(ctx context.Context, c Command, log *slog.Logger) error {
	if !c.Memory {
		err := b.embedServers(ctx, c, log)
		if !errors.Is(err, redisserver.ErrNoBinary) {
			return err
		}
		log.Warn("redis-server is not on the PATH: all data is in memory")
	}
	return b.embedMemory(ctx, c, log)
}

func (b *backend) embedServers(ctx context.Context, c Command, log *slog.Logger) error {
	data, err := redisserver.Start(ctx)
	if err != nil {
		return err
	}
	b.closers = append(b.closers, data.Close)
	servers, err := redisserver.StartFleet(ctx, EmbeddedNodes, redisserver.WithPersistence(), redisserver.Opened())
	if err != nil {
		return err
	}
	for _, s := range servers {
		b.nodes, b.closers = append(b.nodes, s.Addr()), append(b.closers, s.Close)
	}
	nodes, err := connect.NodesFlag{Nodes: b.nodes}.Open(false)
	if err != nil {
		return err
	}
	b.mode, b.DataNode = ModeServers, connect.NewStandalone(&redis.Options{Addr: data.Addr()}, c.MaxBlocked)
	b.locker, err = redlock.NewWithNodes(nodes, c.embeddedOptions(log)...)
	connect.MuteWarnings(nodes) // temporary nodes have no other clients that a long MaxTTL could affect
	return b.bootstrap(ctx, err)
}

func (b *backend) embedMemory(ctx context.Context, c Command, log *slog.Logger) error {
	data := miniredis.NewMiniRedis()
	data.ClockTTL(true)
	if err := data.Start(); err != nil {
		return err
	}
	b.closers = append(b.closers, func() error { data.Close(); return nil })
	nodes := make([]quorum.Node, EmbeddedNodes)
	for i := range nodes {
		nodes[i] = memnode.New(fmt.Sprintf("memory-%d", i+1), clock.System()) // the Locker closes the node
		b.nodes = append(b.nodes, nodes[i].Name())
	}
	b.mode, b.DataNode = ModeMemory, connect.NewStandalone(&redis.Options{Addr: data.Addr()}, c.MaxBlocked)
	var err error
	b.locker, err = redlock.NewWithNodes(nodes, c.embeddedOptions(log)...)
	return b.bootstrap(ctx, err)
}

func (c Command) embeddedOptions(log *slog.Logger) []redlock.Option {
	return append(c.lockerOptions(log), redlock.WithGuard(redlock.GuardTrustPersistence))
}

// bootstrap lets the new nodes vote at once: no client has used them, so they cannot have lost a lock. failed is the error
// from creating the Locker; if it is not nil, bootstrap only returns it.
func (b *backend) bootstrap(ctx context.Context, failed error) error {
	if failed != nil {
		return failed
	}
	return b.locker.Bootstrap(ctx)
}
