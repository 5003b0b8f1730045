package taskqueue_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// Publish a task, and process it. Producers and consumers usually run in different processes.
//
// In all examples, REDIS_ADDR is the address of the server that stores the queue, such as "localhost:6379".
func Example() {
	type Email struct{ To, Text string }

	ctx, stop := context.WithCancel(context.Background()) // a service would use signal.NotifyContext
	defer stop()
	client := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer client.Close()

	producer, err := taskqueue.NewProducer[Email](client, "newsletter")
	if err != nil {
		log.Fatal(err)
	}
	if _, err := producer.Publish(ctx, Email{To: "ada", Text: "news"}); err != nil {
		log.Fatal(err)
	}

	consumer, err := taskqueue.NewConsumer(client, "newsletter", func(_ context.Context, task taskqueue.Task[Email]) error {
		fmt.Println("sending", task.Payload.Text, "to", task.Payload.To)
		stop()     // only this example stops after one task
		return nil // after an error, the task would be retried
	})
	if err != nil {
		log.Fatal(err)
	}
	if err := consumer.Run(ctx); !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
	// Output: sending news to ada
}

// A queue can have several kinds of tasks.
func ExampleHandleKind() {
	type Email struct{ To, Text string }
	type Invoice struct{ Number int }

	client := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer client.Close()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	emails, err := taskqueue.NewProducer[Email](client, "office", taskqueue.WithKind("email"))
	if err != nil {
		log.Fatal(err)
	}
	invoices, err := taskqueue.NewProducer[Invoice](client, "office", taskqueue.WithKind("invoice"))
	if err != nil {
		log.Fatal(err)
	}
	_, emailErr := emails.Publish(ctx, Email{To: "ada", Text: "news"})
	_, invoiceErr := invoices.Publish(ctx, Invoice{Number: 42})
	if err := errors.Join(emailErr, invoiceErr); err != nil {
		log.Fatal(err)
	}

	send := func(_ context.Context, task taskqueue.Task[Email]) error {
		fmt.Println("sending", task.Payload.Text, "to", task.Payload.To)
		return nil
	}
	book := func(_ context.Context, task taskqueue.Task[Invoice]) error {
		fmt.Println("booking invoice", task.Payload.Number)
		stop() // only this example stops
		return nil
	}
	consumer, err := taskqueue.NewConsumer(client, "office", send, taskqueue.WithKind("email"),
		taskqueue.HandleKind("invoice", book), taskqueue.WithConcurrency(1))
	if err != nil {
		log.Fatal(err)
	}
	if err := consumer.Run(ctx); !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
	// Output:
	// sending news to ada
	// booking invoice 42
}

// The error of a handler determines whether and when the task is retried.
func ExampleHandler() {
	errRateLimited, errBadAddress := errors.New("rate limited"), errors.New("no such address")
	send := func(string) error { return errBadAddress }

	var handler taskqueue.Handler[string] = func(_ context.Context, task taskqueue.Task[string]) error {
		switch err := send(task.Payload); {
		case errors.Is(err, errBadAddress):
			return taskqueue.Skip(err) // move the task to the dead-letter queue without a retry
		case errors.Is(err, errRateLimited):
			return taskqueue.RetryAfter(time.Minute, err)
		default:
			return err // nil acknowledges the task; an error retries it with exponential backoff
		}
	}
	fmt.Println(handler(context.Background(), taskqueue.Task[string]{Payload: "ada@example.com"}))
	// Output: no such address
}

// With a deduplication key, Publish is idempotent: it is safe to repeat after an ErrUnknown, or in another process.
func ExampleDedupe() {
	client := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer client.Close()
	producer, err := taskqueue.NewProducer[string](client, "receipts")
	if err != nil {
		log.Fatal(err)
	}
	for range 2 {
		receipt, err := producer.Publish(context.Background(), "ada@example.com", taskqueue.Dedupe("invoice 42", time.Hour))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("duplicate:", receipt.Already)
	}
	// Output:
	// duplicate: false
	// duplicate: true
}

// Export the data of a customer, unless that export is already waiting or running.
func ExampleUnique() {
	client := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer client.Close()
	producer, err := taskqueue.NewProducer[string](client, "exports")
	if err != nil {
		log.Fatal(err)
	}
	for _, customer := range []string{"ada", "bob", "ada"} {
		receipt, err := producer.Publish(context.Background(), customer, taskqueue.Unique(customer))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(customer, "skipped:", receipt.Already)
	}
	// Output:
	// ada skipped: false
	// bob skipped: false
	// ada skipped: true
}

// List the dead letters of a queue, and requeue them.
func ExampleInspector() {
	ctx := context.Background()
	client := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer client.Close()

	// A task that fails permanently becomes a dead letter.
	producer, err := taskqueue.NewProducer[string](client, "invitations")
	if err != nil {
		log.Fatal(err)
	}
	if _, err := producer.Publish(ctx, "ada@example.invalid"); err != nil {
		log.Fatal(err)
	}
	running, stop := context.WithCancel(ctx)
	defer stop()
	consumer, err := taskqueue.NewConsumer(client, "invitations", func(context.Context, taskqueue.Task[string]) error {
		return taskqueue.Skip(errors.New("no such address"))
	}, taskqueue.WithHooks(taskqueue.Hooks{Failed: func(taskqueue.FailedEvent) { stop() }}))
	if err != nil {
		log.Fatal(err)
	}
	if err := consumer.Run(running); !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}

	inspector, err := taskqueue.NewInspector(client, "invitations")
	if err != nil {
		log.Fatal(err)
	}
	letters, err := inspector.Dead(ctx, "", 10)
	if err != nil {
		log.Fatal(err)
	}
	for _, letter := range letters {
		fmt.Println("requeuing", letter.Payload, "after:", letter.Err)
		if _, err := inspector.Requeue(ctx, letter.ID); err != nil {
			log.Fatal(err)
		}
	}
	stats, err := inspector.Stats(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(stats.Entries, "waiting,", stats.Dead, "dead")
	// Output:
	// requeuing "ada@example.invalid" after: no such address
	// 1 waiting, 0 dead
}

// Use the individual steps in a loop of your own.
func ExampleQueue() {
	client := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer client.Close()
	ctx := context.Background()
	queue, err := taskqueue.NewQueue(client)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := queue.Publish(ctx, "tasks", "an order"); err != nil {
		log.Fatal(err)
	}
	entries, err := queue.Consume(ctx, taskqueue.ConsumeArgs{Stream: "tasks", Group: "workers", Consumer: "one", Count: 10, Block: time.Second})
	if err != nil {
		log.Fatal(err)
	}
	for _, entry := range entries {
		fmt.Println(entry.Payload())
		if err := queue.Finish(ctx, entry.Attempt); errors.Is(err, taskqueue.ErrAttemptLost) {
			fmt.Println("the task was redelivered to another consumer")
		}
	}
	// Output: an order
}
