package queue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// A fixture is a queue under measurement: its servers, and a client in this process.
type fixture struct {
	*Suite
	*measure.Backend
	client  Client
	started measure.Closers
}

// with starts the servers of a subject, opens a client, calls do, and stops everything that the fixture has started.
func with[R any](ctx context.Context, s *Suite, subject Subject, concurrency int, do func(*fixture) (R, error)) (none R, err error) {
	backend, err := measure.StartBackend(ctx, s.Plan.Nodes)
	if err != nil {
		return none, err
	}
	f := &fixture{Suite: s, Backend: backend, started: measure.Closers{backend.Close}}
	defer func() { err = errors.Join(err, f.started.Close()) }()
	if f.client, err = subject.OpenQueue(ctx, f.site(concurrency)); err != nil {
		return none, fmt.Errorf("opening %s: %w", subject.Name(), err)
	}
	f.started.Add(f.client.Close)
	return do(f)
}

// each is [measure.Each] with a new fixture for each measurement.
func each[W any, S Subject, R any](ctx context.Context, s *Suite, configs []W, format string, subjects []S, concurrency int,
	do func(*fixture, context.Context, W, S) (R, error),
) ([]R, error) {
	return measure.Each(configs, format, subjects, func(config W, subject S) (R, error) {
		return with(ctx, s, subject, concurrency, func(f *fixture) (R, error) { return do(f, ctx, config, subject) })
	})
}

// eachAtOnce is like each, but runs all measurements concurrently. It suits those that wait minutes for a queue's timeout
// and only poll meanwhile.
func eachAtOnce[W any, S Subject, R any](ctx context.Context, s *Suite, configs []W, format string, subjects []S, concurrency int,
	do func(*fixture, context.Context, W, S) (R, error),
) ([]R, error) {
	var tellMu sync.Mutex
	shared := *s
	shared.Tell = func(format string, args ...any) {
		tellMu.Lock()
		defer tellMu.Unlock()
		s.Tell(format, args...)
	}
	errs := make([]error, len(configs)*len(subjects))
	results := measure.Together(len(errs), func(i int) (result []R) {
		config, subject := configs[i/len(subjects)], subjects[i%len(subjects)]
		result, errs[i] = each(ctx, &shared, []W{config}, format, []S{subject}, concurrency, do)
		return result
	})
	return slices.Concat(results...), errors.Join(errs...)
}

func (f *fixture) site(concurrency int) Site {
	return Site{Data: f.Data.Addrs()[0], Locks: f.Locks.Addrs(), Concurrency: concurrency}
}

// consume starts a consumer. Calling stop, or closing the fixture, cancels it and waits until it has returned.
func (f *fixture) consume(ctx context.Context, client Client, t *runCounter) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		ended <- client.Consume(ctx, t.handle)
		close(ended)
	}()
	stop = func() error {
		cancel()
		return <-ended
	}
	f.started.Add(stop)
	return stop
}

// publish adds a task whose payload is its index in a runCounter, plus 1.
func (f *fixture) publish(ctx context.Context, task int) error {
	return f.client.Publish(ctx, strconv.Itoa(task+1))
}

// fill publishes n tasks.
func (f *fixture) fill(ctx context.Context, n, publishers int) error {
	return measure.InParallel(publishers, n, func(task int) error { return f.publish(ctx, task) })
}

// publishAndWait publishes a task, and waits until it has run.
func (f *fixture) publishAndWait(ctx context.Context, t *runCounter, task int) error {
	return errors.Join(f.publish(ctx, task), measure.Until(ctx, waitLimit, func() bool { return t.runs[task].Load() > 0 }))
}

// awaitSettled waits until the server knows the outcome of every task. It returns measure.ErrTooLong after limit.
func (f *fixture) awaitSettled(ctx context.Context, limit time.Duration) error {
	for end := time.Now().Add(limit); ; time.Sleep(time.Millisecond) {
		left, err := f.client.Left(ctx)
		if err != nil || left == 0 {
			return err
		}
		if time.Now().After(end) {
			return fmt.Errorf("%d outcomes: %w", left, measure.ErrTooLong)
		}
	}
}

// waitLimit is how long to wait for anything that must happen.
const waitLimit = 2 * time.Minute
