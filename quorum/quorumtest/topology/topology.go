// Package topology runs replicated Redis deployments as real processes on the loopback interface, and injects
// failovers, restarts and network partitions into them. There are three kinds:
//
//   - [StartGroup] starts a primary with replicas. The caller decides on failovers and repoints the clients'
//     endpoints, as a managed service does.
//   - [StartSentinel] starts a primary with replicas and three Sentinels.
//   - [StartCluster] starts a Redis Cluster.
//
// Under Sentinel and in a Cluster, servers can also restart at new addresses; see [Cluster.Move] and [Sentinel.MoveSentinel].
//
// For servers that were started in another way, such as containers, [Admin] and [FormCluster] offer the same procedures.
//
// # Guarantee
//
// A Start function returns once every replica is online and every Sentinel or Cluster member knows all the others.
// If it fails, it leaves nothing running. Its context bounds only the start; Close stops all processes and proxies.
// Every method that waits gives up when its context is canceled, or after a minute, and reports the last state it saw.
//
// # Assumptions
//
// The redis-server on the PATH is Redis 7.0 or later, or Valkey.
//
// # Limits
//
// There is no TLS. Sentinel and Cluster choose the address from which a replica replicates, so in these two kinds
// a replica has no proxy of its own: [Server.Front] cuts a primary off from all its replicas at once.
package topology

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
)

const (
	host = "127.0.0.1"
	// waitLimit bounds every wait. No healthy deployment needs this long, even on a busy machine.
	waitLimit    = time.Minute
	pollInterval = 25 * time.Millisecond
)

// Config describes a deployment.
type Config struct {
	// Replicas is the number of replicas of each primary.
	Replicas int
	// Shards is the number of primaries of a Cluster. The other kinds ignore it.
	Shards int
	// Password, if set, is required by all data servers, which also use it among themselves.
	Password string
	// SentinelPassword, if set, is required by the Sentinels.
	SentinelPassword string
	// FailureTimeout is how long a primary must be unreachable before Sentinel or Cluster replaces it. The default
	// is one minute, so that a busy machine causes no failover that the caller did not ask for.
	FailureTimeout time.Duration
	// MovableSentinels gives each Sentinel a Front too, whose address it announces to the others.
	MovableSentinels bool
	// Options apply to every data server.
	Options []redisserver.Option
}

// failureTimeout returns FailureTimeout or its default, in milliseconds.
func (c Config) failureTimeout() string {
	return strconv.FormatInt(cmp.Or(c.FailureTimeout, time.Minute).Milliseconds(), 10)
}

// A deployment owns the processes, proxies and clients of one topology.
type deployment struct {
	config Config

	mu      sync.Mutex
	closers []func() error
}

// onClose registers a function for Close.
func (d *deployment) onClose(f func() error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closers = append(d.closers, f)
}

// Close stops all servers and proxies and removes their files. Calls after the first do nothing.
func (d *deployment) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	var err error
	for _, f := range slices.Backward(d.closers) {
		err = errors.Join(err, f())
	}
	d.closers = nil
	return err
}

// start runs the steps in order, and closes the deployment if one fails.
func (d *deployment) start(ctx context.Context, steps ...func(context.Context) error) error {
	if d.config.Replicas < 0 {
		return fmt.Errorf("topology: Replicas is %d, but must not be negative", d.config.Replicas)
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return errors.Join(err, d.Close())
		}
	}
	return nil
}

// startProxy starts a proxy. With an empty upstream it resets all connections until it is retargeted.
func (d *deployment) startProxy(upstream string) (*faultproxy.Proxy, error) {
	p, err := faultproxy.Start(upstream, 1)
	if err == nil {
		d.onClose(p.Close)
	}
	return p, err
}

// startAll calls start n times concurrently and returns the servers.
func startAll(ctx context.Context, n int, start func(context.Context) (*Server, error)) ([]*Server, error) {
	servers, errs := make([]*Server, n), make([]error, n)
	var starts sync.WaitGroup
	for i := range n {
		starts.Go(func() { servers[i], errs[i] = start(ctx) })
	}
	starts.Wait()
	return servers, errors.Join(errs...)
}

// await polls check until it returns nil.
func await(ctx context.Context, what string, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, waitLimit)
	defer cancel()
	for {
		err := check(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("topology: waiting for %s: %w; last state: %w", what, ctx.Err(), err)
		case <-time.After(pollInterval):
		}
	}
}

// collect returns the results of f for the items of a list.
func collect[T, R any](list []T, f func(T) R) []R {
	results := make([]R, len(list))
	for i, item := range list {
		results[i] = f(item)
	}
	return results
}
