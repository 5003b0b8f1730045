// Mail publishes an email task for the address in its argument, and runs a consumer until the task has an outcome.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// An Email is the payload of a task. It is stored as JSON.
type Email struct{ To, Text string }

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: mail ADDRESS")
	}
	if err := run(context.Background(), os.Args[1]); err != nil && !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
}

func run(ctx context.Context, address string) error {
	client := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer func() { _ = client.Close() }()

	producer, err := taskqueue.NewProducer[Email](client, "mail")
	if err != nil {
		return err
	}
	if _, err := producer.Publish(ctx, Email{To: address, Text: "Welcome!"}); err != nil {
		return err
	}

	ctx, stop := context.WithCancel(ctx) // a real worker uses signal.NotifyContext, and runs until SIGTERM
	defer stop()
	consumer, err := taskqueue.NewConsumer(client, "mail", func(_ context.Context, task taskqueue.Task[Email]) error {
		fmt.Printf("attempt %d for %s: ", task.Retries+1, task.Payload.To)
		switch {
		case !strings.Contains(task.Payload.To, "@"):
			fmt.Println("invalid address")
			stop()
			return taskqueue.Skip(errors.New("invalid address")) // not retried: moved to the dead-letter queue
		case task.Retries == 0:
			fmt.Println("the mail server is busy")
			return errors.New("the mail server is busy") // retried with backoff
		default:
			fmt.Println("sent")
			stop()
			return nil
		}
	})
	if err != nil {
		return err
	}
	return consumer.Run(ctx)
}
