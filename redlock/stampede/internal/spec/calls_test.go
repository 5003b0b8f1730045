package spec_test

// This file has the scenarios for the library.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// describe returns a value, or the kind of an error.
func describe(value string, err error) string {
	_, loadFailed := errors.AsType[*stampede.LoadError](err)
	switch {
	case err == nil:
		return value
	case errors.Is(err, stampede.ErrNotFound):
		return "ErrNotFound"
	case loadFailed:
		return "LoadError"
	case errors.Is(err, stampede.ErrUnavailable):
		return "ErrUnavailable"
	case errors.Is(err, stampede.ErrFenced):
		return "ErrFenced"
	case errors.Is(err, context.DeadlineExceeded):
		return "DeadlineExceeded"
	}
	return err.Error()
}

func describeEntry(entry stampede.Entry[string], err error) string { return describe(entry.Value, err) }

// describeWrite returns "nil" or "error". The kind of error is that of go-redis.
func describeWrite(err error) string {
	if err != nil {
		return "error"
	}
	return "nil"
}

// each makes a call on each instance, 10 ms apart, and returns the different results.
func each[I any](w *world, instances []I, call func(context.Context, I) string) string {
	results := make([]string, len(instances))
	var calls sync.WaitGroup
	for i, instance := range instances {
		calls.Go(func() { results[i] = w.timed(func(ctx context.Context) string { return call(ctx, instance) }) })
		time.Sleep(10 * time.Millisecond)
	}
	calls.Wait()
	return strings.Join(slices.Compact(results), " / ")
}

func (w *world) caches(n int, opts ...stampede.Option) (all []*stampede.Cache[string]) {
	for range n {
		all = append(all, w.cache(opts...))
	}
	return all
}

// get calls GetOrLoad with the callers' deadline.
func (w *world) get(c *stampede.Cache[string], key string) string {
	return w.timed(func(ctx context.Context) string { return describeEntry(c.GetOrLoad(ctx, key, w.source.load)) })
}

func getOrLoad(w *world, opts []stampede.Option) string {
	return each(w, w.caches(2, opts...), func(ctx context.Context, c *stampede.Cache[string]) string {
		return describeEntry(c.GetOrLoad(ctx, key, w.source.load))
	})
}

func getOrLoadMany(w *world, opts []stampede.Option) string {
	return each(w, w.caches(2, opts...), func(ctx context.Context, c *stampede.Cache[string]) string {
		entries, err := c.GetOrLoadMany(ctx, []string{key, "other"}, w.source.loadMany)
		if err != nil {
			return fmt.Sprintf("%d values and %s", len(entries), describe("", err))
		}
		return fmt.Sprintf("%d values", len(entries))
	})
}

func readRepeatedly(w *world, opts []stampede.Option) string {
	c, results := w.hot, make([]string, 10)
	if c == nil {
		c = w.cache(opts...)
	}
	for i := range results {
		results[i] = w.get(c, key)
		time.Sleep(80 * time.Millisecond)
	}
	return results[0] + " to " + results[len(results)-1]
}

func refresh(w *world, opts []stampede.Option) string {
	return each(w, w.caches(2, opts...), func(ctx context.Context, c *stampede.Cache[string]) string {
		return describeEntry(c.Refresh(ctx, key, w.source.load))
	}) + ", then " + w.stored()
}

func put(w *world, opts []stampede.Option) string {
	c := w.cache(opts...)
	return w.timed(func(ctx context.Context) string { return describeWrite(c.Put(ctx, key, "new", 0)) }) + ", then " + w.stored()
}

func invalidate(w *world, opts []stampede.Option) string {
	c := w.cache(opts...)
	return w.timed(func(ctx context.Context) string { return describeWrite(c.Invalidate(ctx, key)) }) + ", then " + w.stored()
}
