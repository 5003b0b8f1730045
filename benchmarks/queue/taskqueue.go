package queue

import (
	"context"
	"errors"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// Taskqueue returns this project's queue with its default settings: heartbeats, takeover of tasks, and an elected
// maintainer.
func Taskqueue() Subject { return ownQueue{} }

type ownQueue struct{}

func (ownQueue) Name() string { return "taskqueue" }

func (ownQueue) About() string {
	return "this project's queue with its defaults: tasks as JSON, outcomes fenced by attempt, heartbeat, takeover after 30 s, each process takes part in the election of the maintainer"
}

const (
	benchmarkQueue = "benchmark"
	benchmarkTasks = taskqueue.DefaultPrefix + "{" + benchmarkQueue + "}:tasks" // the stream
)

// Acknowledges matches the scripts that end or extend an attempt. Their arguments are the command, the script, the
// number of keys, the key, the group, the consumer, the entry and the delivery.
func (ownQueue) Acknowledges(command faultproxy.Command) bool {
	return len(command) == 8 && command[3] == benchmarkTasks && faultproxy.Named("eval", "evalsha")(command)
}

// PublishMalformed adds a task that is not valid JSON.
func (ownQueue) PublishMalformed(ctx context.Context, data *redis.Client) error {
	return data.XAdd(ctx, &redis.XAddArgs{Stream: benchmarkTasks, Values: []string{"payload", "{", "timestamp", "0", "retry_count", "0"}}).Err()
}

func (ownQueue) OpenQueue(ctx context.Context, site Site) (Client, error) {
	locker, err := redlock.Open(ctx, measure.URLs(site.Locks))
	if err != nil {
		return nil, err
	}
	c := &ownQueueClient{client: redis.NewClient(&redis.Options{Addr: site.Data}), concurrency: site.Concurrency}
	c.Closers = measure.Closers{locker.Close, c.client.Close}
	elector, err := leader.New(locker, benchmarkQueue)
	if err == nil {
		c.Add(elector.Close)
		c.maintainer, err = taskqueue.NewMaintainer(c.client, benchmarkQueue, elector)
	}
	if err == nil {
		c.producer, err = taskqueue.NewProducer[string](c.client, benchmarkQueue)
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

type ownQueueClient struct {
	measure.Closers
	client      *redis.Client
	maintainer  *taskqueue.Maintainer
	producer    *taskqueue.Producer[string]
	concurrency int
}

func (c *ownQueueClient) Publish(ctx context.Context, payload string) error {
	_, err := c.producer.Publish(ctx, payload)
	return err
}

func (c *ownQueueClient) Consume(ctx context.Context, handle func(ctx context.Context, payload string) error) error {
	consumer, err := taskqueue.NewConsumer(c.client, benchmarkQueue, func(ctx context.Context, task taskqueue.Task[string]) error {
		return handle(ctx, task.Payload)
	}, taskqueue.WithConcurrency(c.concurrency))
	if err != nil {
		return err
	}
	maintained := make(chan error, 1)
	go func() { maintained <- c.maintainer.Run(ctx) }()
	for _, err := range []error{consumer.Run(ctx), <-maintained} {
		if !errors.Is(err, context.Canceled) {
			return err
		}
	}
	return nil
}

func (c *ownQueueClient) Left(ctx context.Context) (int64, error) {
	return c.client.XLen(ctx, benchmarkTasks).Result() // finished tasks are deleted
}
