package taskqueue_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// BenchmarkDrain measures the time per task for one consumer whose handler does nothing. The time includes extending
// visibility timeouts, searching for abandoned tasks and decoding payloads. The queue is full at the start. Compare results
// only with others from the same benchmark run.
func BenchmarkDrain(b *testing.B) {
	for _, concurrency := range []int{1, 10, 100} {
		b.Run(fmt.Sprint("concurrency=", concurrency), func(b *testing.B) {
			c := client(b, &redis.Options{Addr: quorumtest.RedisServer(b).Addr()})
			p := producer(b, c)
			for left := b.N; left > 0; {
				batch := make([]string, min(left, taskqueue.MaxCount))
				_, err := p.PublishMany(b.Context(), batch)
				testkit.Must(b, err)
				left -= len(batch)
			}
			var done atomic.Int64
			var once sync.Once
			all := make(chan struct{})
			hooks := taskqueue.Hooks{Done: func(taskqueue.DoneEvent) {
				if done.Add(1) == int64(b.N) {
					once.Do(func() { close(all) })
				}
			}}
			b.ReportAllocs()
			b.ResetTimer()
			start(b, c, doNothing,
				taskqueue.WithConcurrency(concurrency), taskqueue.WithHooks(hooks), taskqueue.WithReclaim(taskqueue.DefaultReclaim))
			<-all
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "tasks/s")
		})
	}
}

// BenchmarkPublish measures sequential and concurrent publishing.
func BenchmarkPublish(b *testing.B) {
	c := client(b, &redis.Options{Addr: quorumtest.RedisServer(b).Addr()})
	p := producer(b, c)
	b.Run("one", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			_, err := p.Publish(b.Context(), "p")
			testkit.Must(b, err)
		}
	})
	b.Run("many", func(b *testing.B) {
		batch := make([]string, 100)
		for b.Loop() {
			_, err := p.PublishMany(b.Context(), batch)
			testkit.Must(b, err)
		}
		b.ReportMetric(float64(len(batch)*b.N)/b.Elapsed().Seconds(), "tasks/s")
	})
}
