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

// A line is a queue with its servers, and a client in this process.
type line struct {
	*Suite
	*measure.Backend
	client  Client
	started measure.Closers
}

// with starts the servers of a subject, opens a client, and ends all that the line has started after do.
func with[R any](ctx context.Context, s *Suite, subject Subject, concurrency int, do func(*line) (R, error)) (none R, err error) {
	backend, err := measure.StartBackend(ctx, s.Plan.Nodes)
	if err != nil {
		return none, err
	}
	l := &line{Suite: s, Backend: backend, started: measure.Closers{backend.Close}}
	defer func() { err = errors.Join(err, l.started.Close()) }()
	if l.client, err = subject.OpenQueue(ctx, l.site(concurrency)); err != nil {
		return none, fmt.Errorf("opening %s: %w", subject.Name(), err)
	}
	l.started.Add(l.client.Close)
	return do(l)
}

// each is [measure.Each] with a new line for each measurement.
func each[W any, S Subject, R any](ctx context.Context, s *Suite, ways []W, format string, subjects []S, concurrency int,
	do func(*line, context.Context, W, S) (R, error),
) ([]R, error) {
	return measure.Each(ways, format, subjects, func(way W, subject S) (R, error) {
		return with(ctx, s, subject, concurrency, func(l *line) (R, error) { return do(l, ctx, way, subject) })
	})
}

// eachAtOnce is like each, but runs all measurements concurrently. It suits those that wait minutes for a queue's timeout
// and only poll meanwhile.
func eachAtOnce[W any, S Subject, R any](ctx context.Context, s *Suite, ways []W, format string, subjects []S, concurrency int,
	do func(*line, context.Context, W, S) (R, error),
) ([]R, error) {
	var telling sync.Mutex
	shared := *s
	shared.Tell = func(format string, args ...any) {
		telling.Lock()
		defer telling.Unlock()
		s.Tell(format, args...)
	}
	errs := make([]error, len(ways)*len(subjects))
	results := measure.Together(len(errs), func(i int) (result []R) {
		way, subject := ways[i/len(subjects)], subjects[i%len(subjects)]
		result, errs[i] = each(ctx, &shared, []W{way}, format, []S{subject}, concurrency, do)
		return result
	})
	return slices.Concat(results...), errors.Join(errs...)
}

func (l *line) site(concurrency int) Site {
	return Site{Data: l.Data.Addrs()[0], Locks: l.Locks.Addrs(), Concurrency: concurrency}
}

// consume starts a consumer. stop, or the end of the line, stops it and waits until it has returned.
func (l *line) consume(ctx context.Context, client Client, t *tally) (stop func() error) {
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
	l.started.Add(stop)
	return stop
}

// publish adds a task whose payload is its index in a tally, plus 1.
func (l *line) publish(ctx context.Context, task int) error {
	return l.client.Publish(ctx, strconv.Itoa(task+1))
}

// fill publishes n tasks.
func (l *line) fill(ctx context.Context, n, publishers int) error {
	return measure.InParallel(publishers, n, func(task int) error { return l.publish(ctx, task) })
}

// try publishes a task, and waits until it has run.
func (l *line) try(ctx context.Context, t *tally, task int) error {
	return errors.Join(l.publish(ctx, task), measure.Until(ctx, patience, func() bool { return t.runs[task].Load() > 0 }))
}

// awaitSettled waits until the server knows the outcome of every task. It returns measure.ErrTooLong after limit.
func (l *line) awaitSettled(ctx context.Context, limit time.Duration) error {
	for end := time.Now().Add(limit); ; time.Sleep(time.Millisecond) {
		left, err := l.client.Left(ctx)
		if err != nil || left == 0 {
			return err
		}
		if time.Now().After(end) {
			return fmt.Errorf("%d outcomes: %w", left, measure.ErrTooLong)
		}
	}
}

// patience is how long to wait for anything that must happen.
const patience = 2 * time.Minute
