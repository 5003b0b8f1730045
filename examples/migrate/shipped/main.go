// Command shipped locks on whatever Redis its user has, without a bootstrap. It stands for software that other people operate.
//
//	REDIS_ADDR=127.0.0.1:6379 go run ./migrate/shipped
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/redisnode"
	"github.com/quorumlock/quorumlock/redlock"
)

const (
	lockTTL  = 3 * time.Second // also the MaxTTL, and so about the length of a quarantine
	lockWait = 5 * time.Second // how long the program waits for a lock anyway
)

// newLocker returns the program's only Locker. replicas is the user's setting, and opts are for tests.
func newLocker(ctx context.Context, client redis.UniversalClient, replicas int, opts ...redlock.Option) (*redlock.Locker, error) {
	node := redlock.Client{Redis: client, Replicas: replicas}
	switch client := client.(type) {
	case *redis.ClusterClient:
		node.Replicas, node.Tag = cmp.Or(replicas, redlock.NoReplicas), "locks"
	case *redis.Client:
		if redisnode.IsSentinel(client.Options()) {
			node.Replicas = cmp.Or(replicas, redlock.NoReplicas)
		}
	}
	opts = append([]redlock.Option{redlock.WithTTL(lockTTL), redlock.WithMaxTTL(lockTTL)}, opts...)
	locker, err := redlock.NewWithClients([]redlock.Client{node}, opts...)
	if err != nil {
		return nil, err
	}
	if err := locker.Connect(ctx); err != nil { // starts the quarantine of a new server now
		return nil, errors.Join(err, locker.Close())
	}
	return locker, nil
}

// lock waits for the lock's holder, and for the end of a quarantine.
func lock(ctx context.Context, locker *redlock.Locker, name string) (*redlock.Lease, error) {
	return locker.Acquire(ctx, name, redlock.WithMaxWait(lockWait))
}

// tryLock returns ErrHeld at once if the lock has a holder, but waits for the end of a quarantine.
func tryLock(ctx context.Context, locker *redlock.Locker, name string) (*redlock.Lease, error) {
	return locker.AcquireUnlessHeld(ctx, name, redlock.WithOutageWait(lockWait))
}

func main() {
	replicas := flag.Int("lock-replicas", 0, "the largest number of replicas that the Redis primary ever has")
	flag.Parse()
	if err := run(context.Background(), os.Getenv("REDIS_ADDR"), *replicas); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, addr string, replicas int) error {
	client := redis.NewClient(&redis.Options{Addr: addr})
	defer client.Close()
	locker, err := newLocker(ctx, client, replicas)
	if err != nil {
		return err
	}
	defer locker.Close()

	lease, err := lock(ctx, locker, "refresh")
	if err != nil {
		return err
	}
	_, err = tryLock(ctx, locker, "refresh")
	fmt.Println("a second caller finds the lock held:", errors.Is(err, redlock.ErrHeld))
	return lease.Release(ctx)
}
