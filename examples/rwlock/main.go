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

	// Each reader has its own goroutine. A goroutine that held one shared lease and waited for a second would deadlock as
	// soon as a writer waited for the first.
	var reading, readers sync.WaitGroup
	for range 2 {
		reading.Add(1)
		readers.Go(func() {
			err := locker.Do(ctx, "price-list", func(context.Context, *redlock.Lease) error {
				fmt.Println("a reader holds the lock")
				reading.Done()
				time.Sleep(time.Second) // read the price list here
				fmt.Println("a reader is done")
				return nil
			}, redlock.WithShared())
			if err != nil {
				log.Fatal(err)
			}
		})
	}
	reading.Wait()

	err = locker.Do(ctx, "price-list", func(context.Context, *redlock.Lease) error {
		fmt.Println("the writer holds the lock alone")
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	readers.Wait()
}
