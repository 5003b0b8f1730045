package peers

import (
	"fmt"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// A clientSetup is a configuration of go-redis, the client library on which redsync and redislock run.
type clientSetup struct {
	// name is added to the name of the lock. It is empty for clients without automatic pipelining.
	name  string
	about string
	// poolSize is the maximum number of connections to a server, or 0 for the default.
	poolSize                            int
	autoPipeline, fullDuplex, unordered bool
}

var (
	defaultClient = clientSetup{about: "go-redis with its defaults"}
	pooledClient  = clientSetup{about: fmt.Sprintf("go-redis with a pool of %d connections", measure.PoolSize), poolSize: measure.PoolSize}
	// pipelinedClient sends concurrent commands together, and has one batch in flight.
	pipelinedClient = clientSetup{name: " AutoPipeline", about: "go-redis with its experimental AutoPipeline", autoPipeline: true}
	// unorderedClient has two batches in flight, so that the server executes one while the client prepares the other.
	unorderedClient = clientSetup{
		name: " unordered", about: "go-redis with its experimental AutoPipeline, Unordered and MaxConcurrentBatches 2", autoPipeline: true, unordered: true,
	}
	// duplexClient sends commands without waiting for earlier replies, which go-redis recommends for servers at a distance.
	duplexClient = clientSetup{
		name: " full-duplex", about: "go-redis with its experimental AutoPipeline and the option FullDuplex", autoPipeline: true, fullDuplex: true,
	}
)

// open adds a client for the server to all. Closing that client also stops its automatic pipelining.
func (s clientSetup) open(all *clients, addr string) (redis.UniversalClient, error) {
	client := all.connect(&redis.Options{Addr: addr, PoolSize: s.poolSize})
	if !s.autoPipeline {
		return client, nil
	}
	options := redis.DefaultBlockingAutoPipelineOptions()
	options.FullDuplex = s.fullDuplex
	if s.unordered {
		options.Unordered, options.MaxConcurrentBatches = true, 2
	}
	return client.AutoPipelineWithOptions(options)
}
