package measure

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// A Cost is the resource usage of some work, in this process (without its children) and on the servers.
type Cost struct {
	Took, CPU     time.Duration
	Allocs, Bytes uint64
	Servers       ServerUsage
}

// CostOf calls do and returns its cost. The figures of this process are read immediately before and after the call.
func CostOf(ctx context.Context, servers Servers, do func() error) (c Cost, err error) {
	var before, after runtime.MemStats
	c.Servers, err = During(ctx, servers, func() error {
		runtime.ReadMemStats(&before)
		began, cpu := time.Now(), clientCPU()
		err := do()
		c.Took, c.CPU = time.Since(began), clientCPU()-cpu
		runtime.ReadMemStats(&after)
		return err
	})
	c.Allocs, c.Bytes = after.Mallocs-before.Mallocs, after.TotalAlloc-before.TotalAlloc
	return c, err
}

// A Load is the result of [Repeat] or [Arrive]: the operations that were done, and their cost.
type Load struct {
	Cost
	Done, Failed atomic.Int64
	Failure      error // the first error of an operation
	// Goroutines is the number of goroutines halfway through, not counting the callers and goroutines that existed before.
	// Only Repeat sets it.
	Goroutines int
}

// Repeat makes callers repeat an operation as fast as possible for d, with a minimum number of operations per caller. It
// allocates nothing per operation.
func Repeat(ctx context.Context, servers Servers, callers int, d time.Duration, minOps int, operation func(caller int) error) (l *Load, err error) {
	var (
		over atomic.Bool
		all  sync.WaitGroup
	)
	l = new(Load)
	repeat := func(caller int) {
		done := int64(0)
		for n := 0; n < minOps || !over.Load(); n++ {
			err := operation(caller)
			if err == nil {
				done++
				continue
			}
			l.fail(err)
			time.Sleep(time.Millisecond) // a subject that fails immediately must not use the whole CPU
		}
		l.Done.Add(done)
	}
	goroutines := runtime.NumGoroutine() + callers
	l.Cost, err = CostOf(ctx, servers, func() error {
		for caller := range callers {
			all.Go(func() { repeat(caller) })
		}
		time.Sleep(d / 2)
		l.Goroutines = max(runtime.NumGoroutine()-goroutines, 0)
		time.Sleep(d - d/2)
		over.Store(true)
		all.Wait()
		return nil
	})
	return l, err
}

// fail counts a failed operation.
func (l *Load) fail(err error) {
	if l.Failed.Add(1) == 1 {
		l.Failure = err
	}
}

// Per divides a total by the number of completed operations.
func (l *Load) Per(total float64) float64 { return Ratio(total, float64(l.Done.Load())) }
