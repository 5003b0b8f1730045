package main

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/benchmarks/internal/must"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/redlock"
)

// A workload is one kind of work, and one row of the table for each of its sizes.
type workload struct {
	name  string
	sizes []int // each is ten times the previous one
	work  func(f *fixture, n int)
}

// measure runs the workload at size n on new servers. A short measurement only checks for failures. It runs in tests, on
// a machine that may be busy, so it uses a longer TTL, which gives the servers more time to respond.
func (w workload) measure(ctx context.Context, n int, short bool) result {
	f := &fixture{ctx: ctx, short: short, ttl: redlock.DefaultTTL, window: 10 * time.Second}
	if short {
		f.ttl, f.window = 30*time.Second, 100*time.Millisecond
	}
	defer f.close()
	err := must.Catch(func() {
		f.locks = own(f, must.Get(measure.StartFleet(ctx, lockNodes)))
		f.data = own(f, must.Get(measure.StartFleet(ctx, 1)))
		w.work(f, n)
	})
	if err != nil {
		f.result = result{Fault: fmt.Sprintf("%.300s", err.Error())}
	}
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	f.Amount, f.Memory = n, memory.Sys
	return f.result
}

const lockNodes = 3

// A fixture holds the servers, the clients and the result of one measurement.
type fixture struct {
	result
	ctx         context.Context
	locks, data *measure.Fleet
	owned       []io.Closer
	short       bool
	ttl         time.Duration // of locks
	window      time.Duration // how long to measure background cost, such as renewals
}

// own registers a server or a client to be closed after the measurement, and returns it.
func own[C io.Closer](f *fixture, c C) C {
	f.owned = append(f.owned, c)
	return c
}

// close closes everything that own has registered, in reverse order.
func (f *fixture) close() {
	for _, c := range slices.Backward(f.owned) {
		_ = c.Close() // the measurement is over
	}
}

// each calls work with 0 to n-1, in at most workers goroutines.
func each(n, workers int, work func(i int)) {
	must.Do(measure.InParallel(min(workers, n), n, func(i int) error { return must.Catch(func() { work(i) }) }))
}

// tryAll calls work with 0 to n-1 concurrently. If any call fails, the error says how many did, and why one of them did.
func tryAll(n int, work func(i int) error) error {
	errs := make([]error, n)
	each(n, n, func(i int) { errs[i] = work(i) })
	if errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil }); len(errs) > 0 {
		return fmt.Errorf("%d of %d calls failed, for example: %w", len(errs), n, errs[0])
	}
	return nil
}

// inBackground starts work in a goroutine. wait blocks until it returns, and propagates its failure.
func inBackground(work func()) (wait func()) {
	done := make(chan error, 1)
	go func() { done <- must.Catch(work) }()
	return func() { must.Do(<-done) }
}

// await waits until a condition holds.
func (f *fixture) await(what string, holds func() bool) {
	if err := measure.Until(f.ctx, time.Minute, holds); err != nil {
		must.Do(fmt.Errorf("waiting until %s: %w", what, err))
	}
}

// locker returns a Locker with its own connections, as another process would have.
func (f *fixture) locker() *redlock.Locker {
	return own(f, must.Get(redlock.Open(f.ctx, f.locks.Addrs(), redlock.WithTTL(f.ttl))))
}

// client returns a client of the data server with its own connections.
func (f *fixture) client() *redis.Client {
	return own(f, redis.NewClient(&redis.Options{Addr: f.data.Addrs()[0]}))
}

// cpu returns the CPU time that the servers spend on background activity during f.window.
func (f *fixture) cpu(servers *measure.Fleet) time.Duration {
	return must.Get(measure.During(f.ctx, servers, func() error { f.pause(f.window); return nil })).CPU
}

// pause waits, unless the measurement is cancelled.
func (f *fixture) pause(d time.Duration) { _ = measure.Sleep(f.ctx, d) }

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
