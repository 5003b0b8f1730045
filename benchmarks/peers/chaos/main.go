// Command chaos acquires locks with redsync or redislock and prints each event, so that redlock-chaos can test these
// libraries. To test your own lock, copy this file and write an acquire function for it.
//
//	go build -o peer ./benchmarks/peers/chaos
//	./redlock-chaos run --servers 5 --client "./peer redsync"
//	./redlock-chaos run --scenario groups --client "./peer redislock"
package main

import (
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
)

// An acquire function acquires a lock, and returns the functions that extend and release it.
type acquire func(ctx context.Context, name string) (extend, release func() error, err error)

func main() {
	ttl, err := time.ParseDuration(os.Getenv("CHAOS_TTL_MS") + "ms")
	if err != nil || len(os.Args) != 2 {
		log.Fatal("want redsync or redislock, and redlock-chaos run to start this program")
	}
	servers := connect(strings.Split(os.Getenv("CHAOS_SERVERS"), ","), os.Getenv("CHAOS_TOPOLOGY"))
	take := withRedsync(servers, ttl)
	if os.Args[1] == "redislock" { // redislock supports only one server
		take = withRedislock(servers[0], ttl)
	}
	names := strings.Split(os.Getenv("CHAOS_LOCKS"), ",")
	for { // until this process is killed
		name := names[rand.N(len(names))]
		ctx, cancel := context.WithTimeout(context.Background(), ttl)
		if extend, release, err := take(ctx, name); err == nil {
			printEvent(time.Now(), "granted", name)
			time.Sleep(rand.N(100 * time.Millisecond)) // the work
			before, end := time.Now(), "released"
			if extend() != nil { // a successful extension proves that the lock was still held at the time before
				end = "lost"
			}
			printEvent(before, end, name)
			_ = release() // if the release fails, the lock expires
		}
		cancel()
	}
}

// connect returns a client for each server, or a single client if the addresses are those of Sentinels.
func connect(addrs []string, topology string) (servers []redis.UniversalClient) {
	if topology == "sentinel" {
		return []redis.UniversalClient{redis.NewFailoverClient(&redis.FailoverOptions{
			SentinelAddrs: addrs, MasterName: os.Getenv("CHAOS_MASTER_NAME"), ContextTimeoutEnabled: true,
		})}
	}
	for _, addr := range addrs {
		servers = append(servers, redis.NewUniversalClient(&redis.UniversalOptions{
			Addrs: []string{addr}, IsClusterMode: topology == "cluster", ContextTimeoutEnabled: true,
		}))
	}
	return servers
}

func printEvent(at time.Time, event, lock string) {
	_, _ = fmt.Fprintf(os.Stdout, `{"time":%q,"event":%q,"lock":%q}`+"\n", at.Format(time.RFC3339Nano), event, lock)
}

func withRedsync(servers []redis.UniversalClient, ttl time.Duration) acquire {
	var pools []redsyncredis.Pool
	for _, server := range servers {
		pools = append(pools, goredis.NewPool(server))
	}
	locks := redsync.New(pools...)
	return func(ctx context.Context, name string) (extend, release func() error, err error) {
		mutex := locks.NewMutex(name, redsync.WithExpiry(ttl))
		extend = func() error { _, err := mutex.Extend(); return err }
		release = func() error { _, err := mutex.Unlock(); return err }
		return extend, release, mutex.LockContext(ctx)
	}
}

func withRedislock(server redis.UniversalClient, ttl time.Duration) acquire {
	return func(ctx context.Context, name string) (extend, release func() error, err error) {
		options := &redislock.Options{RetryStrategy: redislock.LinearBackoff(50 * time.Millisecond)}
		lock, err := redislock.Obtain(ctx, server, name, ttl, options)
		extend = func() error { return lock.Refresh(context.Background(), ttl, nil) }
		release = func() error { return lock.Release(context.Background()) }
		return extend, release, err
	}
}
