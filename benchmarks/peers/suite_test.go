package peers

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks"
	"github.com/quorumlock/quorumlock/benchmarks/cache"
	"github.com/quorumlock/quorumlock/benchmarks/election"
	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/benchmarks/queue"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// Every compared lock, cache, queue and election runs its scenarios with the tiny plan, and gives plausible results.
func TestSuite_MeasuresEveryComparedLibrary(t *testing.T) {
	quorumtest.RedisServer(t) // skips the test if Redis is not installed
	for scenarios, check := range map[string]func(t *testing.T, r *benchmarks.Results){
		"load,hand-off": checkLocks, "network,usage": checkNetwork,
		"cache-hits,cache-local,cache-herds": checkCaches, "queue-drain,queue-paced,queue-killed": checkQueues, "leader-failover": checkElections,
	} {
		t.Run(scenarios, func(t *testing.T) {
			t.Parallel() // the scenarios mostly wait
			suite := Suite()
			suite.Plan, suite.Only, suite.Tell = benchmarks.TinyPlan(), strings.Split(scenarios, ","), t.Logf
			plan := &suite.Plan.Queue
			plan.Handlers, plan.Concurrency = []time.Duration{0}, []int{10}
			plan.Lost, plan.Malformed.Limit = 200*time.Millisecond, 500*time.Millisecond
			r, err := suite.Run(t.Context())
			testkit.Must(t, err)
			check(t, r)
		})
	}
}

// wantResults fails the test unless there are exactly subjects × each results, and each is positive.
func wantResults[R any](t *testing.T, what string, results []R, subjects, each int) {
	t.Helper()
	expect(t, len(results) == subjects*each && each > 0, fmt.Sprintf("%d results of %s for each of %d subjects", each, what, subjects), len(results))
}

// expect fails the test unless ok is true. want describes the expected result, and got is the actual one.
func expect(t *testing.T, ok bool, want string, got any) {
	t.Helper()
	if !ok {
		t.Errorf("got %+v, want %s", got, want)
	}
}

func checkLocks(t *testing.T, r *benchmarks.Results) {
	t.Helper()
	fits := 0
	for _, nodes := range r.Plan.Load.Nodes {
		fits += len(slices.DeleteFunc(Subjects(), func(s lock.Subject) bool { return !s.Fits(nodes) }))
	}
	wantResults(t, "loads", r.Load, fits, len(r.Plan.Load.Callers))
	for _, cell := range r.Load {
		for _, round := range cell.Rounds {
			expect(t, round.Operations > 0 && round.Failures == 0 && (round.Commands > 0 || cell.Subject == "etcd"), "operations, Redis commands and no failures with "+cell.Subject, round)
		}
	}
	contending := slices.DeleteFunc(Subjects(), func(s lock.Subject) bool { _, only := s.(lock.LoadOnly); return only })
	wantResults(t, "hand-offs", r.HandOff, len(contending), len(r.Plan.HandOff.Rivals))
	for _, run := range r.HandOff {
		for _, round := range run.Rounds {
			expect(t, round.Overlaps == 0, "no overlapping holders with "+run.Subject, round)
		}
	}
}

// checkNetwork checks that every configuration of every lock is measured, each operation with two round trips or more.
func checkNetwork(t *testing.T, r *benchmarks.Results) {
	t.Helper()
	measured := make(map[string]bool)
	for _, cell := range r.Network.Cells {
		measured[cell.Subject] = true
		expect(t, cell.Failures() == 0 && cell.Both.Mean.Duration() > 2*cell.Workload.Distance, "no failures, and a latency that includes the distance", cell)
	}
	wantResults(t, "usage", r.Usage, len(NetworkSubjects())-1, len(r.Plan.Usage.Workloads)) // SetAndWait needs a group
	for _, cell := range r.Usage {
		expect(t, cell.Failures() == 0, "no failures", cell)
	}
	expect(t, len(measured) == len(NetworkSubjects()), "results of every subject", measured)
}

// checkCaches checks that a stampede causes one load in total, or at most one per process for the two caches that do not
// coordinate processes.
func checkCaches(t *testing.T, r *benchmarks.Results) {
	t.Helper()
	wantResults(t, "hits", r.Cache.Hits, len(Caches()), len(r.Plan.Cache.Hits.Callers)+len(r.Plan.Cache.Hits.DistantCallers)+2) // and many keys, at both distances
	wantResults(t, "values in memory", r.Cache.Local, 3, 1)                                                                     // this project's cache with and without them, and go-redis/cache
	wantResults(t, "stampedes", r.Cache.Herds, len(slices.DeleteFunc(Caches(), measure.Is[cache.HitsOnly])), len(r.Plan.Cache.Herds))
	for _, run := range r.Cache.Herds {
		most := 1
		if run.Subject == "go-redis/cache" || run.Subject == "sturdyc" {
			most = run.Herd.Processes
		}
		for _, round := range run.Rounds {
			expect(t, round.Loads >= 1 && round.Loads <= most && round.Failed == 0 && round.Served == run.Herd.Processes*run.Herd.Callers,
				fmt.Sprintf("every caller of %s served by 1 to %d loads", run.Subject, most), round)
		}
	}
}

// checkQueues checks that each queue runs each task once. The failure scenarios apply to every queue except BareStream.
func checkQueues(t *testing.T, r *benchmarks.Results) {
	t.Helper()
	all, failing := len(Queues()), len(Queues())-1
	wantResults(t, "drains", r.Queue.Drains, all, 2) // with and without a distance
	for _, run := range r.Queue.Drains {
		for _, round := range run.Rounds {
			expect(t, round.Tasks == r.Plan.Queue.Tasks && round.Twice == 0 && round.Commands > 0, "each task to run once with "+run.Subject, round)
		}
	}
	wantResults(t, "paced publishing", r.Queue.Paced, all, 1)
	wantResults(t, "killed workers", r.Queue.Recoveries, failing, 1)
	wantResults(t, "lost acknowledgements", r.Queue.Lost, failing, len(queue.Losses))
	for _, run := range r.Queue.Lost {
		expect(t, run.Runs == 1 && (run.Lost == "request" || run.Settled), "one run, and a recorded outcome if only the replies were lost", run)
	}
	wantResults(t, "malformed entries", r.Queue.Malformed, failing, 1)
	for _, run := range r.Queue.Malformed {
		expect(t, run.Done <= run.Tasks, "no more tasks done than were published", run)
	}
}

// checkElections checks that every election finds a new leader after each event, and that the fenced resource accepts
// no write from a former leader.
func checkElections(t *testing.T, r *benchmarks.Results) {
	t.Helper()
	wantResults(t, "failovers", r.Leader.Failovers, 1, 3*len(Leaders())+2) // etcd has one node, which is not killed
	for _, run := range r.Leader.Failovers {
		for _, round := range run.Rounds {
			expect(t, round.Admitted == 0 && (run.Event != election.Killed || round.Gap > 0),
				"no stale write past the fence, and a gap after a kill ("+run.Subject+", "+run.Event+")", round)
		}
	}
}
