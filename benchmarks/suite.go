package benchmarks

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/cache"
	"github.com/quorumlock/quorumlock/benchmarks/election"
	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/benchmarks/queue"
)

// A Suite measures subjects according to a plan.
type Suite struct {
	Subjects []Subject
	Caches   []CacheSubject
	Queues   []QueueSubject
	Leaders  []LeaderSubject
	Plan     Plan
	// NetworkSubjects are the locks of the scenarios network and usage, where a library may need other settings than in the
	// scenario load. Default: Subjects.
	NetworkSubjects []Subject
	// Only lists the scenarios for Run. Default: those of the plan. [Scenarios] returns the names.
	Only []string
	// Tell receives progress messages. It may be nil.
	Tell func(format string, args ...any)

	progress progress // of Run
}

// A scenario is one part of a run.
type scenario struct {
	name     string
	subjects bool  // whether the suite has subjects for this scenario
	nodes    []int // the numbers of nodes on which the scenario measures the suite's locks
	run      func() error
}

func (s *Suite) scenarios(ctx context.Context, r *Results) []scenario {
	caches, queues := len(s.Caches) > 0, len(s.Queues) > 0
	locks := func(name string, run func() error, nodes ...int) scenario {
		fits := func(subject Subject) bool { return slices.ContainsFunc(nodes, subject.Fits) }
		return scenario{name, slices.ContainsFunc(s.Subjects, fits), nodes, run}
	}
	return []scenario{
		locks("load", into(ctx, &r.Load, s.Load), s.Plan.Load.Nodes...),
		{"network", len(s.networkSubjects()) > 0, nil, into(ctx, &r.Network.Cells, s.Network)}, // checks mutual exclusion itself
		{"usage", len(s.networkSubjects()) > 0, nil, into(ctx, &r.Usage, s.usage)},
		{"capacity", len(s.Subjects) > 0, nil, into(ctx, &r.Capacity, s.Capacity)},
		{"own", true, nil, into(ctx, &r.Own, s.Own)}, // always this project's lock
		locks("sick", into(ctx, &r.Sick, s.Sick), s.Plan.Sick.Nodes),
		locks("hand-off", into(ctx, &r.HandOff, s.HandOff), s.Plan.HandOff.Nodes, 1),
		locks("slow-hand-off", into(ctx, &r.SlowHandOff, s.slowHandOff), s.Plan.slowHandOff().Nodes),
		locks("endure", into(ctx, &r.Endure, s.Endure), s.Plan.Endure.Nodes),
		locks("held", into(ctx, &r.Held, s.Held), s.Plan.Held.Nodes),
		{"cache-hits", caches, nil, into(ctx, &r.Cache.Hits, s.CacheHits)},
		{"cache-local", caches, nil, into(ctx, &r.Cache.Local, s.caches().Local)},
		{"cache-herds", caches, nil, into(ctx, &r.Cache.Herds, s.CacheHerds)},
		{"cache-troubles", caches, nil, into(ctx, &r.Cache.Troubles, s.CacheTroubles)},
		{"cache-steady", caches, nil, into(ctx, &r.Cache.Steady, s.CacheSteady)},
		{"queue-drain", queues, nil, into(ctx, &r.Queue.Drains, s.QueueDrains)},
		{"queue-paced", queues, nil, into(ctx, &r.Queue.Paced, s.QueuePaced)},
		{"queue-killed", queues, nil, func() error { // one failure does not prevent the other measurements
			return errors.Join(into(ctx, &r.Queue.Recoveries, s.QueueRecoveries)(), into(ctx, &r.Queue.Lost, s.QueueLosses)(),
				into(ctx, &r.Queue.Malformed, s.QueueMalformed)())
		}},
		{"leader-failover", len(s.Leaders) > 0, nil, into(ctx, &r.Leader.Failovers, s.LeaderFailovers)},
	}
}

// chosen returns the scenarios in Only, or those of the plan for which the suite has subjects.
func (s *Suite) chosen(ctx context.Context, r *Results) ([]scenario, error) {
	all := s.scenarios(ctx, r)
	for _, wanted := range s.Only {
		i := slices.IndexFunc(all, func(known scenario) bool { return known.name == wanted })
		if i < 0 {
			return nil, usageError{fmt.Errorf("benchmarks: unknown scenario %q: want some of %s", wanted, strings.Join(Scenarios(), ", "))}
		}
		if !all[i].subjects {
			return nil, usageError{fmt.Errorf("benchmarks: scenario %q: the suite has nothing that it could measure", wanted)}
		}
	}
	only := s.Only
	if len(only) == 0 {
		only = s.Plan.Scenarios
	}
	return slices.DeleteFunc(all, func(one scenario) bool {
		return !one.subjects || len(only) > 0 && !slices.Contains(only, one.name)
	}), nil
}

// into returns a function that calls run, and stores its result in to.
func into[R any](ctx context.Context, to *R, run func(context.Context) (R, error)) func() error {
	return func() (err error) {
		*to, err = run(ctx)
		return err
	}
}

// Scenarios returns the names for [Suite.Only].
func Scenarios() []string {
	return measure.Mapped(new(Suite).scenarios(context.Background(), new(Results)), func(s scenario) string { return s.name })
}

// Run measures everything, or the scenarios in Only. Before that, it verifies that the locks in these scenarios provide
// mutual exclusion. If a scenario fails, the others still run, and Run returns all that was measured and an error.
func (s *Suite) Run(ctx context.Context) (*Results, error) {
	start := time.Now()
	r := newResults(ctx, s)
	chosen, err := s.chosen(ctx, r)
	if err != nil {
		return nil, err
	}
	for _, subjects := range [][]SubjectEntry{r.Subjects, r.Network.Subjects, r.Cache.Subjects, r.Queue.Subjects, r.Leader.Subjects} {
		for i, one := range subjects {
			if slices.ContainsFunc(subjects[:i], func(other SubjectEntry) bool { return other.Name == one.Name }) {
				return nil, fmt.Errorf("benchmarks: two subjects are called %q: names must be unique", one.Name)
			}
		}
	}
	var nodes []int
	for _, scenario := range chosen {
		nodes = append(nodes, scenario.nodes...)
	}
	slices.Sort(nodes)
	if err := s.locks().Check(ctx, slices.Compact(nodes)); err != nil {
		return nil, err
	}
	var errs []error
	defer func() { s.progress = progress{} }()
	for i, scenario := range chosen {
		if ctx.Err() != nil {
			break
		}
		s.progress.begin(s.Plan.Name, chosen, i)
		s.tell("starting")
		if err := scenario.run(); err != nil || ctx.Err() != nil {
			errs, r.Failed = append(errs, err), append(r.Failed, scenario.name)
		}
	}
	r.Took = time.Since(start).Round(time.Second).String()
	if err = errors.Join(append(errs, ctx.Err())...); err != nil {
		r.Failure = err.Error()
	}
	return r, err
}

// Work runs this process as a worker if a suite with the same subjects started it, and reports whether that was the case.
// Programs that run a suite must call it first, and exit if it returns true.
func (s *Suite) Work() (worked bool, err error) {
	for _, work := range []func() (bool, error){
		func() (bool, error) { return lock.Work(s.Subjects) },
		func() (bool, error) { return cache.Work(s.Caches) },
		func() (bool, error) { return queue.Work(s.Queues) },
		func() (bool, error) { return election.Work(s.Leaders) },
	} {
		if worked, err = work(); worked {
			break
		}
	}
	return worked, err
}

func (s *Suite) tell(format string, args ...any) {
	if s.Tell != nil {
		s.Tell(format, args...)
	}
}

func (s *Suite) locks() *lock.Suite {
	return &lock.Suite{Subjects: s.Subjects, Rounds: s.Plan.Rounds, TTL: s.Plan.TTL, Tell: s.tell}
}

func (s *Suite) networkSubjects() []Subject {
	if s.NetworkSubjects == nil {
		return s.Subjects
	}
	return s.NetworkSubjects
}

func (s *Suite) caches() *cache.Suite {
	return &cache.Suite{Subjects: s.Caches, Plan: s.Plan.Cache, Rounds: s.Plan.Rounds, Tell: s.tell}
}

func (s *Suite) queues() *queue.Suite {
	return &queue.Suite{Subjects: s.Queues, Plan: s.Plan.Queue, Rounds: s.Plan.Rounds, Tell: s.tell}
}

// Check verifies that every subject's lock provides mutual exclusion, on each number of nodes in the plan. The speed of
// a lock that does not is irrelevant.
func (s *Suite) Check(ctx context.Context) error { return s.locks().Check(ctx, s.Plan.Load.Nodes) }

// Load measures every lock under every load of the plan.
func (s *Suite) Load(ctx context.Context) ([]LoadCell, error) {
	return s.locks().Load(ctx, s.Plan.Load)
}

// Network measures locks whose servers are at a distance. The proxy that adds the distance runs in a separate process, see
// [Suite.Work].
func (s *Suite) Network(ctx context.Context) ([]lock.NetworkCell, error) {
	return s.workloads(ctx, s.Plan.Network)
}

// usage measures locks as services use them.
func (s *Suite) usage(ctx context.Context) ([]lock.NetworkCell, error) {
	return s.workloads(ctx, s.Plan.Usage)
}

func (s *Suite) workloads(ctx context.Context, plan lock.NetworkPlan) ([]lock.NetworkCell, error) {
	locks := s.locks()
	locks.Subjects = s.networkSubjects()
	return locks.Network(ctx, plan)
}

// Capacity measures the server's CPU time per lock for the first of Subjects, on a plain node and on a replicated group.
func (s *Suite) Capacity(ctx context.Context) ([]lock.NetworkCell, error) {
	locks := s.locks()
	locks.Subjects = s.Subjects[:min(len(s.Subjects), 1)]
	return locks.Network(ctx, s.Plan.Capacity)
}

// Own measures the cost of the library itself, without a network and Redis.
func (s *Suite) Own(ctx context.Context) ([]LoadCell, error) { return s.locks().Own(ctx, s.Plan.Load) }

// Sick measures the latency of every lock that runs on Redis while one node is paused, killed or slow.
func (s *Suite) Sick(ctx context.Context) ([]SickRun, error) { return s.locks().Sick(ctx, s.Plan.Sick) }

// HandOff measures lock contention among callers in separate processes: the program starts itself, see [Suite.Work]. It
// requires a clock that the processes share, so it only measures on Linux.
func (s *Suite) HandOff(ctx context.Context) ([]HandOffRun, error) {
	return s.locks().HandOff(ctx, s.Plan.HandOff)
}

// slowHandOff is HandOff while one server is slow.
func (s *Suite) slowHandOff(ctx context.Context) ([]HandOffRun, error) {
	return s.locks().HandOff(ctx, s.Plan.slowHandOff())
}

// slowHandOff returns the plan for the first callers of p.HandOff on three servers, of which one is slow.
func (p Plan) slowHandOff() HandOffPlan {
	h := p.HandOff
	return HandOffPlan{Nodes: 3, Hold: h.Hold, For: h.For, Rivals: h.Rivals[:min(len(h.Rivals), 1)], Slow: true}
}

// Held measures the cost of held locks for every lock that renews itself automatically.
func (s *Suite) Held(ctx context.Context) ([]HeldRun, error) { return s.locks().Held(ctx, s.Plan.Held) }

// Endure runs many operations, each with a new lock name, with the first lock that supports the number of nodes.
func (s *Suite) Endure(ctx context.Context) ([]EndureRun, error) {
	return s.locks().Endure(ctx, s.Plan.Endure)
}

// CacheHits measures the cost of a hit. If the plan has a distance, a proxy runs in a separate process, see [Suite.Work].
func (s *Suite) CacheHits(ctx context.Context) ([]HitCell, error) { return s.caches().Hits(ctx) }

// CacheHerds measures cache stampedes, in which all callers request one missing key at once.
func (s *Suite) CacheHerds(ctx context.Context) ([]HerdRun, error) { return s.caches().Herds(ctx) }

// CacheTroubles measures cache stampedes whose load is slow, fails, is canceled or loses its process.
func (s *Suite) CacheTroubles(ctx context.Context) ([]TroubleRun, error) {
	return s.caches().Troubles(ctx)
}

// CacheSteady measures a hot key whose TTL expires repeatedly.
func (s *Suite) CacheSteady(ctx context.Context) ([]SteadyRun, error) { return s.caches().Steady(ctx) }

// QueueDrains measures how fast a full queue is processed.
func (s *Suite) QueueDrains(ctx context.Context) ([]DrainRun, error) { return s.queues().Drains(ctx) }

// QueuePaced measures how long a task waits in an idle queue, and the load of the queue on its server while there are
// no tasks.
func (s *Suite) QueuePaced(ctx context.Context) ([]PacedRun, error) { return s.queues().Paced(ctx) }

// QueueRecoveries measures how long the tasks of a killed process wait until another process handles them.
func (s *Suite) QueueRecoveries(ctx context.Context) ([]RecoveryRun, error) {
	return s.queues().Recoveries(ctx)
}

// QueueLosses measures how long it takes until the outcome of a task is known after its acknowledgement was lost, and
// how often the task runs.
func (s *Suite) QueueLosses(ctx context.Context) ([]LostRun, error) { return s.queues().Losses(ctx) }

// QueueMalformed measures how many tasks are done although there is a malformed entry among them.
func (s *Suite) QueueMalformed(ctx context.Context) ([]MalformedRun, error) {
	return s.queues().Malformed(ctx)
}

// LeaderFailovers measures how long there is no leader, or two, after something has happened to the leader. Candidates
// run in separate processes, see [Suite.Work]. It requires a clock that the processes share, so it only measures on
// Linux.
func (s *Suite) LeaderFailovers(ctx context.Context) ([]FailoverRun, error) {
	return (&election.Suite{Subjects: s.Leaders, Plan: s.Plan.Failover, Tell: s.tell}).Failovers(ctx)
}
