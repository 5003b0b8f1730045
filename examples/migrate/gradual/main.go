// Gradual is the redsync program in ../before halfway through its migration: it still passes a mutex around, but the
// type is the adapter in mutex.go.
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
		mutex := NewMutex(locker, "counter-lock", redlock.WithMaxWait(150*time.Second)) // was redsync.WithTries(1000)
		if err := update(ctx, mutex, data); err != nil {
			return err
		}
	}
	fmt.Println("100 increments done")
	return nil
}

// update stands for existing code. Its parameter was a *redsync.Mutex, and its body is unchanged.
func update(ctx context.Context, mutex Mutex, data *redis.Client) error {
	if err := mutex.LockContext(ctx); err != nil {
		return err
	}
	err := increment(ctx, data)
	_, _ = mutex.UnlockContext(ctx) // if this fails, the lock expires
	return err
}

// increment is the critical section: without mutual exclusion, concurrent calls lose updates.
func increment(ctx context.Context, data *redis.Client) error {
	n, err := data.Get(ctx, "counter").Int()
	if err != nil && !errors.Is(err, redis.Nil) {
		return err
	}
	return data.Set(ctx, "counter", n+1, 0).Err()
}
