// Bills books the bills of one customer in order, although the consumer runs ten tasks at a time and one attempt fails.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// A Bill is the payload of a task.
type Bill struct {
	Customer string
	Number   int
}

func main() {
	if err := run(context.Background()); err != nil && !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	client := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer func() { _ = client.Close() }()

	producer, err := taskqueue.NewProducer[Bill](client, "bills")
	if err != nil {
		return err
	}
	for _, bill := range []Bill{{"ada", 1}, {"ada", 2}, {"ada", 3}} {
		if _, err := producer.Publish(ctx, bill, taskqueue.OneAtATime(bill.Customer)); err != nil {
			return err
		}
	}

	ctx, stop := context.WithCancel(ctx)
	defer stop()
	consumer, err := taskqueue.NewConsumer(client, "bills", func(_ context.Context, task taskqueue.Task[Bill]) error {
		bill := task.Payload
		if bill.Number == 2 && task.Retries == 0 {
			fmt.Printf("bill %d of %s failed\n", bill.Number, bill.Customer)
			return errors.New("the ledger is unavailable") // bill 3 waits for the retry
		}
		fmt.Printf("bill %d of %s booked\n", bill.Number, bill.Customer)
		if bill.Number == 3 {
			stop()
		}
		return nil
	})
	if err != nil {
		return err
	}
	return consumer.Run(ctx)
}
