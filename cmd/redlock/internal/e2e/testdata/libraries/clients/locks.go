// Locks with redsync or redislock, as the second argument says. See README.md.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
)

const ttl = 20 * time.Second

func main() {
	options, err := redis.ParseURL(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	steps := redislockSteps(redis.NewClient(options))
	if os.Args[2] == "redsync" {
		steps = redsyncSteps(redis.NewClient(options))
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		if done, err := steps[input.Text()](); err != nil {
			fmt.Printf("%q\n", err)
		} else {
			fmt.Println(done)
		}
	}
}

func redsyncSteps(client *redis.Client) map[string]func() (bool, error) {
	mutex := redsync.New(goredis.NewPool(client)).NewMutex("job", redsync.WithExpiry(ttl))
	return map[string]func() (bool, error){
		"acquire": func() (bool, error) { return true, mutex.TryLock() },
		"extend":  mutex.Extend,
		"release": mutex.Unlock,
	}
}

func redislockSteps(client *redis.Client) map[string]func() (bool, error) {
	ctx := context.Background()
	var lock *redislock.Lock
	return map[string]func() (bool, error){
		"acquire": func() (_ bool, err error) {
			lock, err = redislock.Obtain(ctx, client, "job", ttl, nil)
			return true, err
		},
		"extend": func() (bool, error) {
			if err := lock.Refresh(ctx, ttl, nil); err != nil {
				return false, err
			}
			left, err := lock.TTL(ctx)
			return left > 0, err
		},
		"release": func() (bool, error) { return true, lock.Release(ctx) },
	}
}
