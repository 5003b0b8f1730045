// A user's program that acquires a lock, with Prometheus metrics.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlockprom"
)

func main() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, []string{os.Getenv("REDLOCK_NODES")}, redlock.WithHooks(redlockprom.New().LockHooks(redlock.Hooks{})))
	if err != nil {
		log.Fatal(err)
	}
	err = locker.Do(ctx, "redlockprom", func(context.Context, *redlock.Lease) error {
		fmt.Println("locked")
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
}
