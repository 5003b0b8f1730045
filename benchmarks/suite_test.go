package benchmarks

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// Every scenario runs with the tiny plan and gives plausible results. Run checks mutual exclusion first, but only for
// scenarios that measure locks, and once for each number of nodes that they use.
func TestRun_MeasuresEveryScenario(t *testing.T) {
	needRedis(t)
	for scenarios, test := range map[string]struct {
		check           func(t *testing.T, r *Results)
		exclusionChecks int // expected number of mutual exclusion checks
	}{
		"load,own,hand-off,endure,held": {checkLocks, 2},
		"network,usage,capacity":        {checkNetwork, 0},
		"slow-hand-off":                 {checkSlowHandOff, 1},
		"sick":                          {checkNodeFaults, 1},
		"cache-hits,cache-herds,cache-troubles,cache-steady": {checkCaches, 0},
		"queue-drain,queue-paced,queue-killed":               {checkQueues, 0},
		"leader-failover":                                    {checkLeaders, 0},
	} {
		t.Run(scenarios, func(t *testing.T) {
			t.Parallel() // the scenarios mostly wait
			s, exclusionChecks := tinySuite(), 0
			s.Only = strings.Split(scenarios, ",")
			// Raise the TTLs, because a busy machine may pause a process for longer than those of the tiny plan.
			s.Plan.Cache.Trouble.LockTTL, s.Plan.Cache.Trouble.Slow, s.Plan.Failover.TTL = 2*time.Second, 3*time.Second, 2*time.Second
			s.Tell = func(format string, _ ...any) {
				if strings.Contains(format, "exclude each other") {
					exclusionChecks++
				}
			}
			r, err := s.Run(t.Context())
			testkit.Must(t, err)
			wantCount(t, "checks of mutual exclusion", exclusionChecks, test.exclusionChecks)
			if r.Machine.Redis == "unknown" || r.Machine.Go == "" {
				t.Errorf("machine = %+v, want the versions of Redis and Go", r.Machine)
			}
			test.check(t, r)
		})
	}
}

func checkSlowHandOff(t *testing.T, r *Results) {
	wantCount(t, "hand-offs beside a slow server", len(r.SlowHandOff), 1)
	for _, run := range r.SlowHandOff {
		for _, round := range run.Rounds {
			expect(t, run.Nodes == 3 && round.Overlaps == 0 && slices.Max(round.Holds) > 0, "holds on three nodes, without an overlap", round)
		}
	}
}

// A full run takes an hour, so Run must return the measurements that it made before a failure.
func TestRun_KeepsEarlierResultsAfterFailure(t *testing.T) {
	needRedis(t)
	s := tinySuite()
	s.Plan.Scenarios = []string{"queue-drain"}
	s.Plan.Queue.Handlers, s.Plan.Rounds = s.Plan.Queue.Handlers[:1], 1
	s.Queues = []QueueSubject{failingQueue{Taskqueue(), s.Plan.Queue.Concurrency[1]}}
	r, err := s.Run(t.Context())
	if !errors.Is(err, errUnsupported) {
		t.Errorf("error %v, want %v", err, errUnsupported)
	}
	if len(r.Queue.Drains) != 1 || r.Queue.Drains[0].Concurrency != s.Plan.Queue.Concurrency[0] {
		t.Errorf("drains %+v, want the one before the failure", r.Queue.Drains)
	}
	expect(t, strings.Contains(r.Failure, errUnsupported.Error()), "the error in Results.Failure", r.Failure)
	expect(t, strings.Join(r.Failed, "the failed scenario in Results.Failed") == "queue-drain", "the results name the failed scenario", r.Failed)
	wantCount(t, "load results (the plan omits that scenario)", len(r.Load), 0)
}

// A failingQueue is a queue that fails to open with one particular concurrency.
type failingQueue struct {
	QueueSubject
	concurrency int
}

var errUnsupported = errors.New("unsupported concurrency")

func (f failingQueue) OpenQueue(ctx context.Context, site QueueSite) (QueueClient, error) {
	if site.Concurrency == f.concurrency {
		return nil, errUnsupported
	}
	return f.QueueSubject.OpenQueue(ctx, site)
}

func checkLocks(t *testing.T, r *Results) {
	t.Helper()
	wantCount(t, "load results", len(r.Load), len(r.Plan.Load.Callers)*len(r.Plan.Load.Nodes))
	wantCount(t, "in-memory load results", len(r.Own), len(r.Load))
	for _, cell := range append(r.Load, r.Own...) {
		ops := 0
		for _, round := range cell.Rounds {
			ops += int(round.Operations)
			expect(t, round.Failures == 0 && round.Operations > 0 && round.Allocs > 0 && round.PerSecond() > 0, "operations, allocations and no failures with "+cell.Subject, round)
			if cell.Callers == 1 && cell.Subject == "redlock" { // concurrent operations may share a script call
				majority := float64(cell.Nodes/2 + 1)
				expect(t, round.Scripts >= 2*majority-0.1 && round.Commands >= round.Scripts, "script calls for one acquire and one release on a majority", round)
			}
		}
		wantCount(t, "rounds", len(cell.Rounds), r.Plan.Rounds)
		for _, timed := range []Distribution{cell.Acquire, cell.Release, cell.Both} {
			wantCount(t, "operations that were timed", int(timed.Count), ops)
		}
	}
	expect(t, len(r.Endure) == 1 && r.Endure[0].Operations == 50 && r.Endure[0].HeapAfter > 0, "one endurance run with 50 operations and a heap size", r.Endure)
	expect(t, len(r.Held) == 2 && r.Held[1].Leases == 10 && r.Held[1].KeysOnMedian > 0, "two runs of held leases, the second with 10 leases and their keys", r.Held)
	for _, run := range r.Held {
		probes := int64(r.Plan.Held.ProbeFor.Seconds() * float64(r.Plan.Held.ProbeRate))
		expect(t, run.Alone.Count == probes && run.Beside.Count == probes, "the planned acquires without the held leases and beside them", run)
	}
	wantCount(t, "hand-offs", len(r.HandOff), len(r.Plan.HandOff.Rivals))
	for i, run := range r.HandOff {
		rivals := r.Plan.HandOff.Rivals[i]
		expect(t, len(run.Rounds) == r.Plan.Rounds && run.By(rivals), "every planned round, with the planned competitors", run)
		expect(t, run.Wait.Count >= run.Gap.Count && len(run.Wait.AtQ) == len(Grid), "a wait for every handover", run.Wait)
		for _, round := range run.Rounds {
			holds := measure.Sum(round.Holds, func(n int) int { return n })
			expect(t, round.Overlaps == 0, "no two callers holding the lock at once, in any process", round)
			expect(t, round.Failures == 0 && len(round.Holds) == rivals.All() && holds > 0, "a count of holds for every caller, some holds, and no failures", round)
			expect(t, round.WaitMean > 0 && round.WaitP99 > 0, "a mean and a p99 of the waits", round)
			expect(t, round.Scripts >= int64(holds), "at least one script call for each hold", round)
			expect(t, round.HandOvers+round.Local < holds && (rivals.Callers > 1 || round.Local == 0), "fewer handovers than holds, and local handovers only with several callers per process", round)
		}
	}
}

func checkNetwork(t *testing.T, r *Results) {
	t.Helper()
	wantCount(t, "network results", len(r.Network.Cells), len(r.Plan.Network.Workloads))
	wantCount(t, "capacity results", len(r.Capacity), len(r.Plan.Capacity.Workloads))
	wantCount(t, "usage results", len(r.Usage), len(r.Plan.Usage.Workloads))
	for _, cell := range slices.Concat(r.Network.Cells, r.Usage, r.Capacity) {
		w := cell.Workload
		expect(t, cell.RoundTrip.Duration() > w.Distance, "a round trip that includes the distance", cell)
		least := 2 * w.Distance // an acquire and a release
		if w.Group {
			least += w.Distance // the replica's confirmation
		}
		wantCount(t, "rounds", len(cell.Rounds), r.Plan.Rounds)
		for _, round := range cell.Rounds {
			expect(t, round.Failures == 0 && round.ServerReads > 0, "requests and no failures with "+w.String(), round)
			expect(t, round.Mean.Duration() > least && round.P50 <= round.P99, fmt.Sprintf("a mean latency above %v with %v", least, w), round)
			expect(t, w.Rate == 0 || round.Operations == int64(r.Plan.Network.MinArrivals), "the planned number of arrivals", round)
		}
		wantCount(t, "operations that were timed", int(cell.Both.Count), int(measure.Sum(cell.Rounds, func(r lock.NetworkRound) int64 { return r.Operations })))
	}
}

func checkNodeFaults(t *testing.T, r *Results) {
	t.Helper()
	wantCount(t, "kinds of node faults", len(r.Sick), len(Faults))
	for _, run := range r.Sick {
		expect(t, len(run.Rounds) == r.Plan.Rounds && len(run.Timeline) > 0, "every round and a timeline for the fault "+run.Fault, run)
		for _, round := range run.Rounds {
			for _, operation := range Operations {
				expect(t, round.Healthy[operation].Count > 0 && round.Sick[operation].Count > 0, "samples of "+operation+" before and during the fault "+run.Fault, round)
			}
		}
	}
}

func checkCaches(t *testing.T, all *Results) {
	t.Helper()
	r, plan := all.Cache, all.Plan.Cache
	wantCount(t, "hits", len(r.Hits), 2*(len(plan.Hits.Callers)+len(plan.Hits.DistantCallers)+2)) // and many keys, at both distances
	for _, c := range r.Hits {
		expect(t, c.RoundTrip.Duration() > c.Distance, "a round trip that includes the distance", c)
		for _, round := range c.Rounds {
			commands := map[string]float64{"stampede": 2, BareGet().Name(): 1}[c.Subject]
			counted := round.Commands >= commands || c.Callers > 1 && c.Keys == 0 && round.Commands > 0 // concurrent callers of a key share reads
			expect(t, round.Hits > 0 && round.Locks == 0 && counted && round.Commands <= commands+0.1,
				fmt.Sprintf("hits of %s with %v data commands each and no lock commands", c.Subject, commands), round)
		}
	}
	wantCount(t, "stampedes", len(r.Herds), len(plan.Herds))
	for _, run := range r.Herds {
		for _, round := range run.Rounds {
			expect(t, round.Loads == 1, "one load for all processes", round)
			expect(t, round.Served == run.Herd.Processes*run.Herd.Callers && round.Failed == 0 && round.Scripts > 0 && round.Data > 0, "every caller served, with commands on the data server and the lock nodes", round)
		}
	}
	wantCount(t, "kinds of load faults", len(r.Troubles), len(Troubles))
	// A load that outlasts the lock's TTL still runs only once. If the loading process is killed, another process loads again.
	loads := map[string]int{"slow": 1, "killed": 2, "cancelled": 1}
	for _, run := range r.Troubles {
		wantCount(t, "rounds", len(run.Rounds), all.Plan.Rounds)
		for _, round := range run.Rounds {
			if run.Trouble == "failing" {
				expect(t, round.Loads > 0, "at least one load from a failing source", round)
				continue
			}
			expect(t, round.Loads == loads[run.Trouble] && round.Failed == 0, fmt.Sprintf("%d loads and no failures if the load is %s", loads[run.Trouble], run.Trouble), round)
			expect(t, round.P50 > 0 && round.P50 <= round.P99 && round.P99 <= round.Max, "positive, ordered wait quantiles, also when measured from the death of a process", round)
		}
	}
	wantCount(t, "refresh strategies", len(r.Steady), 6)
	for _, run := range r.Steady {
		expect(t, run.Calls > 0 && run.Loads > 0 && run.Failed == 0 && run.Manner != "calls, loads, no failures and a named strategy for the hot key", "a steady key", run)
	}
}

func checkQueues(t *testing.T, all *Results) {
	t.Helper()
	r, plan := all.Queue, all.Plan.Queue
	wantCount(t, "drains", len(r.Drains), len(plan.Handlers)*len(plan.Concurrency)+1)
	distant := measure.Where(r.Drains, func(run DrainRun) bool { return run.Distance == plan.Distant.Distance })
	wantCount(t, "drains at a distance", len(distant), 1)
	for _, run := range r.Drains {
		for _, round := range run.Rounds {
			expect(t, round.Tasks > 0 && (run.Handler > 0 || round.Tasks == plan.Tasks) && round.Twice == 0, "each task to run once", round)
			expect(t, round.PerSecond() > 0 && round.Published > 0 && round.Commands > 0 && round.Allocs > 0, "positive rates, commands and allocations for the drain", round)
		}
	}
	wantCount(t, "rates", len(r.Paced), len(plan.Rates))
	for _, run := range r.Paced {
		wantCount(t, "waits", int(run.Latency.Count), int(plan.For.Seconds()*float64(run.Rate)))
		expect(t, run.Latency.P50 > 0, "a positive median latency", run)
	}
	wantCount(t, "recoveries", len(r.Recoveries), 1)
	for _, run := range r.Recoveries {
		round := run.Rounds[0]
		expect(t, round.Tasks == plan.Killed.Tasks && round.Again == 0 && round.Seconds > 0, "no task redelivered within the tiny plan's short limit", round)
	}
	wantCount(t, "lost acknowledgements", len(r.Lost), len(Losses))
	for _, run := range r.Lost {
		expect(t, run.Settled && run.Runs == 1, "one run and a recorded outcome", run)
	}
	wantCount(t, "malformed entries", len(r.Malformed), 1)
	for _, run := range r.Malformed {
		expect(t, run.Done == run.Tasks && run.Tasks == plan.Malformed.Tasks, "every task done despite the malformed entry", run)
	}
}

// checkLeaders checks that two running processes never lead at the same time, and that the fenced resource rejects the
// writes of a leader that was paused.
func checkLeaders(t *testing.T, r *Results) {
	t.Helper()
	times := map[string]int{LeaderResigned: r.Plan.Failover.Resignations, LeaderKilled: 1, LeaderStopped: 1, MinorityDown: 1}
	wantCount(t, "kinds of failovers", len(r.Leader.Failovers), len(times))
	for _, run := range r.Leader.Failovers {
		wantCount(t, "rounds of the event "+run.Event, len(run.Rounds), times[run.Event]*r.Plan.Failover.Rounds)
		for _, round := range run.Rounds {
			// A paused leader may write once more when it resumes, but the resource that checks fencing tokens rejects the write.
			stopped := run.Event == LeaderStopped
			expect(t, round.Admitted == 0 && round.Fenced == stopped && (stopped || round.Overlap == 0), "no stale write past the fence, and an overlap only after a pause; event: "+run.Event, round)
			expect(t, run.Event != LeaderKilled || round.Gap > 0, "a time without a leader after a kill", round)
		}
	}
}

// A brokenElection is an election whose leaders keep working for a second after they have given up the role.
type brokenElection struct{ LeaderSubject }

func (brokenElection) Name() string { return "broken" }

func (c brokenElection) OpenCandidate(ctx context.Context, site Site) (Candidate, error) {
	candidate, err := c.LeaderSubject.OpenCandidate(ctx, site)
	return brokenCandidate{candidate}, err
}

type brokenCandidate struct{ Candidate }

func (c brokenCandidate) Run(ctx context.Context, lead func(context.Context, uint64)) error {
	return c.Candidate.Run(ctx, func(ctx context.Context, token uint64) {
		over, end := context.WithCancel(context.WithoutCancel(ctx))
		go lead(over, token)
		<-ctx.Done()
		time.AfterFunc(time.Second, end)
	})
}

// checkLeaders asserts that leaders never overlap. This test shows that the assertion can fail: with a broken election,
// the benchmark must report an overlap.
func TestLeaderFailovers_DetectsOverlappingLeaders(t *testing.T) {
	needRedis(t)
	t.Parallel() // the scenario mostly waits
	s := &Suite{Leaders: []LeaderSubject{brokenElection{Leader()}}, Plan: TinyPlan()}
	runs, err := s.LeaderFailovers(t.Context())
	testkit.Must(t, err)
	for _, run := range runs {
		if run.Event == LeaderResigned && run.Rounds[0].Overlap == 0 {
			t.Errorf("got %+v, want an overlap of two leaders after the resignation", run)
		}
	}
}

// A noopLock grants every acquisition, so it provides no mutual exclusion.
type noopLock struct{}

func (noopLock) Name() string                                  { return "noop" }
func (noopLock) About() string                                 { return "provides no mutual exclusion" }
func (noopLock) Fits(int) bool                                 { return true }
func (noopLock) Open(context.Context, Site) (Client, error)    { return noopLock{}, nil }
func (noopLock) Acquire(context.Context, string) (Hold, error) { return noopLock{}, nil }
func (noopLock) Extend(context.Context) error                  { return nil }
func (noopLock) Release(context.Context) error                 { return nil }
func (noopLock) Close() error                                  { return nil }

func TestRun_RejectsLockWithoutMutualExclusion(t *testing.T) {
	needRedis(t)
	s := &Suite{Subjects: []Subject{noopLock{}}, Plan: TinyPlan()}
	if _, err := s.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "two clients hold the same lock") {
		t.Errorf("Run() = %v, want an error that two clients hold the same lock", err)
	}
	if _, err := s.Network(t.Context()); err == nil || !strings.Contains(err.Error(), "two clients hold the same lock") {
		t.Errorf("Network() = %v, want an error that two clients hold the same lock", err)
	}
	s = &Suite{Plan: TinyPlan(), Tell: func(format string, args ...any) { t.Errorf("Check() without locks reported: "+format, args...) }}
	testkit.Must(t, s.Check(t.Context()))
}

func TestRun_RejectsDuplicateSubjectNames(t *testing.T) {
	s := &Suite{Subjects: []Subject{noopLock{}, noopLock{}}, Plan: TinyPlan()}
	if _, err := s.Run(t.Context()); err == nil || !strings.Contains(err.Error(), `two subjects are called "noop"`) {
		t.Errorf("Run() = %v, want an error about the duplicate name", err)
	}
}

// The held scenario measures the cost of automatic renewal, so it skips a lock that has none.
func TestHeld_SkipsLocksWithoutRenewal(t *testing.T) {
	needRedis(t)
	s := &Suite{Subjects: []Subject{noopLock{}}, Plan: TinyPlan()}
	if runs, err := s.Held(t.Context()); err != nil || len(runs) != 0 {
		t.Errorf("Held() of a lock without renewal = %+v, %v; want no runs and no error", runs, err)
	}
}

func TestCommandLine_ExitCodesForBadArgumentsAndHelp(t *testing.T) {
	for want, args := range map[string][]string{
		`unknown plan "huge"`:         {"-plan", "huge"},
		`unknown scenario "lode"`:     {"-plan", "tiny", "-only", "lode"},
		`scenario "queue-drain": the`: {"-plan", "tiny", "-only", "load,queue-drain"},
		"not defined":                 {"-fast"},
		`unexpected argument "load"`:  {"-plan", "tiny", "load"},
	} {
		code, output := runMain(t, Suite{Subjects: subjects()}, append([]string{"-out", t.TempDir()}, args...)...)
		if code != 2 || strings.Count(output, want) != 1 {
			t.Errorf("%q: exit code %d, stderr %q; want exit code 2 and %q exactly once", args, code, output, want)
		}
	}
	if code, output := runMain(t, Suite{}, "-page", filepath.Join(t.TempDir(), "missing")); code != 1 || !strings.Contains(output, "no such file") {
		t.Errorf("-page with a missing file: exit code %d, stderr %q; want exit code 1 and the cause", code, output)
	}
	file := filepath.Join(t.TempDir(), "file")
	testkit.Must(t, os.WriteFile(file, nil, 0o600))
	if code, output := runMain(t, Suite{}, "-plan", "tiny", "-only", "own", "-out", file); code != 1 || strings.Contains(output, "op/s") {
		t.Errorf("-out naming a file: exit code %d, stderr %q; want exit code 1 before anything is measured", code, output)
	}
	if code, output := runMain(t, Suite{}, "-help"); code != 0 || strings.Count(output, "-only") != 1 {
		t.Errorf("-help: exit code %d, stderr %q; want exit code 0 and the flags listed once", code, output)
	}
}

// runMain runs the program with arguments, and returns its exit code and what it writes to standard error.
func runMain(t *testing.T, s Suite, args ...string) (code int, output string) {
	t.Helper()
	file, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	testkit.Must(t, err)
	defer file.Close()
	defer func(args []string, stderr *os.File) { os.Args, os.Stderr = args, stderr }(os.Args, os.Stderr)
	os.Args, os.Stderr = append([]string{"./my bench"}, args...), file
	code = Main(s)
	text, err := os.ReadFile(file.Name())
	testkit.Must(t, err)
	return code, string(text)
}

// A second run into the same directory moves the earlier results to a subdirectory. The new page shows the command line
// that produced it.
func TestCommandLine_ArchivesEarlierResults(t *testing.T) {
	folder := t.TempDir()
	earlier := storedResults(t)
	earlier.Command = "go run ./bench -plan full"
	testkit.Must(t, earlier.Write(folder))
	code, output := runMain(t, Suite{}, "-plan", "tiny", "-only", "own", "-out", folder)
	if code != 0 {
		t.Fatalf("exit code %d: %s", code, output)
	}
	page, err := os.ReadFile(filepath.Join(folder, PageFile))
	if want := "&#39;./my bench&#39; -plan tiny -only own -out " + folder + "</code>"; err != nil || !strings.Contains(string(page), want) {
		t.Errorf("the page does not name the command %s: %v", want, err)
	}
	older, _ := filepath.Glob(filepath.Join(folder, "*", JSONFile))
	if len(older) != 1 || !strings.Contains(output, "the earlier results are now in "+filepath.Dir(older[0])+"\n") {
		t.Fatalf("earlier results in %q, stderr %q; want one subdirectory, named on stderr", older, output)
	}
	if kept, err := ReadResults(older[0]); err != nil || kept.Command != earlier.Command || len(kept.Load) != len(earlier.Load) {
		t.Errorf("earlier results = %+v, %v; want them unchanged", kept, err)
	}
	for _, name := range []string{TextFile, PageFile} {
		if _, err := os.Stat(filepath.Join(filepath.Dir(older[0]), name)); err != nil {
			t.Error(err)
		}
	}
	// -page only regenerates the files from the same results, so it must not move them.
	if code, output := runMain(t, Suite{}, "-page", filepath.Join(folder, JSONFile), "-out", folder); code != 0 || output != "" {
		t.Errorf("-page: exit code %d, stderr %q; want exit code 0 and no output", code, output)
	}
	// Results that are written within the same second must get different subdirectories.
	for range 2 {
		time.Sleep(2 * time.Millisecond)
		testkit.Must(t, (&Suite{Tell: t.Logf}).write(&Results{Took: time.Now().String()}, folder))
	}
	if older, _ = filepath.Glob(filepath.Join(folder, "*", JSONFile)); len(older) != 3 {
		t.Errorf("kept %q, want three results", older)
	}
}

func TestShellCommand_ReconstructsCommandLine(t *testing.T) {
	const path = "example.com/bench"
	for name, tc := range map[string]struct {
		program, path string
		args          []string
		want          string
	}{
		"go run with a fresh build":   {"/tmp/go-build719/b001/exe/bench", path, []string{"-plan", "tiny"}, "go run example.com/bench -plan tiny"},
		"go run with a cached build":  {"/c/47/" + strings.Repeat("4f", 32) + "-d/bench", path, nil, "go run example.com/bench"},
		"go run with a list of files": {"/tmp/go-build719/b001/exe/main", "", []string{"-plan", "tiny"}, ""},
		"prebuilt binary":             {"./bench", path, []string{"-only=load,sick"}, "./bench -only=load,sick"},
		"shell metacharacters":        {"./bench", path, []string{"-out", "$(it's) ~", ""}, `./bench -out '$(it'\''s) ~' ''`},
	} {
		if got := shellCommand(tc.program, tc.path, tc.args); got != tc.want {
			t.Errorf("%s: %s, want %s", name, got, tc.want)
		}
	}
}

var benchmarkLine = regexp.MustCompile(`^Benchmark[A-Z]\w*(/\w+=[\w.-]+)+ [1-9]\d*( [\d.]+ [\w/-]+)+$`)

func TestResultsWrite_RoundTripsAndProducesBenchstatFormat(t *testing.T) {
	folder := t.TempDir()
	r := storedResults(t)
	testkit.Must(t, r.Write(folder))
	again, err := ReadResults(filepath.Join(folder, JSONFile))
	testkit.Must(t, err)
	second := t.TempDir()
	testkit.Must(t, again.Write(second))
	for _, name := range []string{JSONFile, TextFile, PageFile} {
		first, err1 := os.ReadFile(filepath.Join(folder, name))
		other, err2 := os.ReadFile(filepath.Join(second, name))
		if err := errors.Join(err1, err2); err != nil || !bytes.Equal(first, other) || len(first) == 0 {
			t.Errorf("%s is not the same after reading and writing the results: %v", name, err)
		}
	}
	text, _ := os.ReadFile(filepath.Join(folder, TextFile))
	head, lines, _ := strings.Cut(string(text), "\n\n")
	if !strings.Contains(head, "goos: ") || !strings.Contains(head, "redis: 7") {
		t.Errorf("the header of the text file lacks the OS or the Redis version:\n%s", head)
	}
	count := 0
	for line := range strings.Lines(lines) {
		count++
		if !benchmarkLine.MatchString(strings.TrimSuffix(line, "\n")) {
			t.Errorf("benchstat cannot read %q", line)
		}
	}
	// Each of the two rounds has lines for: two subjects under load, the in-memory lock, each fault and operation, the
	// hand-off scenario, the leader events, the cache hits, and the workloads of network and capacity. Held leases have no rounds.
	wantCount(t, "lines", count, 2*(2*2*2+2*2+2*3*3+2*2+9+3*2+4+2)+2)
}
