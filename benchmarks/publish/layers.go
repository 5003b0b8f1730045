package main

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/cache"
	"github.com/quorumlock/quorumlock/benchmarks/election"
	"github.com/quorumlock/quorumlock/benchmarks/internal/plot"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

var (
	ourCache        = subject{"stampede", "quorumlock", 0, own}
	goRedisCache    = subject{"go-redis/cache", "go-redis/cache", 2, competitor}
	cachePipelined  = subject{"go-redis/cache AutoPipeline", "go-redis/cache AutoPipeline", 2, pipelined}
	cacheFullDuplex = subject{"go-redis/cache full-duplex", "go-redis/cache full-duplex", 2, pipelined}
	sturdyc         = subject{"sturdyc", "sturdyc", 4, competitor}
	redislockPoll   = subject{"redislock-poll", "polling redislock", 3, competitor}
	redsyncPoll     = subject{"redsync-poll", "polling redsync", 1, competitor}
	bareGet         = subject{"baseline GET", "baseline", 6, reference}

	caches = []subject{ourCache, goRedisCache, sturdyc, redislockPoll, redsyncPoll}
)

// stampedes are the published cache stampedes. The plot shows the first one.
var stampedes = []cache.Herd{
	{Processes: 10, Callers: 100, Load: 50 * time.Millisecond},
	{Processes: 10, Callers: 1000, Load: 50 * time.Millisecond},
}

func (r *report) stampede() string {
	var rows []row
	for _, h := range stampedes {
		callers := count(h.Processes*h.Callers, "caller")
		rows = append(rows, row{"Database loads, " + callers, key(stampedeKey(h), "loads"), cost}, row{"p99 latency, " + callers, key(stampedeKey(h), "p99"), latency})
	}
	h, rounds := stampedes[0], count(r.Plan.Cache.Rounds, "round")
	loads, p99 := key(stampedeKey(h), "loads"), key(stampedeKey(h), "p99")
	return r.image("cache-stampede.svg", plot.Sheet{
		Title: "Cache stampede on one missing key",
		Subtitle: fmt.Sprintf("%d processes with %d callers each request the key at once. Loading it takes %s. Lower is better.",
			h.Processes, h.Callers, duration(h.Load)),
		Description: fmt.Sprintf("Bar charts of a cache stampede of %s. Database loads: %s. p99 latency: %s.",
			count(h.Processes*h.Callers, "caller"), r.medians(loads, cost, caches), r.medians(p99, latency, caches)),
		Panels: []plot.Panel{r.bars("Database loads", loads, cost, caches), r.bars("p99 latency of the callers", p99, latency, caches)},
		Note:   fmt.Sprintf("Medians of %s; whiskers span all rounds.", rounds),
	}) +
		paragraph("The callers are spread over %d processes, and loading the value takes %s. Each figure is the median of %s.", h.Processes, duration(h.Load), rounds) +
		r.table(comparison{topic: "Cache stampede", anchor: "cache-stampede", header: "One missing key", subjects: caches, rows: rows}) +
		r.failures(measure.Mapped(stampedes, stampedeKey), caches)
}

func (r *report) hits() string {
	plan := r.Plan.Cache.Hits
	size := measure.First(plan.Bytes)
	inMemory := sturdyc
	inMemory.label, inMemory.role = "sturdyc (from memory)", reference
	rows := func(where string, distance time.Duration, callers []int) []row {
		return append(
			measure.Mapped(callers, func(n int) row {
				return row{where + ", " + count(n, "caller") + " on one key", hitKey(n, 0, size, distance), rate}
			}),
			row{where + ", " + count(plan.Keys, "caller") + " on a key each", hitKey(plan.Keys, plan.Keys, size, distance), rate})
	}
	return paragraph("The callers of one process read values of %d bytes in a loop. Each figure is the median of %s of %s.",
		size, count(r.Plan.Rounds, "round"), duration(plan.For)) +
		r.table(comparison{
			topic: "Cache hits", anchor: "cache-hits", header: "Hits per second",
			subjects: []subject{ourCache, goRedisCache, cachePipelined, cacheFullDuplex, inMemory, bareGet},
			rows:     append(rows(duration(plan.Distance)+" away", plan.Distance, plan.DistantCallers), rows("No network", 0, plan.Callers)...),
		})
}

func (r *report) local() string {
	plan := r.Plan.Cache.Local
	subjects := []subject{
		{name: localName(ourCache.name, true), label: "quorumlock with `WithLocal`", role: own},
		{name: ourCache.name, label: "quorumlock without", role: reference},
		{name: localName(goRedisCache.name, true), label: "go-redis/cache with its local cache", role: competitor},
	}
	return paragraph("%s read %s of %d bytes, with a Zipf distribution and the servers %s away. Copies stay in memory for at most %s. "+
		"Each figure is the median of %s, with %s in each.", count(plan.Callers, "caller"), count(plan.Keys, "value"), plan.Bytes,
		duration(plan.Distance), duration(plan.MaxAge), count(plan.Rounds, "round"), count(plan.Invalidations, "invalidation")) +
		r.table(comparison{topic: "Hits from memory", anchor: "hits-from-memory", header: "Measurement", subjects: subjects, rows: []row{
			{"Hits per second", "cache-local/per second", rate},
			{"Time of a miss, with a loader that takes no time", "cache-local/miss", latency},
			{"Longest time in a round for which another client serves an invalidated value", "cache-local/longest old", latency},
		}, uncounted: []row{{"Median time for which another client serves an invalidated value", "cache-local/median old", latency}}})
}

var queues = []subject{
	{name: "taskqueue", label: "quorumlock", role: own}, {name: "asynq", label: "asynq"}, {name: "watermill", label: "watermill-redisstream"},
}

func (r *report) queue() string {
	const task = time.Millisecond
	plan := r.Plan.Queue
	var rows []row
	for _, workers := range []int{1, 10} {
		k := drainKey(workers, measure.Milliseconds(task), 0)
		rows = append(rows,
			row{"Tasks per second, " + count(workers, "worker"), key(k, "per second"), rate},
			row{"Server CPU time per task, " + count(workers, "worker"), key(k, "server CPU"), cpuTime})
	}
	paced, workers, distance := measure.First(plan.Rates), measure.First(plan.Concurrency), plan.Distant.Distance
	rows = append(rows,
		row{
			fmt.Sprintf("Tasks per second, %s, %s away", count(workers, "worker"), duration(distance)),
			key(drainKey(workers, measure.Milliseconds(task), distance), "per second"), rate,
		},
		row{fmt.Sprintf("Median time from publishing a task to its start, at %d tasks per second", paced), key("queue-paced", paced, "median wait"), latency},
		row{
			fmt.Sprintf("Tasks done within %s, if the queue holds %d tasks and one malformed entry", duration(plan.Malformed.Limit), plan.Malformed.Tasks),
			"queue-killed/done despite a malformed entry", rate,
		})
	return paragraph("For throughput and CPU time, one process drains a full queue of tasks that take %s each; these figures are medians of %s. "+
		"The other rows were measured once. Every queue has its default settings. "+
		"The time to recover from a killed worker is not counted, because it mostly reflects each queue's default timeout.", duration(task), count(r.Plan.Rounds, "round")) +
		r.table(comparison{
			topic: "Task queue", anchor: "task-queue", header: "Measurement", subjects: queues, rows: rows,
			uncounted: []row{{"Time until a killed worker's tasks are done", "queue-killed/redelivery", latency}},
		}) +
		r.unrecovered()
}

// unrecovered notes the queues that had not finished a killed worker's tasks in time.
func (r *report) unrecovered() (text string) {
	for _, s := range queues {
		if left := r.of("queue-killed/not redelivered", s).high(); left > 0 {
			text += paragraph("With %s, %s of the killed worker's tasks were still not done when the measurement stopped after %s.",
				s.label, number(left), duration(r.Plan.Queue.Killed.Limit))
		}
	}
	return text
}

var ourLeader = subject{name: "leader", label: "quorumlock", role: own}

func (r *report) election() string {
	plan := r.Plan.Failover
	return paragraph("%d processes campaign for one role with a TTL of %s. quorumlock and the loop around redsync use %d servers; etcd has one member. "+
		"The figures are medians of %s and %s. After a kill, every library waits for the leader's TTL to expire. That row is not counted, because it mostly shows "+
		"how long before the kill the leader happened to renew.", plan.Candidates, duration(plan.TTL), plan.Nodes,
		count(plan.Rounds*plan.Resignations, "resignation"), count(plan.Rounds, "kill")) +
		r.table(comparison{
			topic: "Time without a leader", anchor: "leader-election", header: "Time without a leader",
			subjects:  []subject{ourLeader, {name: "etcd election", label: "etcd"}, {name: "redsync loop", label: "redsync loop"}},
			rows:      []row{{"After the leader resigns", key("leader-failover", election.Resigned), latency}},
			uncounted: []row{{"After the leader is killed", key("leader-failover", election.Killed), latency}},
		})
}
