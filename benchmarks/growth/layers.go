package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/benchmarks/internal/must"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/redlock/gateway"
	"github.com/quorumlock/quorumlock/redlock/stampede"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

const loadTime = 50 * time.Millisecond

// cache returns a cache with its own connections.
func (s *stage) cache(opts ...stampede.Option) *stampede.Cache[string] {
	return own(s, must.Get(stampede.New[string](s.client(), s.locker(), opts...)))
}

func loadColdKeys(s *stage, n int) {
	var calls, loaded, failed atomic.Int64
	opts := []stampede.Option{stampede.WithHooks(stampede.Hooks{Error: func(stampede.ErrorEvent) { failed.Add(1) }})}
	if s.short {
		opts = append(opts, stampede.WithLockTTL(s.ttl))
	}
	caches := []*stampede.Cache[string]{s.cache(opts...), s.cache(opts...)}
	load := func(_ context.Context, loads []*stampede.Load) (map[string]string, error) { //nolint:unparam // a BatchLoader
		calls.Add(1)
		loaded.Add(int64(len(loads)))
		time.Sleep(loadTime)
		values := make(map[string]string, len(loads))
		for _, l := range loads {
			values[l.Key] = "value of " + l.Key
		}
		return values, nil
	}
	s.Time = took(func() {
		each(2, 2, func(i int) {
			if got := must.Get(caches[i].GetOrLoadMany(s.ctx, names(n), load)); len(got) != n {
				must.Do(fmt.Errorf("%d of %d values", len(got), n))
			}
		})
	})
	s.Note = fmt.Sprintf("%d loader calls, %d errors", calls.Load(), failed.Load())
	s.want(calls.Load() <= 2 && loaded.Load() == int64(n), "%d loader calls loaded %d keys", calls.Load(), loaded.Load())
}

func loadColdKey(s *stage, n int) {
	cache := s.cache()
	var loads atomic.Int64
	s.Time = took(func() {
		each(n, n, func(int) {
			must.Get(cache.GetOrLoad(s.ctx, "key", func(context.Context, *stampede.Load) (string, error) {
				loads.Add(1)
				time.Sleep(loadTime)
				return "value", nil
			}))
		})
	})
	s.want(loads.Load() == 1, "%d loads", loads.Load())
}

// consume runs consumers until stop is called, which waits for them.
func (s *stage) consume(n int, handler taskqueue.Handler[string], opts ...taskqueue.ConsumerOption) (stop func()) {
	ctx, cancel := context.WithCancel(s.ctx)
	var running sync.WaitGroup
	for range n {
		c := must.Get(taskqueue.NewConsumer(s.client(), "q", handler, opts...))
		running.Go(func() { _ = c.Run(ctx) }) // returns the error of ctx
	}
	return func() { cancel(); running.Wait() }
}

// publish publishes n tasks in batches.
func (s *stage) publish(n int) {
	p := must.Get(taskqueue.NewProducer[string](s.client(), "q"))
	for ; n > 0; n -= taskqueue.MaxCount {
		must.Get(p.PublishMany(s.ctx, make([]string, min(n, taskqueue.MaxCount))))
	}
}

func idleConsumers(s *stage, n int) {
	const each = 90
	s.publish(n * each)
	var started atomic.Int64
	end := make(chan struct{})
	stop := s.consume(n, func(context.Context, taskqueue.Task[string]) error {
		started.Add(1)
		<-end
		return nil
	}, taskqueue.WithConcurrency(300))
	s.await("all tasks run", func() bool { return started.Load() == int64(n*each) })
	s.pause(s.window / 5)
	s.Time = s.cpu(s.data)
	s.Note = fmt.Sprintf("%.0f %% of a core", 100*s.Time.Seconds()/s.window.Seconds())
	close(end)
	stop()
}

// work runs a consumer until it has done n tasks, and returns when that was, and how many it has done in the end.
func (s *stage) work(n int) (end time.Time, tasks int64) {
	var done atomic.Int64
	stop := s.consume(1, func(context.Context, taskqueue.Task[string]) error {
		done.Add(1)
		return nil
	}, taskqueue.WithConcurrency(64))
	s.await("all tasks are done", func() bool { return done.Load() >= int64(n) })
	end = time.Now()
	stop()
	return end, done.Load()
}

func drainTasks(s *stage, n int) {
	began := time.Now()
	s.publish(n)
	end, done := s.work(n)
	s.Time = end.Sub(began)
	s.want(done == int64(n), "%d tasks were done %d times", n, done)
}

func promoteTasks(s *stage, n int) {
	p := must.Get(taskqueue.NewProducer[string](s.client(), "q"))
	due := time.Now().Add(time.Second + time.Duration(n)*100*time.Microsecond)
	each(n, 64, func(int) { must.Get(p.Publish(s.ctx, "", taskqueue.Delay(time.Until(due)))) })
	end, _ := s.work(n)
	s.Time = end.Sub(due)
}

func requeueDead(s *stage, n int) {
	s.publish(n)
	inspector := must.Get(taskqueue.NewInspector(s.client(), "q"))
	stop := s.consume(1, func(context.Context, taskqueue.Task[string]) error { return errors.New("no") },
		taskqueue.WithConcurrency(64), taskqueue.WithMaxRetries(0), taskqueue.WithHooks(taskqueue.Hooks{Failed: func(taskqueue.FailedEvent) {}}))
	s.await("all tasks are dead letters", func() bool { return must.Get(inspector.Stats(s.ctx)).Dead == int64(n) })
	stop()
	requeued := int64(0)
	s.Time = took(func() {
		for letters := must.Get(inspector.Dead(s.ctx, "", taskqueue.MaxCount)); len(letters) > 0; letters = must.Get(inspector.Dead(s.ctx, "", taskqueue.MaxCount)) {
			ids := measure.Mapped(letters, func(letter taskqueue.DeadLetter) string { return letter.ID })
			requeued += must.Get(inspector.Requeue(s.ctx, ids...))
		}
	})
	s.want(requeued == int64(n), "%d requeued", requeued)
}

func publishBytes(s *stage, n int) {
	tasks := slices.Repeat([]string{strings.Repeat("x", n<<10/taskqueue.MaxCount)}, taskqueue.MaxCount)
	p := must.Get(taskqueue.NewProducer[string](s.client(), "q", taskqueue.WithCodec(taskqueue.Raw[string]())))
	other, longest := s.client(), time.Duration(0)
	var published atomic.Bool
	wait := meanwhile(func() {
		for ; !published.Load(); s.pause(time.Millisecond) {
			longest = max(longest, took(func() { must.Do(other.Ping(s.ctx).Err()) }))
		}
	})
	s.Time = took(func() { must.Get(p.PublishMany(s.ctx, tasks)) })
	published.Store(true)
	wait()
	s.Note = fmt.Sprintf("others wait %v for the server", longest.Round(time.Millisecond))
}

// gateway serves a gateway, and returns clients with a connection each.
func (s *stage) gateway(clients int, opts ...gateway.Option) []*redis.Client {
	data := own(s, redis.NewClient(&redis.Options{Addr: s.data.Addrs()[0], ContextTimeoutEnabled: true}))
	g := own(s, must.Get(gateway.New(s.locker(), data, opts...)))
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))
	go func() { _ = g.Serve(l) }() // ends with Close
	all := make([]*redis.Client, clients)
	for i := range all {
		all[i] = own(s, redis.NewClient(&redis.Options{Addr: l.Addr().String(), PoolSize: 1, DisableIdentity: true, ReadTimeout: time.Minute}))
	}
	return all
}

func lockThroughGateway(s *stage, n int) {
	clients := s.gateway(n)
	s.Time = took(func() {
		each(n, 256, func(i int) {
			name := fmt.Sprint("name-", i)
			must.Do(clients[i].Do(s.ctx, "lock.acquire", name, name, 10_000).Err())
			must.Do(clients[i].Do(s.ctx, "lock.release", name, name).Err())
		})
	})
}

func waitAtGateway(s *stage, n int) {
	clients := s.gateway(n+1, gateway.WithMaxBlocked(n))
	must.Do(clients[n].Do(s.ctx, "lock.acquire", "one", "first", 30_000).Err())
	var refused atomic.Int64
	wait := meanwhile(func() {
		each(n, n, func(i int) {
			owner := fmt.Sprint("owner-", i)
			if n, err := clients[i].Do(s.ctx, "lock.acquire", "one", owner, 30_000, "wait", 60_000).Int(); err != nil || n != 1 {
				refused.Add(1)
				return
			}
			must.Do(clients[i].Do(s.ctx, "lock.release", "one", owner).Err())
		})
	})
	s.pause(s.window / 2)
	s.Time = took(func() {
		must.Do(clients[n].Do(s.ctx, "lock.release", "one", "first").Err())
		wait()
	})
	s.want(refused.Load() == 0, "%d clients were refused", refused.Load())
}

func pipelineToGateway(s *stage, n int) {
	client := s.gateway(1)[0]
	s.Time = took(func() {
		pipe := client.Pipeline()
		for _, name := range names(n) {
			pipe.Do(s.ctx, "lock.acquire", name, "owner", 10_000)
		}
		must.Get(pipe.Exec(s.ctx))
	})
}
