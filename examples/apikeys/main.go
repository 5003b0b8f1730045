// Apikeys shares out a few API keys among all programs of a fleet: each key has one user at a time, because its provider
// counts the requests of each. Start it several times at once:
//
//	REDLOCK_NODES=10.0.0.1:6379,10.0.0.2:6379,10.0.0.3:6379 API_KEYS=red,green,blue go run ./apikeys
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	keys := strings.Split(os.Getenv("API_KEYS"), ",")
	err := run(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","), keys, request)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

// run makes a request with whichever key is free, and waits if all are in use.
func run(ctx context.Context, nodes, keys []string, request func(ctx context.Context, key string) error) (err error) {
	locker, err := redlock.Open(ctx, nodes)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, locker.Close()) }()
	return withKey(ctx, locker, keys, request)
}

// withKey runs work with a key that nobody else uses meanwhile.
func withKey(ctx context.Context, locker *redlock.Locker, keys []string, work func(ctx context.Context, key string) error) error {
	return locker.Do(ctx, "api-keys", func(ctx context.Context, lease *redlock.Lease) error {
		return work(ctx, keys[lease.Slot()])
	}, redlock.WithPermits(len(keys)))
}

// request stands for a request to the provider. It ends early if the key may belong to somebody else.
func request(ctx context.Context, key string) error {
	log.Printf("using the key %q", key)
	select {
	case <-time.After(5 * time.Second):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
