package upstream

import (
	"context"
	"net"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/conn"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
)

// OnCluster returns the Source of the primary that serves the hash tag on the Cluster of these seed addresses.
func OnCluster(seeds []string, tag string, opts *redis.Options) *Source {
	slot := lookup.Slot(tag)
	config, informants := clusterLookup(seeds, opts, func(slots []redis.ClusterSlot, asked string) (lookup.Reply, error) {
		return lookup.SlotReply(slots, asked, slot)
	})
	s := lookingUp(config, informants, opts)
	s.onCluster = true
	return s
}

// clusterLookup returns the lookup for a client with these options, and the informants that it uses. convert makes a Reply of
// the slots that the server at asked reports.
func clusterLookup(
	seeds []string, opts *redis.Options, convert func(slots []redis.ClusterSlot, asked string) (lookup.Reply, error),
) (lookup.Config, *informants) {
	i, onConnect := newInformants(opts), conn.GuardOnConnect(opts.OnConnect)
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

// ConnectLikeClusterClient makes opts connect to each server as a Cluster client with these options does. Applications use its
// option NewClient to change the address, the Dialer or the TLS configuration of each server, or to set the credentials. The
// credentials for the address in opts are used for all servers.
func ConnectLikeClusterClient(opts *redis.Options, newClient func(*redis.Options) *redis.Client) {
	base := *opts
	var known sync.Map // from each address to its options, so that newClient is not called for every lookup
	optionsOf := func(addr string) *redis.Options {
		entry, found := known.Load(addr)
		if !found {
			own := conn.Tune(&base)
			own.Addr, own.NodeAddress, own.TLSConfig = addr, addr, base.TLSConfig.Clone()
			client := newClient(own)
			entry, _ = known.LoadOrStore(addr, client.Options())
			_ = client.Close() // the client has opened no connection
		}
		return entry.(*redis.Options)
	}
	first := optionsOf(base.Addr)
	opts.Username, opts.Password, opts.StreamingCredentialsProvider = first.Username, first.Password, first.StreamingCredentialsProvider
	opts.CredentialsProvider, opts.CredentialsProviderContext = first.CredentialsProvider, first.CredentialsProviderContext
	opts.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
		own := optionsOf(addr)
		return own.Dialer(ctx, network, own.Addr)
	}
}
