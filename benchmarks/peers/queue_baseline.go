package peers

import (
	"context"
	"errors"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/benchmarks/queue"
)

// BareStream returns a baseline for a queue on a Redis stream: only XREADGROUP and XACK. It has no
// heartbeats, takeover, codec or retries, so it must not be used as a queue.
func BareStream() queue.Subject {
	return bareStream{described{
		"baseline XREADGROUP+XACK",
		"not a queue: a bare loop of XREADGROUP and XACK, which reads and acknowledges many tasks at once, without heartbeat, takeover, retries or codec",
	}}
}

type bareStream struct{ described }

func (bareStream) OpenQueue(ctx context.Context, site queue.Site) (queue.Client, error) {
	c := bareClient{openStream(site)}
	err := c.client.XGroupCreateMkStream(ctx, streamKey, streamGroup, "0").Err()
	if err != nil && !redis.HasErrorPrefix(err, "BUSYGROUP") { // another client has created the group
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// bareBatch is the maximum number of entries that are read or acknowledged at once.
const bareBatch = 128

type bareClient struct{ stream }

func (c bareClient) Publish(ctx context.Context, payload string) error {
	return c.client.XAdd(ctx, &redis.XAddArgs{Stream: streamKey, Values: []string{"payload", payload}}).Err()
}

func (c bareClient) Consume(ctx context.Context, handle func(ctx context.Context, payload string) error) error {
	entries, done := make(chan redis.XMessage, bareBatch), make(chan string, bareBatch)
	var working, acknowledging sync.WaitGroup
	for range c.site.Concurrency {
		working.Go(func() {
			for entry := range entries {
				payload, _ := entry.Values["payload"].(string)
				if handle(ctx, payload) == nil {
					done <- entry.ID
				}
			}
		})
	}
	var failed error
	acknowledging.Go(func() { failed = c.acknowledge(context.WithoutCancel(ctx), done) })
	err := c.read(ctx, entries)
	close(entries)
	working.Wait()
	close(done)
	acknowledging.Wait()
	return errors.Join(err, failed)
}

// read reads entries until ctx ends. It uses a separate client, because only closing the client ends the wait for an
// entry.
func (c bareClient) read(ctx context.Context, entries chan<- redis.XMessage) error {
	client := redis.NewClient(&redis.Options{Addr: c.site.Data, MaxRetries: -1})
	stop := context.AfterFunc(ctx, func() { _ = client.Close() })
	defer stop()
	for {
		streams, err := client.XReadGroup(ctx, &redis.XReadGroupArgs{
			Group: streamGroup, Consumer: "bare", Streams: []string{streamKey, ">"}, Count: bareBatch,
		}).Result()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return errors.Join(err, client.Close())
		}
		for _, entry := range streams[0].Messages {
			entries <- entry
		}
	}
}

// acknowledge acknowledges finished tasks, as many at once as possible.
func (c bareClient) acknowledge(ctx context.Context, done <-chan string) error {
	var failed error
	for id := range done {
		ids := []string{id}
		for len(ids) < bareBatch && len(done) > 0 {
			ids = append(ids, <-done)
		}
		failed = errors.Join(failed, c.client.XAck(ctx, streamKey, streamGroup, ids...).Err())
	}
	return failed
}
