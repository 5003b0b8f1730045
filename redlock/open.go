package redlock

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// Open returns a Locker over the nodes at urls. A node is a single Redis server, or a primary with replicas and failover:
//
//	redis://host:6379                                                   also rediss://, unix:// and host:port
//	redis://primary:6379?replicas=1                                     a primary endpoint
//	redis+sentinel://s1:26379?addr=s2:26379&master_name=m&replicas=2    Sentinel
//	redis+cluster://seed:6379?addr=seed2:6379&replicas=1&tag=locks      one hash tag of a Cluster
//
// See [redisnode.ParseEndpoint] for credentials and TLS, and "Replicas and failover" in the package documentation.
//
// Open connects to the servers, and returns once a majority has replied, or after one second. It succeeds even if all
// servers are down, so that an application can start during an outage; see [Locker.Connect]. It returns a [*ConfigError]
// for invalid URLs or options, and the error of ctx. No error contains a password.
func Open(ctx context.Context, urls []string, opts ...Option) (*Locker, error) {
	if err := validateContext(ctx); err != nil {
		return nil, err
	}
	endpoints := make([]*redisnode.Endpoint, len(urls))
	errs := make([]error, len(urls))
	for i, url := range urls {
		if endpoints[i], errs[i] = redisnode.ParseEndpoint(strings.Clone(url)); errs[i] != nil {
			errs[i] = fmt.Errorf("node %d of %d: %w", i+1, len(urls), errs[i])
		}
	}
	if err := configError(errs...); err != nil {
		return nil, err
	}
	l, err := newFrom(endpoints, (*redisnode.Endpoint).NewNode, opts)
	if err != nil {
		return nil, err
	}
	if err := l.Connect(ctx); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// connectTimeout bounds the wait for the first connections. Opening a connection takes several round trips, so on a distant
// node it may take longer than the timeout of a lock request allows.
const connectTimeout = time.Second

// Connect opens the connections to the nodes. Call it when the program starts, after [New] or [NewWithClients]; [Open] calls it
// itself. The quarantine of a new or restarted server begins only with the first connection (see [GuardPolicy]), so without
// Connect, the first lock starts a wait of about MaxTTL that could have been over by then.
//
// Connect returns once a majority has replied, or after one second. It does not wait for a quarantine, and succeeds even if all
// nodes are down. Slower connections continue to open in the background, for as long as their DialTimeout allows.
//
// Errors: [ErrClosed]; the error of ctx.
func (l *Locker) Connect(ctx context.Context) error {
	if err := validateContext(ctx); err != nil {
		return err
	}
	timeout := connectTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline))
	}
	if err := l.engine.Reach(ctx, timeout); err != nil {
		return callError("connecting to the nodes", err)
	}
	return nil
}

// New returns a Locker over Redis servers, without connecting to them yet. Call [Locker.Connect] next: the quarantine of a new or
// restarted server begins only then, or else with the first lock, which has to wait for all of it. Until its first call, the
// Locker only tries to log in every five seconds, for [Locker.Stats].
//
// The Locker opens its own connections. It takes address, Dialer, DialTimeout, TLS, credentials, database, client name and
// OnConnect from nodes, but replaces the request timeouts and retries with values that are safe for a lock. You can pass the
// Options() of existing clients; the go-redis hooks of these clients are not carried over. The error is a [*ConfigError].
//
// Each node is a single server. For a server with replicas, use [NewWithClients] or [Open].
func New(nodes []*redis.Options, opts ...Option) (*Locker, error) {
	return newFrom(nodes, redisnode.New, opts)
}

// A Client is a go-redis client and what the lock needs to know about the servers behind it. It stands for one node.
type Client struct {
	// Redis is a client from [redis.NewClient], [redis.NewFailoverClient] or [redis.NewClusterClient]. The Locker opens its own
	// connections with the client's options, as [New] describes. It has to let a Sentinel client find the primary, so close
	// that client after the Locker, and give it a short ReadTimeout. A Sentinel URL is safer; see [redisnode.NewGroup].
	Redis redis.UniversalClient
	// Replicas is the largest number of replicas that the primary ever has, or [NoReplicas]. It must be set for Sentinel and
	// Cluster clients. For other clients, 0 means a single server.
	Replicas int
	// Tag is the hash tag of the locks on a Cluster, such as "locks", and must be empty elsewhere. The key of lock NAME is
	// {Tag}:NAME.
	Tag string
}

// NoReplicas is the value of Client.Replicas for a Sentinel primary or Cluster shard that has no replicas. Only with this
// value do such clients accept [GuardOff], as tests on miniredis need.
const NoReplicas = -1

// NewWithClients returns a Locker over the servers of existing go-redis clients, without connecting to them yet. Most applications
// have one client. Call [Locker.Connect] next: the quarantine of a new or restarted server begins only then, or else with the
// first lock, which has to wait for all of it.
//
//	locker, err := redlock.NewWithClients([]redlock.Client{{Redis: rdb}})
//	if err == nil {
//		err = locker.Connect(ctx)
//	}
//
// A wrapper, such as [redis.AutoPipeliner], hides the options that the Locker needs, and is refused: pass the client that it wraps.
// A [redis.Ring] and a client from [redis.NewFailoverClusterClient] are refused too.
//
// If the server has replicas, set [Client.Replicas] to their number, or a failover can give a lock to two holders. The first
// connection with Replicas set pauses new locks on that server once, for all its clients, for about MaxTTL. See "Replicas and
// failover" in the package documentation. The error is a [*ConfigError].
func NewWithClients(clients []Client, opts ...Option) (*Locker, error) {
	sentinels := 0
	return newFrom(clients, func(c Client, clk clock.Clock) (*redisnode.Node, error) {
		group := redisnode.Group{Replicas: c.Replicas, Tag: strings.Clone(c.Tag)}
		if c.Replicas == NoReplicas {
			group.Replicas = 0
		}
		plain, _ := c.Redis.(*redis.Client)
		_, findsPrimary := c.Redis.(*redis.ClusterClient)
		if plain != nil && redisnode.IsSentinel(plain.Options()) {
			sentinels++ // name the node by number: go-redis hides the Sentinels' addresses and the primary's name
			findsPrimary, group.Name = true, fmt.Sprintf("sentinel-%d", sentinels)
		}
		switch {
		case findsPrimary && c.Replicas == 0:
			return nil, errors.New("a Sentinel or Cluster client must state Replicas: set it to the largest number of replicas " +
				"that a primary has, or to NoReplicas; for independent servers, pass one client per server")
		case plain != nil && c.Replicas == 0 && c.Tag == "":
			return redisnode.New(plain.Options(), clk)
		}
		return redisnode.NewGroup(c.Redis, group, clk)
	}, opts)
}

// newFrom returns a Locker over the nodes that newNode makes from the descriptions in nodes.
func newFrom[T any](nodes []T, newNode func(T, clock.Clock) (*redisnode.Node, error), opts []Option) (*Locker, error) {
	cfg := newConfig(opts)
	if err := cfg.validate(len(nodes)); err != nil {
		return nil, err
	}
	made := make([]quorum.Node, 0, len(nodes))
	var errs []error
	for i, node := range nodes {
		n, err := newNode(node, cfg.clock)
		if err != nil {
			errs = append(errs, fmt.Errorf("node %d of %d: %w", i+1, len(nodes), err))
			continue
		}
		made = append(made, n)
	}
	if len(errs) > 0 {
		closeAll(made)
		return nil, configError(errs...)
	}
	return newLocker(made, cfg)
}

// NewWithNodes returns a Locker over the given nodes, such as the in-memory nodes that package quorum/memnode provides for
// tests. It takes ownership of the nodes, and closes them even if it fails. The error is a [*ConfigError].
func NewWithNodes(nodes []quorum.Node, opts ...Option) (*Locker, error) {
	cfg := newConfig(opts)
	if err := cfg.validate(len(nodes)); err != nil {
		closeAll(nodes)
		return nil, err
	}
	return newLocker(nodes, cfg)
}

func closeAll(nodes []quorum.Node) {
	for _, node := range nodes {
		if node != nil {
			_ = node.Close() // the node was never used, so its error is of no interest
		}
	}
}
