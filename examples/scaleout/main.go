// Scaleout spreads lock names over several shards by a hash, with one Locker per shard.
//
// REDLOCK_SHARDS lists the shards, separated by spaces. Each shard is one URL, or the comma-separated URLs of a quorum.
package main

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"log"
	"os"
	"strings"

	"github.com/quorumlock/quorumlock/redlock"
)

// lockerFor returns the Locker of the shard that stores a name. The hash must be the same in every process and release,
// which rules out hash/maphash.
func lockerFor(shards []*redlock.Locker, name string) *redlock.Locker {
	return shards[crc32.ChecksumIEEE([]byte(name))%uint32(len(shards))]
}

func main() {
	if err := run(context.Background(), strings.Fields(os.Getenv("REDLOCK_SHARDS"))); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, list []string) error {
	if len(list) == 0 {
		return errors.New("REDLOCK_SHARDS lists no shards")
	}
	var shards []*redlock.Locker
	defer func() {
		for _, locker := range shards {
			_ = locker.Close()
		}
	}()
	for _, urls := range list {
		locker, err := redlock.Open(ctx, strings.Split(urls, ","))
		if err != nil {
			return err // never skip a shard: a shorter list sends names to other shards
		}
		shards = append(shards, locker)
	}

	for _, name := range []string{"order:1", "order:2", "order:3", "order:4"} {
		err := lockerFor(shards, name).Do(ctx, name, func(ctx context.Context, _ *redlock.Lease) error {
			fmt.Println("holding", name)
			return ctx.Err()
		})
		if err != nil {
			return err
		}
	}
	return nil
}
