package main

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/benchmarks/internal/must"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/redlock"
)

// A row is one kind of work.
type row struct {
	name    string
	amounts []int // each ten times the one before
	work    func(s *stage, n int)
}

// measure does an amount of the work on new servers. A short measurement only looks for faults. The machine may be busy
// then, so the servers get more time to answer.
func (r row) measure(ctx context.Context, n int, short bool) result {
	s := &stage{ctx: ctx, short: short, ttl: redlock.DefaultTTL, window: 10 * time.Second}
	if short {
		s.ttl, s.window = 30*time.Second, 100*time.Millisecond
	}
	defer s.close()
	err := must.Catch(func() {
		s.locks = own(s, must.Get(measure.StartFleet(ctx, lockNodes)))
		s.data = own(s, must.Get(measure.StartFleet(ctx, 1)))
		r.work(s, n)
	})
	if err != nil {
		s.result = result{Fault: fmt.Sprintf("%.300s", err.Error())}
	}
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	s.Amount, s.Memory = n, memory.Sys
	return s.result
}

const lockNodes = 3

// A stage has the servers and clients of one measurement, and what it has shown.
type stage struct {
	result
	ctx         context.Context
	locks, data *measure.Fleet
	owned       []io.Closer
	short       bool
	ttl         time.Duration // of locks
	window      time.Duration // how long to watch what costs something all the time
}

// own returns a server or a client, and closes it after the measurement.
func own[C io.Closer](s *stage, c C) C {
	s.owned = append(s.owned, c)
	return c
}

// close ends what the stage owns, the newest first.
func (s *stage) close() {
	for _, c := range slices.Backward(s.owned) {
		_ = c.Close() // the measurement is over
	}
}

// each calls work with 0 to n-1, and at most as many at a time as there are workers.
func each(n, workers int, work func(i int)) {
	must.Do(measure.InParallel(min(workers, n), n, func(i int) error { return must.Catch(func() { work(i) }) }))
}

// failures calls work with 0 to n-1 at the same moment, and returns how often it failed.
func failures(n int, work func(i int) error) int64 {
	var failed atomic.Int64
	each(n, n, func(i int) {
		if work(i) != nil {
			failed.Add(1)
		}
	})
	return failed.Load()
}

// meanwhile begins work in a goroutine. wait waits for its end, and passes on its failure.
func meanwhile(work func()) (wait func()) {
	done := make(chan error, 1)
	go func() { done <- must.Catch(work) }()
	return func() { must.Do(<-done) }
}

// await waits until a condition holds.
func (s *stage) await(what string, holds func() bool) {
	if err := measure.Until(s.ctx, time.Minute, holds); err != nil {
		must.Do(fmt.Errorf("waiting until %s: %w", what, err))
	}
}

// locker returns a Locker with its own connections, as another process would have.
func (s *stage) locker(opts ...redlock.Option) *redlock.Locker {
	return own(s, must.Get(redlock.Open(s.ctx, s.locks.Addrs(), append(opts, redlock.WithTTL(s.ttl))...)))
}

// client returns a client of the data server with its own connections.
func (s *stage) client() *redis.Client {
	return own(s, redis.NewClient(&redis.Options{Addr: s.data.Addrs()[0]}))
}

// cpu returns the processor time that the servers use while nothing happens but what goes on all the time.
func (s *stage) cpu(f *measure.Fleet) time.Duration {
	return must.Get(measure.During(s.ctx, f, func() error { s.pause(s.window); return nil })).CPU
}

// pause waits, unless the measurement is cancelled.
func (s *stage) pause(d time.Duration) { _ = measure.Sleep(s.ctx, d) }

// took returns how long work takes.
func took(work func()) time.Duration {
	began := time.Now()
	work()
	return time.Since(began)
}

func names(n int) []string {
	all := make([]string, n)
	for i := range all {
		all[i] = fmt.Sprint("name-", i)
	}
	return all
}
