package upstream

import (
	"context"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
)

// UnderSentinel returns the Source of the primary that the Sentinels in o name. opts are the options for the primary.
func UnderSentinel(o *redis.FailoverOptions, opts *redis.Options) *Source {
	config, informants := sentinelLookup(o, opts)
	return lookingUp(config, informants, opts)
}

// BehindSentinelClient returns the Source of the primary that the application's Sentinel client finds. The Dialer in the options
// of that client does the lookup. The client does not reveal its Sentinels, so the rules of package lookup cannot be applied.
func BehindSentinelClient(opts *redis.Options) *Source {
	s := Fixed(opts)
	s.Dialer.ExplainErrors(explain.SentinelClient)
	s.Dialer.OutlastHungSentinel()
	return s
}

// sentinelLookup returns the lookup for a client with these options, and the informants that it uses.
func sentinelLookup(o *redis.FailoverOptions, opts *redis.Options) (lookup.Config, *informants) {
	i := newInformants(&redis.Options{
		Dialer: opts.Dialer, TLSConfig: opts.TLSConfig, DialTimeout: opts.DialTimeout, ReadTimeout: opts.ReadTimeout,
		Username: o.SentinelUsername, Password: o.SentinelPassword, AuthEmptyPassword: o.SentinelAuthEmptyPassword,
	})
	sentinels := &lookup.Sentinels{MasterName: o.MasterName}
	ask := func(ctx context.Context, addr string) (lookup.Reply, error) { return i.ask(ctx, addr, sentinels.Ask) }
	return lookup.Config{Listed: o.SentinelAddrs, Kind: "Sentinel", Ask: ask, AskTimeout: i.timeout}, i
}
