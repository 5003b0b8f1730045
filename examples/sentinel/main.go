// Sentinel writes a report while it holds a lock on a primary with replicas. REDLOCK_NODES is the URL of the Sentinels.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

func main() {
	work := flag.Duration("work", time.Second, "how long the report takes")
	flag.Parse()
	if err := run(context.Background(), *work); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, work time.Duration) error {
	// With a TTL of 20 s, holders keep their locks through a failover of up to 13 s.
	locker, err := redlock.Open(ctx, []string{os.Getenv("REDLOCK_NODES")}, redlock.WithTTL(20*time.Second))
	if err != nil {
		return err
	}
	defer locker.Close()

	// Do acquires the lock, renews it while the function runs, and releases it afterwards.
	return locker.Do(ctx, "report", func(ctx context.Context, _ *redlock.Lease) error {
		fmt.Println("writing the report")
		select {
		case <-time.After(work):
			fmt.Println("done")
			return nil
		case <-ctx.Done(): // the lock is lost, so the work must stop
			return context.Cause(ctx)
		}
	}, redlock.WithMaxWait(2*time.Minute))
}
