package lock

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/quantile"
)

// A HeldPlan configures the measurement of held locks. Each number in Counts is held for the corresponding time in For.
type HeldPlan struct {
	Nodes  int             `json:"nodes"`
	TTL    time.Duration   `json:"ttl_ns"`
	Counts []int           `json:"counts"`
	For    []time.Duration `json:"for_ns"` // one for each of Counts, longer than TTL
	// Ramp is the time over which the locks are acquired, at a constant rate. Locks that are acquired in one burst are also
	// renewed in large batches, which hides much of their cost.
	Ramp time.Duration `json:"ramp_ns,omitempty"`
	// ProbeRate is the number of other locks per second that the client acquires at random times to measure their latency. It
	// does so for ProbeFor before the ramp, and again after For. If ProbeRate is 0, the latency is not measured.
	ProbeRate int           `json:"probes_per_second,omitempty"`
	ProbeFor  time.Duration `json:"probe_for_ns,omitempty"`
	// FirstOnly limits the measurement to the first subject that renews its locks.
	FirstOnly bool `json:"first_only,omitempty"`
}

// A HeldRun contains the measurements of many locks that one client held and renewed at the same time.
type HeldRun struct {
	Subject       string  `json:"subject"`
	Nodes         int     `json:"nodes"`
	Leases        int     `json:"leases"`
	TTLSeconds    float64 `json:"ttl_seconds"`
	Seconds       float64 `json:"seconds"` // how long they were held; longer than the TTL
	Lost          int     `json:"lost"`
	NotReleased   int     `json:"not_released"`            // releases that no majority confirmed
	KeysOnMedian  int64   `json:"keys_on_the_middle_node"` // at the end; a majority of the nodes has at least that many keys
	BytesPerLease float64 `json:"bytes_per_lease"`         // heap memory
	Goroutines    int     `json:"goroutines"`              // additional goroutines while the locks are held
	ClientCores   float64 `json:"client_cores"`            // CPU seconds per second
	ServerCores   float64 `json:"server_cores"`            // the same for all servers together
	// Alone and Beside describe other acquires by the same client, without the held locks and with them.
	Alone  Probes `json:"acquire_alone,omitzero"`
	Beside Probes `json:"acquire_beside,omitzero"`
	// ProbeFailures is the number of those other locks whose acquire or release failed.
	ProbeFailures int64 `json:"probe_failures,omitempty"`
}

// Probes are the number and the latency of the acquires that measure how held locks affect other calls.
type Probes struct {
	Count int64          `json:"count"`
	P99   measure.Micros `json:"p99_us"`
}

// Held measures the cost of held locks for every subject that renews them automatically.
func (s *Suite) Held(ctx context.Context, plan HeldPlan) ([]HeldRun, error) {
	var runs []HeldRun
	for _, subject := range slices.DeleteFunc(s.fitting(plan.Nodes), func(one Subject) bool { return measure.Is[LoadOnly](one) }) {
		for i, count := range plan.Counts {
			run := HeldRun{Subject: subject.Name(), Nodes: plan.Nodes, Leases: count, TTLSeconds: plan.TTL.Seconds(), Seconds: plan.For[i].Seconds()}
			renews, err := with(ctx, plan.Nodes, plan.TTL, []Subject{subject}, func(opened []openSubject) (bool, error) {
				if renews, err := renewsItself(ctx, opened[0].client); !renews || err != nil {
					return false, err
				}
				return true, run.measure(ctx, opened[0], plan, plan.For[i])
			})
			if err != nil {
				return runs, fmt.Errorf("%s holding %d: %w", subject.Name(), count, err)
			}
			if !renews {
				break
			}
			s.Tell("%s holding %d: %d lost, %.0f bytes each, %.2f cores; p99 of other acquires %.0f µs, and %.0f µs without them",
				subject.Name(), count, run.Lost, run.BytesPerLease, run.ClientCores, run.Beside.P99, run.Alone.P99)
			runs = append(runs, run)
		}
		if plan.FirstOnly && len(runs) > 0 {
			break
		}
	}
	return runs, nil
}

// heldCallers is the number of goroutines that acquire and release the locks.
const heldCallers = 64

// measure holds the locks for d.
func (r *HeldRun) measure(ctx context.Context, e openSubject, plan HeldPlan, d time.Duration) (err error) {
	// A warm-up opens the connections, so that they are not counted as a cost of the locks.
	callers := min(heldCallers, r.Leases)
	if err := operate(ctx, e.client, callers, 20*callers); err != nil {
		return err
	}
	if r.Alone, err = r.probe(ctx, e, plan); err != nil {
		return err
	}
	holds := make([]Renewed, r.Leases)
	heap, goroutines := settledHeap(), runtime.NumGoroutine()
	if err := acquireEvenly(ctx, e.client, holds, plan.Ramp); err != nil {
		return err
	}
	r.BytesPerLease = float64(settledHeap()-heap) / float64(r.Leases)
	cost, err := measure.CostOf(ctx, e.servers, func() error { return measure.Sleep(ctx, d) })
	if err != nil {
		return err
	}
	r.ClientCores, r.ServerCores = cost.CPU.Seconds()/d.Seconds(), cost.Servers.CPU.Seconds()/d.Seconds()
	r.Goroutines = runtime.NumGoroutine() - goroutines
	if r.Beside, err = r.probe(ctx, e, plan); err != nil {
		return err
	}
	if keys, err := e.keys(ctx); err == nil {
		r.KeysOnMedian = quantile.Of(keys, 0.5)
	}
	var lost, notReleased atomic.Int64
	_ = measure.InParallel(heldCallers, len(holds), func(i int) error {
		if !holds[i].Valid() {
			lost.Add(1)
		} else if holds[i].Release(ctx) != nil {
			notReleased.Add(1)
		}
		return nil
	})
	r.Lost, r.NotReleased = int(lost.Load()), int(notReleased.Load())
	return ctx.Err()
}

// acquireEvenly fills holds with locks that it acquires at a constant rate within ramp.
func acquireEvenly(ctx context.Context, client Client, holds []Renewed, ramp time.Duration) error {
	start := time.Now()
	return measure.InParallel(heldCallers, len(holds), func(i int) error {
		due := start.Add(ramp * time.Duration(i) / time.Duration(len(holds)))
		if err := measure.Sleep(ctx, time.Until(due)); err != nil {
			return err
		}
		hold, err := client.Acquire(ctx, "benchmark:held:"+strconv.Itoa(i))
		if err == nil {
			holds[i] = hold.(Renewed)
		}
		return err
	})
}

// probe returns the latency of acquires of other names. Every call uses the same arrival times.
func (r *HeldRun) probe(ctx context.Context, e openSubject, plan HeldPlan) (Probes, error) {
	if plan.ProbeRate == 0 {
		return Probes{}, nil
	}
	times := newOperationTimes()
	round, err := e.arrivals(ctx, Workload{Rate: plan.ProbeRate}, plan.ProbeFor, 0, times)
	r.ProbeFailures += round.Failures
	acquires := times.merged().acquire.Summary()
	return Probes{Count: acquires.Count, P99: acquires.P99}, err
}

// renewsItself reports whether the client's locks renew themselves.
func renewsItself(ctx context.Context, client Client) (bool, error) {
	hold, err := client.Acquire(ctx, "benchmark:probe")
	if err != nil {
		return false, err
	}
	return measure.Is[Renewed](hold), hold.Release(ctx)
}

// settledHeap returns the size of the heap after garbage collection.
func settledHeap() int64 {
	runtime.GC()
	runtime.GC() // also frees what finalizers and pools released in the first run
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
