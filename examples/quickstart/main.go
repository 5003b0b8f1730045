// Quickstart charges an invoice while it holds a distributed lock.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	nodes := strings.Split(cmp.Or(os.Getenv("REDLOCK_NODES"), "localhost:6379"), ",")
	guard := redlock.GuardDefault
	if os.Getenv("REDLOCK_GUARD") == "off" { // development only: no 30 s wait after Redis starts
		guard = redlock.GuardOff
	}
	locker, err := redlock.Open(ctx, nodes, redlock.WithGuard(guard))
	if err != nil {
		return err
	}
	defer locker.Close()

	// Do acquires the lock, renews it while the function runs, and releases it.
	return locker.Do(ctx, "invoice:42", func(ctx context.Context, _ *redlock.Lease) error {
		fmt.Println("charging invoice 42") // pass ctx to your work: it is canceled if the lock is lost
		return ctx.Err()
	}, redlock.WithMaxWait(time.Minute))
}
