package benchmarks

import (
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/cache"
	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/benchmarks/queue"
)

// A Plan configures all measurements. Quoted figures are measured with [FullPlan] or [PublishedPlan].
type Plan struct {
	Name    string        `json:"name"`
	Rounds  int           `json:"rounds"`
	TTL     time.Duration `json:"ttl_ns"` // of locks that are not held for long
	Load    LoadPlan      `json:"load"`
	Sick    SickPlan      `json:"sick"`
	HandOff HandOffPlan   `json:"hand_off"`
	Held    HeldPlan      `json:"held"`
	Endure  EndurePlan    `json:"endure"`
	Cache   CachePlan     `json:"cache"`
	Queue   QueuePlan     `json:"queue"`
	// Network has the workloads on which locks are compared at a distance, and Capacity those on which the server's CPU time
	// per lock is measured.
	Network  lock.NetworkPlan `json:"network,omitzero"`
	Capacity lock.NetworkPlan `json:"capacity,omitzero"`
	// Usage has the workloads that call Do, use new lock names, or run in a busy process.
	Usage lock.NetworkPlan `json:"usage,omitzero"`
	// Failover configures the measurement of elections.
	Failover FailoverPlan `json:"leader_failover"`
	// Scenarios lists the scenarios to run unless [Suite.Only] names others. Default: all.
	Scenarios []string `json:"scenarios,omitempty"`
}

// FullPlan measures every scenario, with the most rounds. It takes about an hour.
func FullPlan() Plan {
	return Plan{
		Name: "full", Rounds: 5, TTL: 10 * time.Second,
		Load: LoadPlan{
			Callers: []int{1, 2, 4, 8, 64, 512}, Nodes: []int{1, 3, 5, 7},
			For: 250 * time.Millisecond, WarmUp: 200 * time.Millisecond, Rounds: 15, Stuck: 3 * time.Second,
		},
		Network:  lock.NetworkPlan{Workloads: networkWorkloads(), For: 250 * time.Millisecond, WarmUp: 200 * time.Millisecond, Rounds: 15, MinArrivals: 200},
		Usage:    lock.NetworkPlan{Workloads: usageWorkloads(), For: 250 * time.Millisecond, WarmUp: 200 * time.Millisecond, Rounds: 15, MinArrivals: 200},
		Capacity: lock.NetworkPlan{Workloads: capacityWorkloads(1, 8, 64, 512), For: 300 * time.Millisecond, WarmUp: 100 * time.Millisecond, Rounds: 5},
		Sick: SickPlan{
			Nodes: 5, Callers: 8, Pace: 10 * time.Millisecond,
			Healthy: time.Second, Sick: 3 * time.Second, Healed: 500 * time.Millisecond,
		},
		HandOff: HandOffPlan{
			Nodes: 5, AlsoOnOneNode: []string{"redlock", "redsync"}, Hold: 2 * time.Millisecond, For: 4 * time.Second,
			Rivals: []Rivals{
				{Processes: 8, Callers: 1, Think: 2 * time.Millisecond},
				{Processes: 8, Callers: 1},
				{Processes: 10, Callers: 10, Think: 2 * time.Millisecond},
			},
		},
		Held: HeldPlan{
			Nodes: 5, TTL: 30 * time.Second,
			Counts: []int{1_000, 10_000, 100_000},
			For:    []time.Duration{40 * time.Second, 40 * time.Second, time.Minute},
			Ramp:   10 * time.Second, ProbeRate: 500, ProbeFor: 10 * time.Second,
		},
		Endure: EndurePlan{Nodes: 5, Callers: 64, Operations: 200_000},
		Cache: CachePlan{
			Nodes: 5, TTL: time.Minute, LockTTL: 5 * time.Second, Rounds: 10,
			Hits: HitPlan{
				Callers: []int{1, 16, 128}, Bytes: []int{100, 10 << 10}, For: 500 * time.Millisecond,
				Distance: time.Millisecond, DistantCallers: []int{16, 128}, Keys: 128,
			},
			Herds: []Herd{
				{Processes: 10, Callers: 10, Load: 5 * time.Millisecond},
				{Processes: 10, Callers: 10, Load: 50 * time.Millisecond},
				{Processes: 10, Callers: 10, Load: 500 * time.Millisecond},
				{Processes: 1, Callers: 100, Load: 50 * time.Millisecond},
				{Processes: 10, Callers: 100, Load: 50 * time.Millisecond},
				{Processes: 10, Callers: 1000, Load: 50 * time.Millisecond},
				{Processes: 50, Callers: 20, Load: 50 * time.Millisecond},
			},
			Local: cache.LocalPlan{
				Distance: time.Millisecond, Callers: 16, Keys: 1000, Bytes: 100, MaxAge: time.Second, For: time.Second, Invalidations: 50, Rounds: 5,
			},
			Trouble: TroublePlan{Processes: 10, Callers: 10, LockTTL: 3 * time.Second, Slow: 7 * time.Second},
			Steady:  SteadyPlan{Processes: 4, Callers: 8, Pace: 5 * time.Millisecond, TTL: 2 * time.Second, Load: 50 * time.Millisecond, For: 20 * time.Second},
		},
		Queue: QueuePlan{
			Nodes: 3, Tasks: 50_000, Handlers: []time.Duration{0, time.Millisecond, 100 * time.Millisecond}, Busy: time.Second,
			Concurrency: []int{10, 1, 100}, Publishers: 8,
			Distant: queue.DistantPlan{Distance: time.Millisecond, Handler: time.Millisecond, Tasks: 2000},
			Rates:   []int{100, 1000}, For: 10 * time.Second, Idle: 20 * time.Second,
			Killed: KilledPlan{Tasks: 50, Limit: 3 * time.Minute}, Lost: 3 * time.Minute,
			Malformed: MalformedPlan{Tasks: 100, Limit: 10 * time.Second},
		},
		Failover: FailoverPlan{Nodes: 5, Candidates: 3, TTL: 3 * time.Second, Rounds: 3, Resignations: 10},
	}
}

// networkWorkloads returns workloads at distances that are usual within one availability zone and between two. The rates
// are moderate: several requests are in flight, but too few to fill a batch.
func networkWorkloads() []lock.Workload {
	const far = time.Millisecond
	return []lock.Workload{
		{Nodes: 1, Distance: 200 * time.Microsecond, Rate: 5000},
		{Nodes: 1, Distance: 500 * time.Microsecond, Rate: 3000},
		{Nodes: 1, Distance: far, Rate: 1000},
		{Nodes: 1, Distance: far, Callers: 1},
		{Nodes: 1, Distance: far, Callers: 16},
		{Nodes: 1, Distance: far, Callers: 64},
		{Nodes: 1, Distance: far, Callers: 256},
		{Nodes: 5, Distance: far, Callers: 1},
		{Nodes: 5, Distance: far, Callers: 64},
		{Nodes: 1, Group: true, Distance: far, Rate: 200},
		{Nodes: 1, Group: true, Distance: far, Rate: 1000},
		{Nodes: 1, Group: true, Distance: far, Callers: 64},
	}
}

// usageWorkloads returns the workloads in which services differ from a loop that acquires and releases one name.
func usageWorkloads() []lock.Workload {
	return []lock.Workload{
		{Nodes: 1, Callers: 1, Do: true},
		{Nodes: 1, Callers: 64, Do: true},
		{Nodes: 1, Callers: 64, NewNames: true},
		{Nodes: 1, Callers: 8, Busy: true},
		{Nodes: 1, Rate: 500, Busy: true},
	}
}

// capacityWorkloads returns three workloads for each number of callers: a plain node, a plain node with new lock names, and a
// replicated group.
func capacityWorkloads(callers ...int) (workloads []lock.Workload) {
	for _, n := range callers {
		workloads = append(workloads,
			lock.Workload{Nodes: 1, Callers: n}, lock.Workload{Nodes: 1, Callers: n, NewNames: true}, lock.Workload{Nodes: 1, Group: true, Callers: n})
	}
	return workloads
}

// PublishedPlan measures only the workloads of [FullPlan] that docs/design/benchmarks.md shows, with fewer rounds. It takes about
// 25 minutes.
func PublishedPlan() Plan {
	p := FullPlan()
	p.Name, p.Rounds = "published", 3
	p.Scenarios = []string{
		"load", "network", "usage", "capacity", "sick", "hand-off", "slow-hand-off", "held",
		"cache-hits", "cache-local", "cache-herds", "queue-drain", "queue-paced", "queue-killed", "leader-failover",
	}
	p.Load.Nodes, p.Load.Rounds = []int{1, 5}, 7
	p.Load.For, p.Load.WarmUp = 200*time.Millisecond, 100*time.Millisecond
	p.Network.For, p.Network.WarmUp, p.Network.Rounds = 200*time.Millisecond, 100*time.Millisecond, 7
	p.Usage.For, p.Usage.WarmUp, p.Usage.Rounds = 200*time.Millisecond, 100*time.Millisecond, 7
	p.Sick.Sick = 2 * time.Second
	p.HandOff.For = 2 * time.Second
	p.Held.Counts, p.Held.For, p.Held.FirstOnly = []int{100_000}, []time.Duration{35 * time.Second}, true
	p.Cache.Rounds, p.Cache.Hits.Bytes, p.Cache.Hits.For = 5, []int{100}, 300*time.Millisecond
	p.Cache.Herds = slices.DeleteFunc(p.Cache.Herds, func(h Herd) bool { return h.Processes != 10 || h.Callers < 100 })
	p.Queue.Handlers, p.Queue.Concurrency, p.Queue.Rates = []time.Duration{time.Millisecond}, []int{10, 1}, []int{100}
	p.Queue.For, p.Queue.Idle, p.Queue.Lost = 4*time.Second, time.Second, time.Second
	p.Failover.Rounds, p.Failover.Resignations = 2, 3
	return p
}

// QuickPlan measures every scenario in about a quarter of an hour. Its figures are less accurate, and should not be quoted.
func QuickPlan() Plan {
	p := FullPlan()
	p.Name, p.Rounds = "quick", 3
	p.Load.For, p.Load.WarmUp, p.Load.Rounds = 200*time.Millisecond, 50*time.Millisecond, 0
	p.Network.For, p.Network.WarmUp, p.Network.Rounds = 200*time.Millisecond, 50*time.Millisecond, 0
	p.Usage.For, p.Usage.WarmUp, p.Usage.Rounds = 200*time.Millisecond, 50*time.Millisecond, 0
	p.Capacity.For, p.Capacity.Rounds = 200*time.Millisecond, 0
	p.Sick.Healthy, p.Sick.Sick, p.Sick.Healed = time.Second, 1500*time.Millisecond, 500*time.Millisecond
	p.HandOff.For = 1500 * time.Millisecond
	p.HandOff.Rivals[2].Processes, p.HandOff.Rivals[2].Callers = 3, 3
	p.Held.TTL, p.Held.Ramp, p.Held.ProbeFor = 6*time.Second, 2*time.Second, 2*time.Second
	p.Held.Counts, p.Held.For = []int{1_000, 10_000}, []time.Duration{8 * time.Second, 8 * time.Second}
	p.Endure.Operations = 20_000
	p.Cache.Rounds, p.Cache.Hits.For = 3, 200*time.Millisecond
	p.Cache.Herds = slices.DeleteFunc(p.Cache.Herds, func(h Herd) bool { return h.Processes != 10 || h.Callers > 100 })
	p.Cache.Trouble.LockTTL, p.Cache.Trouble.Slow = time.Second, 2500*time.Millisecond
	p.Cache.Steady.For, p.Cache.Steady.TTL, p.Cache.Local.Rounds = 6*time.Second, time.Second, 2
	p.Queue.Tasks, p.Queue.Concurrency, p.Queue.Rates = 10_000, []int{10}, []int{100}
	p.Queue.For, p.Queue.Idle, p.Queue.Killed.Limit = 3*time.Second, 5*time.Second, 40*time.Second
	p.Queue.Lost, p.Queue.Malformed.Limit = 10*time.Second, 3*time.Second
	p.Failover.TTL, p.Failover.Rounds, p.Failover.Resignations = 2*time.Second, 3, 5
	return p
}

// TinyPlan takes a few minutes with all other libraries, and only shows that everything can be measured.
func TinyPlan() Plan {
	return Plan{
		Name: "tiny", Rounds: 2, TTL: 10 * time.Second,
		Load: LoadPlan{Callers: []int{1, 4}, Nodes: []int{1, 3}, For: 20 * time.Millisecond, WarmUp: 5 * time.Millisecond},
		Network: lock.NetworkPlan{
			Workloads: []lock.Workload{
				{Nodes: 1, Distance: time.Millisecond, Rate: 200},
				{Nodes: 3, Distance: 200 * time.Microsecond, Callers: 4},
				{Nodes: 1, Group: true, Distance: time.Millisecond, Callers: 2},
			},
			For: 20 * time.Millisecond, WarmUp: 5 * time.Millisecond, MinArrivals: 10,
		},
		Usage: lock.NetworkPlan{
			Workloads: []lock.Workload{{Nodes: 1, Callers: 2, Do: true, NewNames: true}, {Nodes: 1, Rate: 200, Busy: true}},
			For:       10 * time.Millisecond, WarmUp: 5 * time.Millisecond, MinArrivals: 10,
		},
		Capacity: lock.NetworkPlan{Workloads: capacityWorkloads(4), For: 20 * time.Millisecond, WarmUp: 5 * time.Millisecond},
		Sick:     SickPlan{Nodes: 3, Callers: 2, Pace: 5 * time.Millisecond, Healthy: 200 * time.Millisecond, Sick: 200 * time.Millisecond, Healed: 100 * time.Millisecond},
		HandOff: HandOffPlan{
			Nodes: 3, Hold: 2 * time.Millisecond, For: 300 * time.Millisecond,
			Rivals: []Rivals{
				{Processes: 2, Callers: 1, Think: 2 * time.Millisecond},
				{Processes: 2, Callers: 2, Think: 2 * time.Millisecond},
			},
		},
		Held: HeldPlan{
			Nodes: 3, TTL: 4 * time.Second, Counts: []int{5, 10}, For: []time.Duration{time.Second, 4500 * time.Millisecond},
			Ramp: 50 * time.Millisecond, ProbeRate: 200, ProbeFor: 50 * time.Millisecond,
		},
		Endure: EndurePlan{Nodes: 3, Callers: 2, Operations: 50},
		Cache: CachePlan{
			Nodes: 3, TTL: time.Minute, LockTTL: time.Second, Rounds: 2,
			Hits: HitPlan{Callers: []int{1, 4}, Bytes: []int{100}, For: 20 * time.Millisecond, Distance: time.Millisecond, DistantCallers: []int{4}, Keys: 12},
			Herds: []Herd{
				{Processes: 2, Callers: 2, Load: 5 * time.Millisecond},
				{Processes: 2, Callers: 2, Load: 20 * time.Millisecond},
			},
			Local: cache.LocalPlan{
				Distance: time.Millisecond, Callers: 2, Keys: 20, Bytes: 100, MaxAge: 50 * time.Millisecond, For: 20 * time.Millisecond, Invalidations: 2, Rounds: 2,
			},
			Trouble: TroublePlan{Processes: 2, Callers: 3, LockTTL: 200 * time.Millisecond, Slow: 300 * time.Millisecond},
			Steady: SteadyPlan{
				Processes: 2, Callers: 2, Pace: 5 * time.Millisecond, TTL: 100 * time.Millisecond, Load: 10 * time.Millisecond, For: 300 * time.Millisecond,
			},
		},
		Queue: QueuePlan{
			Nodes: 3, Tasks: 200, Handlers: []time.Duration{0, time.Millisecond}, Busy: 20 * time.Millisecond,
			Concurrency: []int{2, 4}, Publishers: 2, Rates: []int{100},
			Distant: queue.DistantPlan{Distance: time.Millisecond, Tasks: 200},
			For:     200 * time.Millisecond, Idle: 200 * time.Millisecond,
			Killed: KilledPlan{Tasks: 3, Limit: 100 * time.Millisecond}, // too short for a recovery: it only shows that this can be measured
			Lost:   10 * time.Second, Malformed: MalformedPlan{Tasks: 10, Limit: 10 * time.Second},
		},
		Failover: FailoverPlan{Nodes: 3, Candidates: 2, TTL: 500 * time.Millisecond, Rounds: 1, Resignations: 2},
	}
}
