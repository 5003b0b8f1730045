package redisnode

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
)

// cluster is the topology of the group that serves one hash tag of a Redis Cluster. The Dialer in the node's options looks up
// the primary of the tag's slot.
type cluster struct{ *group }

// newClusterNode returns a node that finds its primary through the application's Cluster client.
func newClusterNode(client *redis.ClusterClient, g *Group, clk clock.Clock) (*Node, error) {
	o := client.Options()
	if o.ClusterSlots != nil {
		return nil, errors.New("redisnode: a Cluster client with its own ClusterSlots is not supported: " +
			"for Sentinel, pass a client from redis.NewFailoverClient, without RouteByLatency and RouteRandomly")
	}
	opts := withOptions(&redis.Options{Addr: "cluster"}, o)
	if len(o.Addrs) > 0 {
		opts.Addr = o.Addrs[0]
	}
	opts.Dialer = dial.SlotPrimary(client, g.Tag)
	return newNode(cluster{newGroup(g)}, opts, clk)
}

// name puts the tag first, so that clients with different seed addresses sort their nodes in the same order.
func (c cluster) name(opts *redis.Options) string {
	return c.nameOr("{" + c.declared.Tag + "}@" + nodeName(opts))
}

func (c cluster) validate() error { return c.declared.validate(true) }

func (cluster) noteWrongServer(n *Node, l *link, code string) {
	if code == "MOVED" && !l.slotMoved {
		// The slot has a new owner, so the backoff that has grown during the migration would only prolong the outage.
		l.slotMoved, n.replaceAt = true, time.Time{}
	}
}

func (c cluster) diagnose(err error, d diagnosis) diagnosis {
	switch d = c.group.diagnose(err, d); d.code {
	case "MOVED", "ASK", "TRYAGAIN", "CLUSTERDOWN":
		return diagnosis{code: d.code, advice: "the tag's slot is moving to another server, or has no primary at the moment"}
	}
	return d
}

// clusterFromURL is a cluster that finds its primary through the seed addresses of a URL.
type clusterFromURL struct {
	cluster
	seeds clusterLocator
	// client only reads the Cluster's map of slots.
	client *redis.ClusterClient
}

func (c *clusterFromURL) newDialer(opts *redis.Options) *dial.Dialer {
	c.client = redis.NewClusterClient(withOptions(c.seeds.parsed, lookupOptions(opts)))
	return c.dialThrough(dial.SlotPrimary(c.client, c.declared.Tag), opts)
}

func (c *clusterFromURL) close() {
	_ = c.client.Close() // the client has written nothing, so an error does not matter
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
	return withOptions(&redis.Options{Addr: o.Addrs[0]}, o), clusterLocator{o}, nil
}

func (l clusterLocator) topology(e *Endpoint) topology {
	return &clusterFromURL{cluster: cluster{newGroup(e.Group)}, seeds: l}
}

func (l clusterLocator) newClient(opts *redis.Options) redis.UniversalClient {
	return redis.NewClusterClient(withOptions(l.parsed, opts))
}

func (l clusterLocator) address(*redis.Options) string {
	return "cluster at " + strings.Join(l.parsed.Addrs, ", ")
}
