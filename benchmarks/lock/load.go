package lock

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// A LoadPlan measures each combination of Callers and Nodes. Each round lasts For, after a WarmUp for each subject.
type LoadPlan struct {
	Callers []int         `json:"callers"`
	Nodes   []int         `json:"nodes"`
	For     time.Duration `json:"for_ns"`
	WarmUp  time.Duration `json:"warm_up_ns"`
	Rounds  int           `json:"rounds,omitempty"` // if not 0, instead of the suite's
	// Stuck is how long after the end of a round an operation is canceled and counted as failed. Default: one minute.
	Stuck time.Duration `json:"stuck_ns,omitempty"`
}

// A LoadCell contains the measurements of one subject under one load: each caller acquires and releases its own lock as
// fast as possible.
type LoadCell struct {
	Subject string               `json:"subject"`
	Callers int                  `json:"callers"`
	Nodes   int                  `json:"nodes"`
	Rounds  []LoadRound          `json:"rounds"`
	Acquire measure.Distribution `json:"acquire"` // of all rounds
	Release measure.Distribution `json:"release"`
	Both    measure.Distribution `json:"both"` // acquire and release together
}

// A LoadRound is the cost of one round. An operation is an acquire and its release.
type LoadRound struct {
	Operations  int64          `json:"operations"`
	Failures    int64          `json:"failures"`
	Failure     string         `json:"failure,omitempty"` // the first error
	Seconds     float64        `json:"seconds"`
	Allocs      float64        `json:"allocs_per_op"`
	Bytes       float64        `json:"bytes_per_op"`
	ClientCPU   measure.Micros `json:"client_cpu_us_per_op"`
	ServerCPU   measure.Micros `json:"server_cpu_us_per_op"`
	Commands    float64        `json:"server_commands_per_op"`
	Scripts     float64        `json:"server_scripts_per_op"`
	ScriptTime  measure.Micros `json:"server_script_us"` // average time of one script, from commandstats
	ServerReads float64        `json:"server_reads_per_op"`
	Goroutines  int            `json:"goroutines"` // goroutines in addition to the callers and those that existed before
}

// PerSecond returns the operations per second.
func (r LoadRound) PerSecond() float64 { return float64(r.Operations) / r.Seconds }

// PerOp returns the time of the round divided by the operations of all callers.
func (r LoadRound) PerOp() time.Duration {
	return time.Duration(r.Seconds / float64(r.Operations) * float64(time.Second))
}

// Median returns the median of a figure over all rounds.
func (c LoadCell) Median(of func(LoadRound) float64) float64 { return measure.Median(c.Rounds, of) }

// Failures returns the failed operations of all rounds.
func (c LoadCell) Failures() int64 {
	return measure.Sum(c.Rounds, func(r LoadRound) int64 { return r.Failures })
}

// times returns the throughput of c relative to other.
func (c LoadCell) times(other LoadCell) float64 {
	return medianRatio(c.Rounds, other.Rounds, LoadRound.PerSecond)
}

// medianRatio returns a figure of one subject relative to that of another. It is the median of the ratios of each round,
// because other load on the machine slows both subjects within a round.
func medianRatio[R any](rounds, others []R, of func(R) float64) float64 {
	ratios := make([]float64, len(rounds))
	for i, round := range rounds {
		ratios[i] = measure.Ratio(of(round), of(others[i]))
	}
	return measure.MedianOf(ratios)
}

// Load measures every subject under every load of the plan.
func (s *Suite) Load(ctx context.Context, plan LoadPlan) ([]LoadCell, error) {
	return measure.All(plan.Nodes, func(nodes int) ([]LoadCell, error) {
		return with(ctx, nodes, s.TTL, s.fitting(nodes), func(opened []openSubject) ([]LoadCell, error) {
			return s.underLoads(ctx, plan, nodes, opened)
		})
	})
}

// Own measures the cost of the library itself, without a network and Redis.
func (s *Suite) Own(ctx context.Context, plan LoadPlan) ([]LoadCell, error) {
	return measure.All(plan.Nodes, func(nodes int) ([]LoadCell, error) {
		return with(ctx, nodes, s.TTL, []Subject{InMemory()}, func(opened []openSubject) ([]LoadCell, error) {
			// The check uses a single client, because each client has its own nodes.
			if err := checkExclusion(ctx, opened[0].client, opened[0].client); err != nil {
				return nil, err
			}
			return s.underLoads(ctx, plan, nodes, opened)
		})
	})
}

// underLoads measures the subjects with each number of callers, after a warm-up.
func (s *Suite) underLoads(ctx context.Context, plan LoadPlan, nodes int, opened []openSubject) ([]LoadCell, error) {
	stuck := cmp.Or(plan.Stuck, stuckAfter)
	return measure.All(plan.Callers, func(callers int) (cells []LoadCell, err error) {
		times := make([]operationTimes, len(opened))
		for i, e := range opened {
			if _, err := e.round(ctx, Workload{Callers: callers}, plan.WarmUp, stuck, newOperationTimes()); err != nil {
				return nil, err
			}
			times[i] = newOperationTimes()
		}
		rounds, err := measure.Rounds(cmp.Or(plan.Rounds, s.Rounds), opened, "load", func(i int, e openSubject) (LoadRound, error) {
			return e.round(ctx, Workload{Callers: callers}, plan.For, stuck, times[i])
		})
		for i := range rounds {
			all := times[i].merged()
			c := LoadCell{
				Subject: opened[i].Name(), Callers: callers, Nodes: nodes, Rounds: rounds[i],
				Acquire: all.acquire.Summary(), Release: all.release.Summary(), Both: all.both.Distribution(),
			}
			compared := ""
			if i > 0 {
				compared = fmt.Sprintf("; %s makes %.2f times as many", cells[0].Subject, cells[0].times(c))
			}
			s.Tell("%s, %d %s, %d %s: %.0f op/s%s", c.Subject, nodes, measure.Plural("node", nodes), callers, measure.Plural("caller", callers),
				c.Median(LoadRound.PerSecond), compared)
			cells = append(cells, c)
		}
		return cells, err
	})
}

// stuckAfter is how much longer than planned operations may take before they are cancelled.
const stuckAfter = time.Minute

// round makes each caller of the workload repeatedly acquire and release a lock for d.
func (e openSubject) round(ctx context.Context, w Workload, d, stuck time.Duration, times operationTimes) (LoadRound, error) {
	names, operations := make([]string, w.Callers), make([]int, w.Callers)
	for i := range names {
		names[i] = fmt.Sprintf("benchmark:%s:%d", e.Name(), i)
	}
	limited, cancel := context.WithTimeout(ctx, d+stuck)
	defer cancel()
	lock := e.operation(w)
	load, err := measure.Repeat(ctx, e.servers, w.Callers, d, 1, func(caller int) error {
		name := names[caller]
		if w.NewNames {
			operations[caller]++
			name += ":" + strconv.Itoa(operations[caller])
		}
		return times[caller%len(times)].time(limited, lock, name, time.Now())
	})
	if err != nil {
		return LoadRound{}, err
	}
	if fleet, isRedis := e.servers.(*measure.Fleet); isRedis && w.NewNames {
		expiry, err := fleet.Expire(ctx, "*benchmark:*")
		if err != nil {
			return LoadRound{}, err
		}
		load.Servers.CPU += expiry.CPU
	}
	return roundOf(ctx, load)
}

// An operation acquires and releases a lock. acquired is the time from start until it had the lock.
type operation func(ctx context.Context, name string, start time.Time) (acquired time.Duration, err error)

// operation returns the operation that the workload measures.
func (e openSubject) operation(w Workload) operation {
	if own, isOwn := e.client.(locker); isOwn && w.Do {
		return own.do
	}
	return func(ctx context.Context, name string, start time.Time) (time.Duration, error) {
		hold, err := e.client.Acquire(ctx, name)
		if err != nil {
			return 0, err
		}
		return time.Since(start), hold.Release(ctx)
	}
}

// arrivals acquires and releases locks at random times for d, each with a new name. seed selects the times and the names.
func (e openSubject) arrivals(ctx context.Context, w Workload, d time.Duration, seed uint64, times operationTimes) (LoadRound, error) {
	schedule := measure.Poisson(w.Rate, d, seed)
	names := make([]string, len(schedule))
	for i := range names {
		names[i] = fmt.Sprintf("benchmark:%s:%d:%d", e.Name(), seed, i)
	}
	limited, cancel := context.WithTimeout(ctx, d+stuckAfter)
	defer cancel()
	lock := e.operation(w)
	load, err := measure.Arrive(ctx, e.servers, schedule, func(i int, due time.Time) error {
		return times[i%len(times)].time(limited, lock, names[i], due)
	})
	if err != nil {
		return LoadRound{}, err
	}
	return roundOf(ctx, load)
}

// roundOf returns the cost per operation. It fails if no operation succeeded, or if ctx is done.
func roundOf(ctx context.Context, load *measure.Load) (LoadRound, error) {
	if load.Done.Load() == 0 {
		return LoadRound{}, fmt.Errorf("all %d operations failed: %w", load.Failed.Load(), load.Failure)
	}
	scripts := float64(load.Servers.ScriptCalls())
	r := LoadRound{
		Operations: load.Done.Load(), Failures: load.Failed.Load(), Seconds: load.Took.Seconds(), Goroutines: load.Goroutines,
		Allocs:      load.Per(float64(load.Allocs)),
		Bytes:       load.Per(float64(load.Bytes)),
		ClientCPU:   measure.Micros(load.Per(load.CPU.Seconds() * 1e6)),
		ServerCPU:   measure.Micros(load.Per(load.Servers.CPU.Seconds() * 1e6)),
		Commands:    load.Per(float64(load.Servers.Commands)),
		Scripts:     load.Per(scripts),
		ScriptTime:  measure.Micros(measure.Ratio(load.Servers.Scripts.Seconds()*1e6, scripts)),
		ServerReads: load.Per(float64(load.Servers.Reads)),
	}
	if load.Failure != nil {
		r.Failure = load.Failure.Error()
	}
	return r, ctx.Err()
}

// operationTimes holds the latencies of all callers, in a few stripes that callers share. A stripe for each of hundreds of
// callers would need many megabytes, and change how often garbage is collected. A single stripe would be contended.
type operationTimes []*stripe

type stripe struct {
	mu                     sync.Mutex
	acquire, release, both measure.Histogram
}

func newOperationTimes() (t operationTimes) {
	for range 8 {
		t = append(t, &stripe{acquire: measure.NewHistogram(), release: measure.NewHistogram(), both: measure.NewHistogram()})
	}
	return t
}

// time runs an operation, and notes the time since start if it succeeds.
func (s *stripe) time(ctx context.Context, lock operation, name string, start time.Time) error {
	acquired, err := lock(ctx, name, start)
	if err != nil {
		return err
	}
	released := time.Since(start)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.acquire.Note(acquired)
	s.release.Note(released - acquired)
	s.both.Note(released)
	return nil
}

// merged returns the first stripe, to which it adds all others.
func (t operationTimes) merged() *stripe {
	for _, other := range t[1:] {
		t[0].acquire.Merge(other.acquire)
		t[0].release.Merge(other.release)
		t[0].both.Merge(other.both)
	}
	return t[0]
}
