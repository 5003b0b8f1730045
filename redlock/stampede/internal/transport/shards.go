package transport

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
)

// Shards tracks which shards of the data server reply. A shard is a primary of a Cluster, or else the whole data server.
type Shards struct {
	client  redis.UniversalClient
	breaker *Breaker
}

func NewShards(client redis.UniversalClient, clk clock.Clock) Shards {
	return Shards{client, NewBreaker(clk)}
}

// Close ends the probes and waits for them. Afterwards no shard is skipped.
func (s Shards) Close() { s.breaker.Close() }

// probeTimeout is how long a shard may take to reply to a probe, if the client observes the deadlines of contexts.
const probeTimeout = time.Second

// of returns the name of the shard that has a Redis key. It does no I/O. The name is empty if the client is not a Cluster
// client, or does not know the slots yet.
func (s Shards) of(key string) string {
	ctx, cancel := context.WithCancel(context.Background())
	cancel() // keeps the client from asking the Cluster for its slots
	if server := serverOf(ctx, s.client, key); server != nil {
		return server.Options().Addr
	}
	return ""
}

// Skips returns an error if calls should not wait for the shard of a Redis key.
func (s Shards) Skips(key string) error {
	if !s.breaker.troubled.Load() {
		return nil
	}
	return s.breaker.Skips(s.of(key))
}

// Observe records the result of one round trip, which was made with ctx, to the shard of a Redis key.
func (s Shards) Observe(ctx context.Context, key string, err error) {
	switch {
	case !IsNoReply(err):
		if s.breaker.troubled.Load() {
			s.breaker.Replied(s.of(key))
		}
	case isSkipped(err), errors.Is(err, context.Canceled), errors.Is(err, redis.ErrClosed): // these say nothing about the shard
	case errors.Is(layer.EndOf(ctx), context.DeadlineExceeded), errors.Is(err, redis.ErrPoolTimeout):
		s.breaker.suspect(s.of(key), s.probe(key))
	default:
		s.breaker.Failed(s.of(key), err, s.probe(key))
	}
}

// observeAll is observe for a round trip with several keys. It counts at most one failure for each shard.
func (s Shards) observeAll(ctx context.Context, keys []string, errs []error) {
	seen := make(map[string]bool)
	for i, key := range keys {
		if !IsNoReply(errs[i]) && !s.breaker.troubled.Load() {
			continue
		}
		if shard := s.of(key); !seen[shard] {
			seen[shard] = true
			s.Observe(ctx, key, errs[i])
		}
	}
}

// probe returns a probe that asks for a key, and therefore follows the key's slot to a new primary.
func (s Shards) probe(key string) Probe {
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		pipe := s.client.Pipeline()
		pipe.PTTL(ctx, key)
		if _, err := redisscript.Exec(ctx, s.client, pipe); IsNoReply(err) && !errors.Is(err, redis.ErrClosed) {
			return err
		}
		return nil
	}
}
