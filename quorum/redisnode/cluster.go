package redisnode

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/conn"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
)

// cluster is the topology of the group that serves one hash tag of a Redis Cluster.
type cluster struct {
	located
	// seeds are the addresses from the URL, or from the options of the application's Cluster client.
	seeds []string
	// wasDown has the address of a server as a key from its reply CLUSTERDOWN until its next handshake; see cluster_down.go.
	wasDown sync.Map
}

func newCluster(declared *Group, seeds []string) *cluster {
	return &cluster{located: located{group: newGroup(declared)}, seeds: seeds}
}

// newClusterNode returns a node with the options of the application's Cluster client.
func newClusterNode(client *redis.ClusterClient, g *Group, clk clock.Clock) (*Node, error) {
	o := client.Options()
	switch {
	case o.ClusterSlots != nil:
		return nil, errors.New("redisnode: a Cluster client with its own ClusterSlots is not supported: " +
			"for Sentinel, pass a client from redis.NewFailoverClient, without RouteByLatency and RouteRandomly")
	case len(o.Addrs) == 0:
		return nil, errors.New("redisnode: the Cluster client has no address: set Addrs in its options")
	}
	opts := conn.WithOptions(&redis.Options{Addr: o.Addrs[0]}, o)
	opts.Dialer = dialLikeClusterClient(*opts, o.NewClient)
	return newNode(newCluster(g, o.Addrs), opts, clk)
}

// dialLikeClusterClient returns a function that dials a server as a Cluster client with these options does. Applications use its
// option NewClient to change the address, the Dialer or the TLS configuration of each server.
func dialLikeClusterClient(base redis.Options, newClient func(*redis.Options) *redis.Client) dial.Func {
	var known sync.Map // from each address to its options, so that newClient is not called for every lookup
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		entry, found := known.Load(addr)
		if !found {
			opts := conn.Tune(&base)
			opts.Addr, opts.NodeAddress, opts.TLSConfig = addr, addr, base.TLSConfig.Clone()
			client := newClient(opts)
			entry, _ = known.LoadOrStore(addr, client.Options())
			_ = client.Close() // the client has opened no connection
		}
		opts := entry.(*redis.Options)
		return opts.Dialer(ctx, network, opts.Addr)
	}
}

// name puts the tag first, so that clients with different seed addresses sort their nodes in the same order.
func (c *cluster) name(opts *redis.Options) string {
	return c.nameOr("{" + c.declared.Tag + "}@" + nodeName(opts))
}

func (c *cluster) validate() error { return c.declared.validate(true) }

func (c *cluster) newDialer(opts *redis.Options) *dial.Dialer {
	slot := lookup.Slot(c.declared.Tag)
	config, informants := clusterLookup(c.seeds, opts, func(slots []redis.ClusterSlot, asked string) (lookup.Reply, error) {
		return lookup.SlotReply(slots, asked, slot)
	})
	return c.findWith(config, informants, opts)
}

// clusterLookup returns the lookup for a client with these options, and the informants that it uses. convert makes a Reply of
// the slots that the server at asked reports.
func clusterLookup(
	seeds []string, opts *redis.Options, convert func(slots []redis.ClusterSlot, asked string) (lookup.Reply, error),
) (lookup.Config, *informants) {
	i, onConnect := newInformants(opts), opts.OnConnect
	request := func(ctx context.Context, client *redis.Client) (lookup.Reply, error) {
		cn := client.Conn()
		defer func() { _ = cn.Close() }() // only returns the connection to the client
		slots, err := readSlots(ctx, cn)
		if onConnect != nil && (redis.HasErrorPrefix(err, "NOAUTH") || redis.HasErrorPrefix(err, "NOPERM")) {
			if err = onConnect(ctx, cn); err == nil { // some applications log in there
				slots, err = readSlots(ctx, cn)
			}
		}
		if err != nil {
			return lookup.Reply{}, err
		}
		return convert(slots, client.Options().Addr)
	}
	ask := func(ctx context.Context, addr string) (lookup.Reply, error) { return i.ask(ctx, addr, request) }
	return lookup.Config{Listed: seeds, Kind: "Cluster server", Ask: ask, AskTimeout: i.timeout, Minority: lookup.AnyMinority}, i
}

func readSlots(ctx context.Context, cn *redis.Conn) ([]redis.ClusterSlot, error) {
	return cn.ClusterSlots(ctx).Result() //nolint:staticcheck // package lookup says why CLUSTER SHARDS will not do
}

func (c *cluster) identify(ctx context.Context, cn *redis.Conn, _ *lookup.Candidate) error {
	return checkMembership(ctx, cn, c.finder)
}

// checkMembership returns an error unless the server on cn belongs to the Cluster that f knows.
func checkMembership(ctx context.Context, cn *redis.Conn, f *lookup.Finder) error {
	slots, err := readSlots(ctx, cn)
	switch {
	case err != nil && !strings.Contains(err.Error(), "cluster support disabled"):
		return err
	case err != nil || !f.Belongs(lookup.NodeIDs(slots)):
		return lookup.ErrForeign
	}
	return nil
}

func (c *cluster) handshake(ctx context.Context, n *Node, l *link, cn *redis.Conn) error {
	if err := c.checkPrimary(ctx, n, l, cn, ""); err != nil { // identify recognizes the Cluster's servers without their run_id
		c.noteClusterDown(n, l.target, explain.ServerReply(err))
		return err
	}
	return c.prolongQuarantine(ctx, n, l, cn)
}

func (c *cluster) noteWrongServer(n *Node, l *link, reply string) {
	c.located.noteWrongServer(n, l, reply)
	c.noteClusterDown(n, l.target, reply)
	if explain.Code(reply) == "MOVED" && !l.slotMoved {
		// The slot has a new owner, so the backoff that has grown during the migration would only prolong the outage.
		l.slotMoved, n.replaceAt = true, time.Time{}
	}
}

// A clusterLocator holds the seed addresses of a Cluster.
type clusterLocator struct{ parsed *redis.ClusterOptions }

// parseCluster parses a redis+cluster:// URL.
func parseCluster(u *url.URL) (*redis.Options, locator, error) {
	o, err := redis.ParseClusterURL(u.String())
	switch db := strings.Trim(u.Path, "/"); {
	case err != nil:
		return nil, nil, err
	case db != "" && db != "0":
		return nil, nil, fmt.Errorf("a Cluster has only database 0, not %.20q", db)
	}
	return conn.WithOptions(&redis.Options{Addr: o.Addrs[0]}, o), clusterLocator{o}, nil
}

func (l clusterLocator) topology(e *Endpoint) topology { return newCluster(e.Group, l.parsed.Addrs) }

func (l clusterLocator) address(*redis.Options) string {
	return "cluster at " + strings.Join(l.parsed.Addrs, ", ")
}

func (c *cluster) kind() (explain.Topology, int) { return explain.Cluster, c.declared.Replicas }
