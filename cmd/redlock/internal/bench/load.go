package bench

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/histogram"
	"github.com/quorumlock/quorumlock/redlock"
)

// A latencyRecorder collects durations. Its methods may be called from several goroutines.
type latencyRecorder struct {
	mu   sync.Mutex
	hist histogram.Histogram
}

func newLatencyRecorder() *latencyRecorder {
	return &latencyRecorder{hist: histogram.New(time.Hour)}
}

func (g *latencyRecorder) record(d time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.hist.Record(d)
}

// summary returns the count and percentiles.
func (g *latencyRecorder) summary() latencies {
	g.mu.Lock()
	defer g.mu.Unlock()
	at := func(q float64) cli.Millis { return cli.Millis(g.hist.Quantile(q)) }
	return latencies{Count: g.hist.Count(), P50: at(0.5), P99: at(0.99), Max: cli.Millis(g.hist.Max())}
}

// A failureCounter counts errors, and keeps the text of the first one.
type failureCounter struct {
	count atomic.Int64
	// first is the text of the first error. It is not synchronized, so read it only after the measurement.
	first string
}

// addUnlessDone counts err unless ctx is canceled, since the end of the measurement makes pending calls fail.
func (f *failureCounter) addUnlessDone(ctx context.Context, err error) {
	if ctx.Err() == nil {
		f.add(ctx, err)
	}
}

// add counts err even after the measurement is over. A failed release always counts, because its lock may remain on the
// nodes.
func (f *failureCounter) add(ctx context.Context, err error) {
	if f.count.Add(1) == 1 {
		f.first = cli.Explain(err)
	}
	_ = clock.Sleep(ctx, time.Millisecond) // do not retry at full speed
}

// A loadMeter measures callers that each use their own lock.
type loadMeter struct {
	locker *redlock.Locker
	// Each latencyRecorder holds the latencies of one operation. The number of samples in release is also the number of
	// complete acquire-extend-release cycles.
	acquire, extend, release *latencyRecorder
	failures                 failureCounter
}

// load measures callers that each use their own lock.
func (b *bench) load(ctx context.Context, locker *redlock.Locker, callers int) loadResult {
	l := &loadMeter{locker: locker, acquire: newLatencyRecorder(), extend: newLatencyRecorder(), release: newLatencyRecorder()}
	perSecond := b.run(ctx, fmt.Sprintf("%d callers", callers), callers, l.release, func(ctx context.Context, caller int) {
		l.cycle(ctx, b.prefix+strconv.Itoa(caller))
	})
	b.noteUnavailable(locker)
	return loadResult{
		Callers: callers, PerSecond: perSecond, Cycles: l.release.summary().Count,
		Failures: l.failures.count.Load(), Failure: l.failures.first,
		Acquire: l.acquire.summary(), Extend: l.extend.summary(), Release: l.release.summary(),
	}
}

// cycle acquires, extends and releases a lock. It releases the lock even if ctx is canceled meanwhile.
func (l *loadMeter) cycle(ctx context.Context, name string) {
	start := time.Now()
	lease, err := l.locker.Acquire(ctx, name)
	if err != nil {
		l.failures.addUnlessDone(ctx, err)
		return
	}
	acquired := time.Now()
	l.acquire.record(acquired.Sub(start))
	if err := lease.Extend(context.WithoutCancel(ctx)); err != nil {
		l.failures.addUnlessDone(ctx, err)
	} else {
		l.extend.record(time.Since(acquired))
	}
	releasing := time.Now()
	if err := lease.Release(context.WithoutCancel(ctx)); err != nil {
		l.failures.add(ctx, err)
		return
	}
	l.release.record(time.Since(releasing))
}
