// Before increments a counter 100 times under a redsync mutex. The program in ../after is the same after its migration.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	var pools []redsyncredis.Pool
	for addr := range strings.SplitSeq(os.Getenv("REDLOCK_NODES"), ",") {
		pools = append(pools, goredis.NewPool(redis.NewClient(&redis.Options{Addr: addr})))
	}
	locks := redsync.New(pools...)
	data := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})

	for range 100 {
		mutex := locks.NewMutex("counter-lock", redsync.WithTries(1000))
		if err := mutex.LockContext(ctx); err != nil {
			return err
		}
		err := increment(ctx, data)
		_, _ = mutex.UnlockContext(ctx) // if this fails, the lock expires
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
