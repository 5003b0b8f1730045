package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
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
	// probeKey is the Redis key whose TTL the probes request. No value is stored under it.
	probeKey string
}

// NewShards returns the Shards of a client. probeKey is a key that the Redis user may read, and that nobody uses. The caller must
// call [Shards.Close].
func NewShards(client redis.UniversalClient, clk clock.Clock, probeKey string) Shards {
	return Shards{client, NewBreaker(clk), probeKey}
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

// Epoch returns the epoch of a round trip that is about to be sent, for [Shards.Observe].
func (s Shards) Epoch() Epoch { return s.breaker.Epoch() }

// Observe records the result of one round trip, which was made with ctx, to the shard of a Redis key.
func (s Shards) Observe(ctx context.Context, sent Epoch, key string, err error) {
	switch {
	case !IsNoReply(err):
		if s.breaker.troubled.Load() {
			s.breaker.Replied(s.of(key))
		}
	case isSkipped(err), errors.Is(err, context.Canceled), errors.Is(err, redis.ErrClosed): // these say nothing about the shard
	case errors.Is(layer.EndOf(ctx), context.DeadlineExceeded), errors.Is(err, redis.ErrPoolTimeout), IsReset(err):
		s.breaker.suspect(s.of(key), err, s.probe(key))
	default:
		s.breaker.Failed(s.of(key), sent, err, s.probe(key))
	}
}

// observeAll is Observe for a round trip with several keys. It considers only the first key of each shard.
func (s Shards) observeAll(ctx context.Context, sent Epoch, keys []string, errs []error) {
	seen := make(map[string]bool)
	for i, key := range keys {
		if !IsNoReply(errs[i]) && !s.breaker.troubled.Load() {
			continue
		}
		if shard := s.of(key); !seen[shard] {
			seen[shard] = true
			s.Observe(ctx, sent, key, errs[i])
		}
	}
}

// IsReset reports whether err means that the other side has closed an established connection.
func IsReset(err error) bool {
	op, is := errors.AsType[*net.OpError](err)
	return is && op.Op != "dial" && !op.Timeout() || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// probe returns a probe for the shard of a Redis key, which follows the key's slot to a new primary.
//
// One event, such as the restart of a proxy, can break all idle connections, and go-redis may notice that only when it uses them.
// So after a failure, the probe uses all of them at once, and a new one.
func (s Shards) probe(key string) Probe {
	return func(ctx context.Context) error {
		server := s.client
		if primary := serverOf(ctx, s.client, key); primary != nil {
			server = primary
		}
		err := s.ping(ctx, server)
		idle := idleConnections(server)
		if err == nil || idle == 0 {
			return err
		}
		var pings sync.WaitGroup
		for range idle + 1 {
			pings.Go(func() {
				if s.ping(ctx, server) == nil {
					s.breaker.Replied(s.of(key)) // at once, because the other pings may wait for a timeout
				}
			})
		}
		pings.Wait()
		return err
	}
}

// ping returns nil if a server replies, even with an error such as MOVED. It does not send PING, which the Redis user may not be
// permitted to run.
func (s Shards) ping(ctx context.Context, server redis.UniversalClient) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	pipe := server.Pipeline()
	pipe.PTTL(ctx, s.probeKey)
	if _, err := redisscript.Exec(ctx, s.client, pipe); IsNoReply(err) && !errors.Is(err, redis.ErrClosed) {
		return err
	}
	return nil
}

// idleConnections returns the number of idle connections in the pool that a client uses for pipelines.
func idleConnections(client redis.UniversalClient) int {
	stats := client.PoolStats()
	if stats.PipelineStats != nil {
		return int(stats.PipelineStats.IdleConns)
	}
	return int(stats.IdleConns)
}
