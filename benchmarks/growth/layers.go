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
func (f *fixture) cache(opts ...stampede.Option) *stampede.Cache[string] {
	return own(f, must.Get(stampede.New[string](f.client(), f.locker(), opts...)))
}

func loadColdKeys(f *fixture, n int) {
	var calls, loaded, failed atomic.Int64
	opts := []stampede.Option{stampede.WithHooks(stampede.Hooks{Error: func(stampede.ErrorEvent) { failed.Add(1) }})}
	if f.short {
		opts = append(opts, stampede.WithLockTTL(f.ttl))
	}
	caches := []*stampede.Cache[string]{f.cache(opts...), f.cache(opts...)}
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
	f.Time = took(func() {
		each(2, 2, func(i int) {
			if got := must.Get(caches[i].GetOrLoadMany(f.ctx, names(n), load)); len(got) != n {
				must.Do(fmt.Errorf("%d of %d values", len(got), n))
			}
		})
	})
	f.Note = fmt.Sprintf("%d loader calls, %d errors", calls.Load(), failed.Load())
	f.want(calls.Load() <= 2 && loaded.Load() == int64(n), "%d loader calls loaded %d keys", calls.Load(), loaded.Load())
}

func loadColdKey(f *fixture, n int) {
	cache := f.cache()
	var loads atomic.Int64
	f.Time = took(func() {
		each(n, n, func(int) {
			must.Get(cache.GetOrLoad(f.ctx, "key", func(context.Context, *stampede.Load) (string, error) {
				loads.Add(1)
				time.Sleep(loadTime)
				return "value", nil
			}))
		})
	})
	f.want(loads.Load() == 1, "%d loads", loads.Load())
}

// consume runs consumers until stop is called, which waits for them.
func (f *fixture) consume(n int, handler taskqueue.Handler[string], opts ...taskqueue.ConsumerOption) (stop func()) {
	ctx, cancel := context.WithCancel(f.ctx)
	var running sync.WaitGroup
	for range n {
		c := must.Get(taskqueue.NewConsumer(f.client(), "q", handler, opts...))
		running.Go(func() { _ = c.Run(ctx) }) // returns the error of ctx
	}
	return func() { cancel(); running.Wait() }
}

// publish publishes n tasks in batches.
func (f *fixture) publish(n int) {
	p := must.Get(taskqueue.NewProducer[string](f.client(), "q"))
	for ; n > 0; n -= taskqueue.MaxCount {
		must.Get(p.PublishMany(f.ctx, make([]string, min(n, taskqueue.MaxCount))))
	}
}

func idleConsumers(f *fixture, n int) {
	const each = 90
	f.publish(n * each)
	var started atomic.Int64
	end := make(chan struct{})
	stop := f.consume(n, func(context.Context, taskqueue.Task[string]) error {
		started.Add(1)
		<-end
		return nil
	}, taskqueue.WithConcurrency(300))
	f.await("all tasks run", func() bool { return started.Load() == int64(n*each) })
	f.pause(f.window / 5)
	f.Time = f.cpu(f.data)
	f.Note = fmt.Sprintf("%.0f %% of a core", 100*f.Time.Seconds()/f.window.Seconds())
	close(end)
	stop()
}

// work runs a consumer until it has handled n tasks. It returns that time, and the final count after the consumer has stopped.
func (f *fixture) work(n int) (end time.Time, tasks int64) {
	var done atomic.Int64
	stop := f.consume(1, func(context.Context, taskqueue.Task[string]) error {
		done.Add(1)
		return nil
	}, taskqueue.WithConcurrency(64))
	f.await("all tasks are done", func() bool { return done.Load() >= int64(n) })
	end = time.Now()
	stop()
	return end, done.Load()
}

func drainTasks(f *fixture, n int) {
	began := time.Now()
	f.publish(n)
	end, done := f.work(n)
	f.Time = end.Sub(began)
	f.want(done == int64(n), "%d tasks were done %d times", n, done)
}

func promoteTasks(f *fixture, n int) {
	p := must.Get(taskqueue.NewProducer[string](f.client(), "q"))
	due := time.Now().Add(time.Second + time.Duration(n)*100*time.Microsecond)
	each(n, 64, func(int) { must.Get(p.Publish(f.ctx, "", taskqueue.Delay(time.Until(due)))) })
	end, _ := f.work(n)
	f.Time = end.Sub(due)
}

func requeueDead(f *fixture, n int) {
	f.publish(n)
	inspector := must.Get(taskqueue.NewInspector(f.client(), "q"))
	stop := f.consume(1, func(context.Context, taskqueue.Task[string]) error { return errors.New("no") },
		taskqueue.WithConcurrency(64), taskqueue.WithMaxRetries(0), taskqueue.WithHooks(taskqueue.Hooks{Failed: func(taskqueue.FailedEvent) {}}))
	f.await("all tasks are dead letters", func() bool { return must.Get(inspector.Stats(f.ctx)).Dead == int64(n) })
	stop()
	requeued := int64(0)
	f.Time = took(func() {
		for letters := must.Get(inspector.Dead(f.ctx, "", taskqueue.MaxCount)); len(letters) > 0; letters = must.Get(inspector.Dead(f.ctx, "", taskqueue.MaxCount)) {
			ids := measure.Mapped(letters, func(letter taskqueue.DeadLetter) string { return letter.ID })
			requeued += must.Get(inspector.Requeue(f.ctx, ids...))
		}
	})
	f.want(requeued == int64(n), "%d requeued", requeued)
}

func publishBytes(f *fixture, n int) {
	tasks := slices.Repeat([]string{strings.Repeat("x", n<<10/taskqueue.MaxCount)}, taskqueue.MaxCount)
	p := must.Get(taskqueue.NewProducer[string](f.client(), "q", taskqueue.WithCodec(taskqueue.Raw[string]())))
	other, longest := f.client(), time.Duration(0)
	var published atomic.Bool
	wait := inBackground(func() {
		for ; !published.Load(); f.pause(time.Millisecond) {
			longest = max(longest, took(func() { must.Do(other.Ping(f.ctx).Err()) }))
		}
	})
	f.Time = took(func() { must.Get(p.PublishMany(f.ctx, tasks)) })
	published.Store(true)
	wait()
	f.Note = fmt.Sprintf("others wait %v for the server", longest.Round(time.Millisecond))
}

// gateway starts a gateway, and returns clients with one connection each.
func (f *fixture) gateway(clients int, opts ...gateway.Option) []*redis.Client {
	data := own(f, redis.NewClient(&redis.Options{Addr: f.data.Addrs()[0], ContextTimeoutEnabled: true}))
	g := own(f, must.Get(gateway.New(f.locker(), data, opts...)))
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))
	go func() { _ = g.Serve(l) }() // ends with Close
	all := make([]*redis.Client, clients)
	for i := range all {
		all[i] = own(f, redis.NewClient(&redis.Options{Addr: l.Addr().String(), PoolSize: 1, DisableIdentity: true, ReadTimeout: time.Minute}))
	}
	return all
}

func lockThroughGateway(f *fixture, n int) {
	clients := f.gateway(n)
	f.Time = took(func() {
		each(n, 256, func(i int) {
			name := fmt.Sprint("name-", i)
			must.Do(clients[i].Do(f.ctx, "lock.acquire", name, name, 10_000).Err())
			must.Do(clients[i].Do(f.ctx, "lock.release", name, name).Err())
		})
	})
}

func waitAtGateway(f *fixture, n int) {
	clients := f.gateway(n+1, gateway.WithMaxBlocked(n))
	must.Do(clients[n].Do(f.ctx, "lock.acquire", "one", "first", 30_000).Err())
	var refused atomic.Int64
	wait := inBackground(func() {
		each(n, n, func(i int) {
			owner := fmt.Sprint("owner-", i)
			if n, err := clients[i].Do(f.ctx, "lock.acquire", "one", owner, 30_000, "wait", 60_000).Int(); err != nil || n != 1 {
				refused.Add(1)
				return
			}
			must.Do(clients[i].Do(f.ctx, "lock.release", "one", owner).Err())
		})
	})
	f.pause(f.window / 2)
	f.Time = took(func() {
		must.Do(clients[n].Do(f.ctx, "lock.release", "one", "first").Err())
		wait()
	})
	f.want(refused.Load() == 0, "%d clients were refused", refused.Load())
}

func pipelineToGateway(f *fixture, n int) {
	client := f.gateway(1)[0]
	f.Time = took(func() {
		pipe := client.Pipeline()
		for _, name := range names(n) {
			pipe.Do(f.ctx, "lock.acquire", name, "owner", 10_000)
		}
		must.Get(pipe.Exec(f.ctx))
	})
}
