package redisnode

import (
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/conn"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/upstream"
)

// newClusterNode returns a node with the options of the application's Cluster client.
func newClusterNode(client *redis.ClusterClient, g *Group, clk clock.Clock) (*Node, error) {
	o := client.Options()
	switch {
	case o.ClusterSlots != nil:
		return nil, errors.New("redisnode: a Cluster client with its own ClusterSlots, such as one from redis.NewFailoverClusterClient, " +
			"is not supported: for Sentinel, pass a client from redis.NewFailoverClient, without RouteByLatency and RouteRandomly")
	case len(o.Addrs) == 0:
		return nil, errors.New("redisnode: the Cluster client has no address: set Addrs in its options")
	}
	opts := conn.WithOptions(&redis.Options{Addr: o.Addrs[0]}, o)
	upstream.ConnectLikeClusterClient(opts, o.NewClient)
	return (&Endpoint{Options: opts, Group: g, locator: clusterLocator{o}}).NewNode(clk)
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
		return nil, nil, fmt.Errorf("on a Cluster, this library uses only database 0, not %.20q", db)
	}
	return conn.WithOptions(&redis.Options{Addr: o.Addrs[0]}, o), clusterLocator{o}, nil
}

func (l clusterLocator) address(*redis.Options) string {
	return "cluster at " + strings.Join(l.parsed.Addrs, ", ")
}

func (clusterLocator) topology() explain.Topology { return explain.Cluster }

// name puts the tag first, so that clients with different seed addresses sort their nodes in the same order.
func (clusterLocator) name(e *Endpoint) string {
	return "{" + e.declared().Tag + "}@" + nodeName(e.Options)
}

func (l clusterLocator) newSource(e *Endpoint) *upstream.Source {
	return upstream.OnCluster(l.parsed.Addrs, e.Group.Tag, e.Options)
}

func (l clusterLocator) newClient(opts *redis.Options) redis.UniversalClient {
	return upstream.NewClusterClient(l.parsed, opts)
}
