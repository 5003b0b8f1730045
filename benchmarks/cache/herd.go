package cache

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// A Herd is a number of Processes, each with a number of Callers, that all request the same missing key at once.
// Loading it takes Load.
type Herd struct {
	Processes int           `json:"processes"`
	Callers   int           `json:"callers"`
	Load      time.Duration `json:"load_ns"`
}

func (h Herd) String() string {
	return fmt.Sprintf("%d × %d, %v", h.Processes, h.Callers, h.Load)
}

// A HerdRun contains the measurements of one subject and herd.
type HerdRun struct {
	Subject string      `json:"subject"`
	Herd    Herd        `json:"herd"`
	Rounds  []HerdRound `json:"rounds"`
}

// A HerdRound is the result of one round. Data and Locks include the commands that scripts run.
type HerdRound struct {
	Loads  int            `json:"loads"`
	Served int            `json:"served"`
	Failed int            `json:"failed"`
	P50    measure.Micros `json:"p50_us"`
	P99    measure.Micros `json:"p99_us"`
	Max    measure.Micros `json:"max_us"`
	Data   int64          `json:"data_commands"`
	Locks  int64          `json:"lock_commands"`
	// Scripts is the number of script calls on lock nodes.
	Scripts int64 `json:"lock_scripts"`
}

// Median returns the median of a figure over all rounds.
func (r HerdRun) Median(of func(HerdRound) float64) float64 { return measure.Median(r.Rounds, of) }

// Herds measures a missing key that all callers request at once.
func (s *Suite) Herds(ctx context.Context) ([]HerdRun, error) {
	return measure.Each(s.Plan.Herds, "herd of %v", s.loading(), func(herd Herd, subject Subject) (HerdRun, error) {
		return with(ctx, s, subject, herd.Processes, s.site(), func(p *processes) (HerdRun, error) {
			run := HerdRun{Subject: subject.Name(), Herd: herd}
			for i := range s.Plan.Rounds {
				round, err := p.herd(ctx, order{Key: fmt.Sprint("cold:", i), Callers: herd.Callers, Load: herd.Load})
				if err != nil {
					return run, err
				}
				run.Rounds = append(run.Rounds, round)
			}
			s.Tell("%s, %v: %.0f loads, p99 %.1f ms, %.0f commands on the data server and %.0f script calls on lock nodes", run.Subject, herd,
				run.Median(func(r HerdRound) float64 { return float64(r.Loads) }), run.Median(func(r HerdRound) float64 { return float64(r.P99) / 1000 }),
				run.Median(func(r HerdRound) float64 { return float64(r.Data) }), run.Median(func(r HerdRound) float64 { return float64(r.Scripts) }))
			return run, nil
		})
	})
}

// loading returns the caches that load values.
func (s *Suite) loading() []Subject {
	return slices.DeleteFunc(slices.Clone(s.Subjects), measure.Is[HitsOnly])
}

// processes are those that use one subject, with their servers.
type processes struct {
	*measure.Backend
	workers measure.Workers
}

// with starts the servers and n processes of a subject, which have the settings of site, and ends them after do.
func with[R any](ctx context.Context, s *Suite, subject Subject, n int, site Site, do func(*processes) (R, error)) (none R, err error) {
	backend, err := measure.StartBackend(ctx, s.Plan.Nodes)
	if err != nil {
		return none, err
	}
	defer func() { err = errors.Join(err, backend.Close()) }()
	workers, err := measure.StartWorkers(ctx, n, subject.Name(), job{Site: site.on(backend), Source: backend.Tally.Addrs()[0]})
	if err != nil {
		return none, err
	}
	defer workers.Kill()
	return do(&processes{backend, workers})
}

// herd runs one round.
func (p *processes) herd(ctx context.Context, o order) (round HerdRound, err error) {
	data, locks, err := p.During(ctx, func() error {
		if err := send(p.workers, o); err != nil {
			return err
		}
		round, err = p.round(ctx, p.workers, o, 0)
		return err
	})
	round.Data, round.Locks, round.Scripts = data.Commands, locks.Commands, locks.ScriptCalls()
	return round, err
}

// send sends an order to some workers, which all start at the same time.
func send(workers measure.Workers, o order) error {
	o.Start = measure.Soon()
	return workers.Order(o)
}

// collect waits for the workers' reports on an order. It returns those of all callers as one, and the loads so far.
func (p *processes) collect(ctx context.Context, workers measure.Workers, o order) (all report, loads int, err error) {
	reports, err := measure.Reports[[]report](workers)
	if err != nil {
		return all, 0, err
	}
	for _, r := range slices.Concat(reports...) {
		all.Waits, all.Failed = append(all.Waits, r.Waits...), all.Failed+r.Failed
	}
	loads, err = p.loads(ctx, o.Key)
	return all, loads, err
}

// round sums up the workers' reports on an order. The first part of each wait does not count.
func (p *processes) round(ctx context.Context, workers measure.Workers, o order, first time.Duration) (HerdRound, error) {
	r, loads, err := p.collect(ctx, workers, o)
	waits := measure.NewHistogram(measure.Mapped(r.Waits, func(wait time.Duration) time.Duration { return wait - first })...).Summary()
	return HerdRound{Loads: loads, Served: len(r.Waits), Failed: r.Failed, P50: waits.P50, P99: waits.P99, Max: waits.Max}, err
}

func (p *processes) loads(ctx context.Context, key string) (int, error) {
	n, err := p.Counts.IncrBy(ctx, "loads:"+key, 0).Result() // unlike GET, it reads a missing counter as 0
	return int(n), err
}
