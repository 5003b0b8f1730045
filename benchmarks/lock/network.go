package lock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// A Workload describes the servers, their distance from the client, and how the client's locks are requested. It has either
// Callers or a Rate. No two concurrent operations use the same lock name.
type Workload struct {
	Nodes int `json:"nodes"`
	// Group makes the only node a replicated group: a primary, and one replica that is as far from it as the client is.
	Group bool `json:"group,omitempty"`
	// Distance is the round-trip time that a proxy adds. If it is 0, there is no proxy.
	Distance time.Duration `json:"distance_ns,omitempty"`
	// Callers is the number of goroutines that acquire and release a lock as fast as possible.
	Callers int `json:"callers,omitempty"`
	// Rate is the number of operations per second that start at random times.
	Rate int `json:"arrivals_per_second,omitempty"`
	// Do makes this project's lock use its method Do instead of Acquire and Release. Other locks are measured as usual.
	Do bool `json:"do,omitempty"`
	// NewNames makes callers use a new lock name for each operation, as arrivals always do. The servers' CPU time then includes
	// the expiry of the keys that the operations leave behind.
	NewNames bool `json:"new_names,omitempty"`
	// Busy keeps each processor of this process busy with a goroutine that never blocks.
	Busy bool `json:"busy,omitempty"`
}

// String describes the workload, as in "1 server, 1 ms away, 16 callers".
func (w Workload) String() string {
	text := fmt.Sprintf("%d %s", w.Nodes, measure.Plural("server", w.Nodes))
	if w.Group {
		text = "replicated group"
	}
	if w.Distance > 0 {
		text += fmt.Sprintf(", %g ms away", measure.Milliseconds(w.Distance))
	}
	if w.Rate > 0 {
		text += fmt.Sprintf(", %d arrivals/s", w.Rate)
	} else {
		text += fmt.Sprintf(", %d %s", w.Callers, measure.Plural("caller", w.Callers))
	}
	if w.Do {
		text += ", with Do"
	}
	if w.NewNames {
		text += ", new names"
	}
	if w.Busy {
		text += ", all processors busy"
	}
	return text
}

// fits reports whether the subject can run on the workload's servers, which are always Redis servers.
func (w Workload) fits(subject Subject) bool {
	switch {
	case measure.Is[Hoster](subject):
		return false
	case w.Group:
		return measure.Is[Replicated](subject)
	}
	return subject.Fits(w.Nodes)
}

// A NetworkPlan measures each of Workloads. Each round lasts For, after a WarmUp for each subject.
type NetworkPlan struct {
	Workloads []Workload    `json:"workloads"`
	For       time.Duration `json:"for_ns"`
	WarmUp    time.Duration `json:"warm_up_ns"`
	Rounds    int           `json:"rounds,omitempty"` // if not 0, instead of the suite's
	// MinArrivals extends the rounds of a workload with a low rate until they have that many operations.
	MinArrivals int `json:"min_arrivals,omitempty"`
}

// roundTime returns how long a round of the workload lasts.
func (p NetworkPlan) roundTime(w Workload) time.Duration {
	d := p.For
	if w.Busy {
		d *= 2 // a single operation can take several time slices of the scheduler
	}
	if w.Rate > 0 {
		d = max(d, time.Duration(p.MinArrivals)*time.Second/time.Duration(w.Rate))
	}
	return d
}

// NetworkResults are the measurements of locks whose servers are at a distance.
type NetworkResults struct {
	Subjects []measure.Entry `json:"subjects"`
	Cells    []NetworkCell   `json:"cells"`
}

// A NetworkCell contains the measurements of one subject under one workload.
type NetworkCell struct {
	Subject  string   `json:"subject"`
	Workload Workload `json:"workload"`
	// RoundTrip is the median time of a PING from the client, measured before the rounds.
	RoundTrip measure.Micros `json:"round_trip_us"`
	Rounds    []NetworkRound `json:"rounds"`
	// Both is the latency of an acquire and its release, in all rounds together.
	Both measure.Distribution `json:"both"`
}

// A NetworkRound is the cost and the latency of one round. The latency of a random arrival is counted from its scheduled
// time. The servers' figures of a group are those of its primary.
type NetworkRound struct {
	LoadRound
	P50  measure.Micros `json:"p50_us"`
	Mean measure.Micros `json:"mean_us"`
	P99  measure.Micros `json:"p99_us"`
}

// Failures returns the failed operations of all rounds.
func (c NetworkCell) Failures() int64 {
	return measure.Sum(c.Rounds, func(r NetworkRound) int64 { return r.Failures })
}

func (r NetworkRound) median() float64 { return float64(r.P50) }

// Network measures the subjects under every workload of the plan that they support. It verifies mutual exclusion first,
// once for each number of servers and once for groups.
func (s *Suite) Network(ctx context.Context, plan NetworkPlan) ([]NetworkCell, error) {
	checked := make(map[Workload]bool)
	return measure.All(plan.Workloads, func(w Workload) (cells []NetworkCell, err error) {
		subjects := measure.Where(s.Subjects, w.fits)
		if len(subjects) == 0 {
			return nil, nil
		}
		var started measure.Closers
		defer func() { err = errors.Join(err, started.Close()) }()
		opened, roundTrip, err := s.deploy(ctx, w, subjects, &started)
		if err != nil {
			return nil, fmt.Errorf("%v: %w", w, err)
		}
		if servers := (Workload{Nodes: w.Nodes, Group: w.Group}); !checked[servers] {
			checked[servers] = true
			if _, err := measure.Each([]Workload{w}, "%v", opened, func(_ Workload, e openSubject) (bool, error) { return true, e.check(ctx) }); err != nil {
				return nil, err
			}
		}
		return s.underWorkload(ctx, plan, w, opened, roundTrip)
	})
}

// deploy starts the servers of a workload, opens a client for each subject, and adds all of them to started.
func (s *Suite) deploy(ctx context.Context, w Workload, subjects []Subject, started *measure.Closers) (opened []openSubject, roundTrip measure.Micros, err error) {
	fleet, err := measure.StartFleet(ctx, w.Nodes)
	if err != nil {
		return nil, 0, err
	}
	started.Add(fleet.Close)
	delay, err := measure.StartDelay(ctx, w.Distance, fleet.Addrs())
	if err != nil {
		return nil, 0, err
	}
	started.Add(delay.Close)
	if w.Group {
		if err := fleet.AddReplica(ctx, delay.Addrs[0]); err != nil {
			return nil, 0, err
		}
	}
	for _, subject := range subjects {
		if w.Group {
			subject = onGroup{subject.(Replicated)}
		}
		e := openSubject{Subject: subject, servers: fleet, site: measure.Site{Addrs: delay.Addrs, TTL: s.TTL}}
		if e.client, err = subject.Open(ctx, e.site); err != nil {
			return nil, 0, fmt.Errorf("opening %s: %w", subject.Name(), err)
		}
		started.Add(e.client.Close)
		opened = append(opened, e)
	}
	roundTrip, err = delay.RoundTrip(ctx)
	return opened, roundTrip, err
}

// onGroup is a subject whose Open opens a client for a replicated group.
type onGroup struct{ Replicated }

func (s onGroup) Open(ctx context.Context, site measure.Site) (Client, error) {
	return s.OpenGroup(ctx, site)
}

// underWorkload measures the subjects in interleaved rounds, after a warm-up. Within a round, all subjects get the same
// arrival times.
func (s *Suite) underWorkload(ctx context.Context, plan NetworkPlan, w Workload, opened []openSubject, roundTrip measure.Micros) (cells []NetworkCell, err error) {
	latencies := make([]measure.Histogram, len(opened))
	for i, e := range opened {
		if _, err := e.workloadRound(ctx, w, plan.WarmUp, 0, measure.NewHistogram()); err != nil {
			return nil, fmt.Errorf("%s, %v: %w", e.Name(), w, err)
		}
		latencies[i] = measure.NewHistogram()
	}
	numbers := make([]uint64, len(opened))
	rounds, err := measure.Rounds(cmp.Or(plan.Rounds, s.Rounds), opened, w.String(), func(i int, e openSubject) (NetworkRound, error) {
		numbers[i]++
		return e.workloadRound(ctx, w, plan.roundTime(w), numbers[i], latencies[i])
	})
	for i := range rounds {
		c := NetworkCell{Subject: opened[i].Name(), Workload: w, RoundTrip: roundTrip, Rounds: rounds[i], Both: latencies[i].Distribution()}
		cells = append(cells, c)
		compared := ""
		if i > 0 {
			compared = fmt.Sprintf("; %s takes %.2f times as long", cells[0].Subject, medianRatio(cells[0].Rounds, c.Rounds, NetworkRound.median))
		}
		if i > 0 && w.Rate == 0 {
			compared += fmt.Sprintf(" and makes %.2f times as many", medianRatio(cells[0].Rounds, c.Rounds, NetworkRound.PerSecond))
		}
		s.Tell("%s, %v (round trip %.0f µs): %.0f op/s, median %.0f µs, p99 %.0f µs, server CPU %.1f µs%s", c.Subject, w, roundTrip,
			measure.Median(c.Rounds, NetworkRound.PerSecond), measure.Median(c.Rounds, NetworkRound.median), c.Both.P99, c.serverCPU(), compared)
	}
	return cells, err
}

// serverCPU returns the median CPU time of the servers per operation.
func (c NetworkCell) serverCPU() measure.Micros {
	return measure.Median(c.Rounds, func(r NetworkRound) measure.Micros { return r.ServerCPU })
}

// workloadRound runs the round with the given number for d, and adds its latencies to all.
func (e openSubject) workloadRound(ctx context.Context, w Workload, d time.Duration, number uint64, all measure.Histogram) (r NetworkRound, err error) {
	times := newOperationTimes()
	if w.Busy {
		defer occupyProcessors()()
	}
	if w.Rate > 0 {
		r.LoadRound, err = e.arrivals(ctx, w, d, number, times)
	} else {
		r.LoadRound, err = e.round(ctx, w, d, stuckAfter, times)
	}
	both := times.merged().both
	all.Merge(both)
	latency := both.Summary()
	r.P50, r.Mean, r.P99 = latency.P50, latency.Mean, latency.P99
	return r, err
}

// occupyProcessors runs a loop on each processor until stop is called.
func occupyProcessors() (stop func()) {
	var (
		over  atomic.Bool
		loops sync.WaitGroup
	)
	for range runtime.GOMAXPROCS(0) {
		loops.Go(func() {
			for !over.Load() { // spinning is the purpose
			}
		})
	}
	return func() {
		over.Store(true)
		loops.Wait()
	}
}
