package cache

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// A Herd describes a cache stampede (a thundering herd): a number of Processes, each with a number of Callers, request the
// same missing key at once. Loading the value takes Load.
type Herd struct {
	Processes int           `json:"processes"`
	Callers   int           `json:"callers"`
	Load      time.Duration `json:"load_ns"`
}

func (h Herd) String() string {
	return fmt.Sprintf("%d × %d, %v", h.Processes, h.Callers, h.Load)
}

// A HerdRun contains the measurements of one subject in one cache stampede.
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

// Herds measures cache stampedes, in which all callers request one missing key at once.
func (s *Suite) Herds(ctx context.Context) ([]HerdRun, error) {
	return measure.Each(s.Plan.Herds, "herd of %v", s.loading(), func(config Herd, subject Subject) (HerdRun, error) {
		return with(ctx, s, subject, config.Processes, s.site(), func(g *workerGroup) (HerdRun, error) {
			run := HerdRun{Subject: subject.Name(), Herd: config}
			for i := range s.Plan.Rounds {
				round, err := g.runStampede(ctx, command{Key: fmt.Sprint("cold:", i), Callers: config.Callers, Load: config.Load})
				if err != nil {
					return run, err
				}
				run.Rounds = append(run.Rounds, round)
			}
			s.Tell("%s, %v: %.0f loads, p99 %.1f ms, %.0f commands on the data server and %.0f script calls on lock nodes", run.Subject, config,
				run.Median(func(r HerdRound) float64 { return float64(r.Loads) }), run.Median(func(r HerdRound) float64 { return float64(r.P99) / 1000 }),
				run.Median(func(r HerdRound) float64 { return float64(r.Data) }), run.Median(func(r HerdRound) float64 { return float64(r.Scripts) }))
			return run, nil
		})
	})
}

// loading returns the caches that load values, which excludes the baselines.
func (s *Suite) loading() []Subject {
	return slices.DeleteFunc(slices.Clone(s.Subjects), measure.Is[HitsOnly])
}

// A workerGroup is the worker processes that use one subject, with their servers.
type workerGroup struct {
	*measure.Backend
	workers measure.Workers
}

// with starts the servers and n worker processes with the settings of site, calls do, and stops them all.
func with[R any](ctx context.Context, s *Suite, subject Subject, n int, site Site, do func(*workerGroup) (R, error)) (none R, err error) {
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
	return do(&workerGroup{backend, workers})
}

// runStampede runs one round, in which all workers execute the command at once.
func (g *workerGroup) runStampede(ctx context.Context, cmd command) (round HerdRound, err error) {
	data, locks, err := g.During(ctx, func() error {
		if err := send(g.workers, cmd); err != nil {
			return err
		}
		round, err = g.round(ctx, g.workers, cmd, 0)
		return err
	})
	round.Data, round.Locks, round.Scripts = data.Commands, locks.Commands, locks.ScriptCalls()
	return round, err
}

// send sends a command to workers, with a common start time.
func send(workers measure.Workers, cmd command) error {
	cmd.Start = measure.Soon()
	return workers.Order(cmd)
}

// collect waits for the workers' reports on a command. It returns them merged, and the number of loads of the key so far.
func (g *workerGroup) collect(ctx context.Context, workers measure.Workers, cmd command) (all report, loads int, err error) {
	reports, err := measure.Reports[[]report](workers)
	if err != nil {
		return all, 0, err
	}
	for _, r := range slices.Concat(reports...) {
		all.Waits, all.Failed = append(all.Waits, r.Waits...), all.Failed+r.Failed
	}
	loads, err = g.loads(ctx, cmd.Key)
	return all, loads, err
}

// round summarizes the workers' reports on a command. It subtracts first from each wait.
func (g *workerGroup) round(ctx context.Context, workers measure.Workers, cmd command, first time.Duration) (HerdRound, error) {
	r, loads, err := g.collect(ctx, workers, cmd)
	waits := measure.NewHistogram(measure.Mapped(r.Waits, func(wait time.Duration) time.Duration { return wait - first })...).Summary()
	return HerdRound{Loads: loads, Served: len(r.Waits), Failed: r.Failed, P50: waits.P50, P99: waits.P99, Max: waits.Max}, err
}

func (g *workerGroup) loads(ctx context.Context, key string) (int, error) {
	n, err := g.Counts.IncrBy(ctx, "loads:"+key, 0).Result() // unlike GET, it reads a missing counter as 0
	return int(n), err
}
