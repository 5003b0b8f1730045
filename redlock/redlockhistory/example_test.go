package redlockhistory_test

import (
	"context"
	"log"
	"os"
	"strings"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlockhistory"
)

// Log every lock event of this process to a file. REDLOCK_NODES holds the comma-separated addresses of the lock servers.
func Example() {
	ctx, nodes := context.Background(), strings.Split(os.Getenv("REDLOCK_NODES"), ",")
	file, err := os.OpenFile("locks.jsonl", os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		log.Fatal(err)
	}
	defer file.Close()

	locker, err := redlock.Open(ctx, nodes, redlock.WithHooks(redlockhistory.Hooks(file, "", redlock.Hooks{})))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	err = locker.Do(ctx, "invoice:42", func(ctx context.Context, _ *redlock.Lease) error {
		return ctx.Err() // the file gets a "granted" line before this function, and a "released" line after it
	})
	if err != nil {
		log.Fatal(err)
	}
}
