// Ratelimit allows three login attempts per minute, counted across all processes that use the same Redis server.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/atomic"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	client := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer func() { _ = client.Close() }()
	limiter, err := atomic.New(client)
	if err != nil {
		return err
	}
	for attempt := 1; attempt <= 4; attempt++ {
		_, err := limiter.Hit(ctx, "logins:ada", 3, time.Minute)
		switch {
		case err == nil:
			fmt.Println("attempt", attempt, "is allowed")
		case errors.Is(err, atomic.ErrLimit):
			fmt.Println("attempt", attempt, "is over the limit")
		default:
			return err
		}
	}
	return nil
}
