// Semaphore shares two API keys among all processes, so that each key has one user at a time.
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

	keys := []string{"key-1", "key-2"}
	var requests sync.WaitGroup
	for request := range 4 {
		requests.Go(func() {
			err := locker.Do(ctx, "api-keys", func(_ context.Context, lease *redlock.Lease) error {
				fmt.Println("request", request, "uses", keys[lease.Slot()])
				time.Sleep(100 * time.Millisecond) // call the API here
				return nil
			}, redlock.WithPermits(len(keys)))
			if err != nil {
				log.Fatal(err)
			}
		})
	}
	requests.Wait()
}
