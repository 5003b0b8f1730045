// Rwlock shows two readers that share a lock, and a writer that waits for both.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

func main() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	var leases []*redlock.Lease
	for range 2 {
		lease, err := locker.Acquire(ctx, "price-list", redlock.WithShared())
		if err != nil {
			log.Fatal(err)
		}
		leases = append(leases, lease)
	}
	fmt.Println("two readers hold the lock")

	var readers sync.WaitGroup
	for _, lease := range leases {
		readers.Go(func() {
			defer lease.Release(ctx)
			time.Sleep(200 * time.Millisecond) // read the price list here
			fmt.Println("a reader is done")
		})
	}

	err = locker.Do(ctx, "price-list", func(context.Context, *redlock.Lease) error {
		fmt.Println("the writer holds the lock alone")
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	readers.Wait()
}
