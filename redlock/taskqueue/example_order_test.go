package taskqueue_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/atomic"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// A Bill is the payload of a task.
type Bill struct {
	Customer string
	Number   int
}

// sendBills adds a task for each bill. Those of one customer are booked one after the other.
func sendBills(ctx context.Context, data *redis.Client, bills ...Bill) error {
	producer, err := taskqueue.NewProducer[Bill](data, "bills")
	if err != nil {
		return err
	}
	for _, bill := range bills {
		if _, err := producer.Publish(ctx, bill, taskqueue.OneAtATime(bill.Customer)); err != nil {
			return err
		}
	}
	return nil
}

// bookBills books bills until ctx ends: at most three at a time on all machines, and at most a hundred in a second.
func bookBills(ctx context.Context, data *redis.Client, book func(Bill) error) error {
	limiter, err := atomic.New(data)
	if err != nil {
		return err
	}
	consumer, err := taskqueue.NewConsumer(data, "bills", func(ctx context.Context, task taskqueue.Task[Bill]) error {
		for {
			_, err := limiter.Hit(ctx, "bookings", 100, time.Second)
			if err == nil {
				return book(task.Payload)
			}
			full, ok := errors.AsType[*atomic.LimitError](err)
			if !ok {
				return err
			}
			select {
			case <-time.After(full.RetryAfter):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}, taskqueue.WithLimit(3))
	if err != nil {
		return err
	}
	return consumer.Run(ctx)
}

// Let the tasks of a customer run one after the other, three tasks at once, and a hundred in a second.
func ExampleOneAtATime() {
	client := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer client.Close()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	if err := sendBills(ctx, client, Bill{"ada", 1}, Bill{"ada", 2}, Bill{"ada", 3}); err != nil {
		log.Fatal(err)
	}
	_ = bookBills(ctx, client, func(b Bill) error {
		fmt.Println("bill", b.Number, "of", b.Customer)
		if b.Number == 3 {
			stop()
		}
		return nil
	})
	// Output:
	// bill 1 of ada
	// bill 2 of ada
	// bill 3 of ada
}
