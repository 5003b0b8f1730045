// Reindex keeps a search index current, although a customer is edited twice while the index is being updated.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

func main() {
	if err := run(context.Background()); err != nil && !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	client := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer func() { _ = client.Close() }()

	producer, err := taskqueue.NewProducer[string](client, "reindex")
	if err != nil {
		return err
	}
	var row atomic.Int64 // the version of the customer's row in the database
	edit := func(customer string) error {
		version := row.Add(1) // commit the change first, then publish
		receipt, err := producer.Publish(ctx, customer, taskqueue.UniqueUntilStarted(customer), taskqueue.OneAtATime(customer))
		fmt.Printf("saved version %d, task skipped: %t\n", version, receipt.Already)
		return err
	}
	if err := edit("ada"); err != nil {
		return err
	}

	running, stop := context.WithCancel(ctx)
	defer stop()
	consumer, err := taskqueue.NewConsumer(client, "reindex", func(_ context.Context, task taskqueue.Task[string]) error {
		version := row.Load()
		if version == 1 { // a user edits the customer after the handler has read the row
			if err := errors.Join(edit(task.Payload), edit(task.Payload)); err != nil {
				return err
			}
		}
		fmt.Printf("indexed version %d\n", version)
		if version == 3 {
			stop()
		}
		return nil
	})
	if err != nil {
		return err
	}
	return consumer.Run(running)
}
