// A user's program that acquires a lock, with OpenTelemetry spans.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlockotel"
)

func main() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, []string{os.Getenv("REDLOCK_NODES")})
	if err != nil {
		log.Fatal(err)
	}
	err = redlockotel.Wrap(locker).Do(ctx, "redlockotel", func(context.Context, *redlock.Lease) error {
		fmt.Println("locked")
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
}
