package redlockotel_test

import (
	"context"
	"log"
	"os"
	"strings"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlockotel"
)

// Wrap the Locker once, and use it as before. REDLOCK_NODES holds the comma-separated addresses of the lock servers.
func ExampleWrap() {
	ctx := context.Background()
	inner, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	locker := redlockotel.Wrap(inner)
	defer locker.Close()

	err = locker.Do(ctx, "invoice:42", func(ctx context.Context, _ *redlock.Lease) error {
		return ctx.Err() // spans of this context are children of "redlock hold"
	})
	if err != nil {
		log.Print(err)
	}
}
