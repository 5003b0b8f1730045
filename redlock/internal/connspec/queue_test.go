package connspec

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"

	"github.com/quorumlock/quorumlock/internal/conntest"
	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

func TestConsumer_KeepsReadingOnEveryKindOfConnection(t *testing.T) {
	runTable(t, func(t *testing.T, kind conntest.Kind) (*world, subject) {
		time.Sleep(26 * 365 * 24 * time.Hour) // a bubble starts in 2000, but the queue needs times with 16 digits
		streams := miniredis.NewMiniRedis()
		first, err := streams.Dial() // starts the server without a listener
		testkit.Must(t, err)
		testkit.Must(t, first.Close())
		t.Cleanup(streams.Close)
		w := newWorld(t, kind, fakeredis.Config{Serve: streams.Server().ServeConn})

		var handled atomic.Int64
		producer, producerErr := taskqueue.NewProducer[int64](w.other, "jobs")
		handle := func(_ context.Context, task taskqueue.Task[int64]) error {
			handled.Store(task.Payload)
			return nil
		}
		quiet := taskqueue.WithHooks(taskqueue.Hooks{Error: func(taskqueue.ErrorEvent) {}})
		consumer, consumerErr := taskqueue.NewConsumer(w.relayed, "jobs", handle, quiet)
		testkit.Must(t, errors.Join(producerErr, consumerErr))
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { _ = consumer.Run(ctx) }) // the error of a stop depends on the event
		stop := func() { cancel(); running.Wait() }
		return w, subject{
			waitsWith: "\r\nblock\r\n",
			wantWorking: func() {
				next := handled.Load() + 1
				time.Sleep(time.Second) // the task must not be there before the consumer waits
				_, err := producer.Publish(t.Context(), next)
				testkit.Must(t, err)
				testkit.Eventually(t, "the task is handled", func() bool { return handled.Load() == next })
			},
			wait: func(ctx context.Context) { <-ctx.Done(); stop() },
			stop: stop,
		}
	})
}
