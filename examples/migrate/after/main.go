// After increments a counter 100 times under a lock. It is the redsync program in ../before after its migration.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	// Under Sentinel, REDLOCK_NODES is one redis+sentinel:// URL that declares the replicas.
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","), redlock.WithTTL(20*time.Second))
	if err != nil {
		return err
	}
	defer locker.Close()
	data := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})

	for range 100 {
		err := locker.Do(ctx, "counter-lock", func(ctx context.Context, _ *redlock.Lease) error {
			return increment(ctx, data) // this ctx is canceled if the lock is lost
		}, redlock.WithMaxWait(150*time.Second)) // was redsync.WithTries(1000)
		if err != nil {
			return err
		}
	}
	fmt.Println("100 increments done")
	return nil
}

// increment is the critical section: without mutual exclusion, concurrent calls lose updates.
func increment(ctx context.Context, data *redis.Client) error {
	n, err := data.Get(ctx, "counter").Int()
	if err != nil && !errors.Is(err, redis.Nil) {
		return err
	}
	return data.Set(ctx, "counter", n+1, 0).Err()
}
