package lock

import (
	"context"
	"runtime"
	"strconv"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// An EndurePlan configures the measurement of many operations.
type EndurePlan struct {
	Nodes      int   `json:"nodes"`
	Callers    int   `json:"callers"`
	Operations int64 `json:"operations"`
}

// An EndureRun shows what remains in a process after many operations.
type EndureRun struct {
	Subject          string  `json:"subject"`
	Nodes            int     `json:"nodes"`
	Callers          int     `json:"callers"`
	Operations       int64   `json:"operations"`
	Seconds          float64 `json:"seconds"`
	HeapBefore       int64   `json:"heap_before_bytes"` // after a warm-up and a garbage collection
	HeapAfter        int64   `json:"heap_after_bytes"`
	GoroutinesBefore int     `json:"goroutines_before"`
	GoroutinesAfter  int     `json:"goroutines_after"`
	KeysLeft         int64   `json:"keys_left_on_the_servers"`
}

// Endure runs many operations, each with a new lock name, with the first subject that supports the number of nodes.
func (s *Suite) Endure(ctx context.Context, plan EndurePlan) ([]EndureRun, error) {
	subjects := s.fitting(plan.Nodes)
	if len(subjects) == 0 {
		return nil, nil
	}
	return with(ctx, plan.Nodes, s.TTL, subjects[:1], func(opened []openSubject) ([]EndureRun, error) {
		e := opened[0]
		r := EndureRun{Subject: e.Name(), Nodes: plan.Nodes, Callers: plan.Callers, Operations: plan.Operations}
		// Connections and their buffers are created on demand and remain, so the warm-up creates them before the first
		// measurement.
		if err := operate(ctx, e.client, plan.Callers, 10*plan.Callers); err != nil {
			return nil, err
		}
		r.HeapBefore, r.GoroutinesBefore = settledHeap(), runtime.NumGoroutine()
		start := time.Now()
		if err := operate(ctx, e.client, plan.Callers, int(plan.Operations)); err != nil {
			return nil, err
		}
		r.Seconds = time.Since(start).Seconds()
		_ = measure.Until(ctx, time.Second, func() bool { return runtime.NumGoroutine() <= r.GoroutinesBefore }) // some are about to end
		r.GoroutinesAfter = runtime.NumGoroutine()
		r.HeapAfter = settledHeap()
		keys, err := e.keys(ctx)
		if err != nil {
			return nil, err
		}
		r.KeysLeft = measure.Sum(keys, func(n int64) int64 { return n })
		s.Tell("%s after %d operations: heap %d -> %d bytes, goroutines %d -> %d", r.Subject, r.Operations,
			r.HeapBefore, r.HeapAfter, r.GoroutinesBefore, r.GoroutinesAfter)
		return []EndureRun{r}, nil
	})
}

// operate runs n operations, each with a new lock name.
func operate(ctx context.Context, client Client, callers, n int) error {
	return measure.InParallel(callers, n, func(i int) error {
		return acquireAndRelease(ctx, client, "benchmark:endure:"+strconv.Itoa(i))
	})
}

func acquireAndRelease(ctx context.Context, client Client, name string) error {
	hold, err := client.Acquire(ctx, name)
	if err != nil {
		return err
	}
	return hold.Release(ctx)
}
