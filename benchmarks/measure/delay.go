package measure

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/process"
)

// A Delay is a TCP proxy that puts Redis servers at a distance: it adds a fixed round-trip time to every connection. It runs
// in a process of its own, so that its CPU time and allocations do not count as the client's. That process runs this program
// again, which must call [Work].
type Delay struct {
	// Addrs has the proxy's address for each server.
	Addrs []string
	// proxy is nil if there is no distance.
	proxy *process.Worker
}

const delayVariable = "QUORUMLOCK_BENCHMARK_DELAY"

// A delayJob tells a process of this program that it is the proxy of a [Delay].
type delayJob struct {
	Distance time.Duration
	Servers  []string
}

// StartDelay starts a proxy in front of the servers. If distance is 0 it starts nothing, and Addrs are the servers' own.
func StartDelay(ctx context.Context, distance time.Duration, servers []string) (*Delay, error) {
	if distance == 0 {
		return &Delay{Addrs: servers}, nil
	}
	if os.Getenv(delayVariable) != "" { // otherwise each process would start another one
		return nil, errors.New("benchmarks: this process was started as a proxy: the program must call Suite.Work first")
	}
	proxy, err := process.StartWorker(ctx, delayVariable, delayJob{distance, servers})
	if err != nil {
		return nil, err
	}
	addrs, err := Reports[[]string](Workers{proxy})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("starting a proxy: %w", err), proxy.Kill())
	}
	return &Delay{Addrs: addrs[0], proxy: proxy}, nil
}

// pings is the number of round trips of which [Delay.RoundTrip] takes the median.
const pings = 31

// RoundTrip measures the median time of a PING to the first server. It exceeds the distance by the time that the loopback
// interface, the proxy and the server take.
func (d *Delay) RoundTrip(ctx context.Context) (Micros, error) {
	client := redis.NewClient(&redis.Options{Addr: d.Addrs[0], PoolSize: 1, DisableIdentity: true})
	times := make([]Micros, pings)
	for i := range times {
		start := time.Now()
		if err := client.Ping(ctx).Err(); err != nil {
			return 0, errors.Join(fmt.Errorf("measuring the round-trip time: %w", err), client.Close())
		}
		times[i] = MicrosOf(time.Since(start))
	}
	return MedianOf(times), client.Close()
}

// Close stops the proxy, which closes its connections.
func (d *Delay) Close() error {
	if d.proxy == nil {
		return nil
	}
	return d.proxy.Kill()
}
