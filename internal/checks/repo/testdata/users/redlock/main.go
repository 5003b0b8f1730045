// A user's program that acquires a lock.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/quorumlock/quorumlock/redlock"
)

func main() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, []string{os.Getenv("REDLOCK_NODES")})
	if err != nil {
		log.Fatal(err)
	}
	err = locker.Do(ctx, "redlock", func(context.Context, *redlock.Lease) error {
		fmt.Println("locked")
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
}
