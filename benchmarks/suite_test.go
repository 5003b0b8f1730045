package benchmarks

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// Everything can be measured, and the figures match their labels. Before that, only locks that are measured have to exclude
// others, on each number of nodes.
func TestEverythingIsMeasured(t *testing.T) {
	needRedis(t)
	for scenarios, test := range map[string]struct {
		check    func(t *testing.T, r *Results)
		excludes int // on so many numbers of nodes
	}{
		"load,own,hand-off,endure,held": {checkLocks, 2},
		"sick":                          {checkSick, 1},
		"cache-hits,cache-herds,cache-troubles,cache-steady": {checkCaches, 0},
		"queue-drain,queue-paced,queue-killed":               {checkQueues, 0},
		"leader-failover":                                    {checkLeaders, 0},
	} {
		t.Run(scenarios, func(t *testing.T) {
			t.Parallel() // they mostly wait
			s, excludes := everything(), 0
			s.Only = strings.Split(scenarios, ",")
			// A busy machine may pause a process for longer than a shorter TTL.
			s.Plan.Cache.Trouble.LockTTL, s.Plan.Cache.Trouble.Slow, s.Plan.Failover.TTL = 2*time.Second, 3*time.Second, 2*time.Second
			s.Tell = func(format string, _ ...any) {
				if strings.Contains(format, "mutual exclusion") {
					excludes++
				}
			}
			r, err := s.Run(t.Context())
			must(t, err)
			equal(t, "checks of mutual exclusion", excludes, test.excludes)
			if r.Machine.Redis == "unknown" || r.Machine.Go == "" {
				t.Errorf("machine: %+v", r.Machine)
			}
			test.check(t, r)
		})
	}
}

// What was measured before a failure is not lost: a run takes an hour.
func TestSuiteKeepsWhatItHasMeasured(t *testing.T) {
	needRedis(t)
	s := everything()
	s.Plan.Scenarios = []string{"queue-drain"}
	s.Plan.Queue.Handlers, s.Plan.Rounds = s.Plan.Queue.Handlers[:1], 1
	s.Queues = []QueueSubject{fails{Taskqueue(), s.Plan.Queue.Concurrency[1]}}
	r, err := s.Run(t.Context())
	if !errors.Is(err, errFails) {
		t.Errorf("error %v, want %v", err, errFails)
	}
	if len(r.Queue.Drains) != 1 || r.Queue.Drains[0].Concurrency != s.Plan.Queue.Concurrency[0] {
		t.Errorf("drains %+v, want the one before the failure", r.Queue.Drains)
	}
	sound(t, strings.Contains(r.Failure, errFails.Error()), "the results record the failure", r.Failure)
	sound(t, strings.Join(r.Failed, ",") == "queue-drain", "the results name the failed scenario", r.Failed)
	equal(t, "loads, which the plan does not list", len(r.Load), 0)
}

// fails is a queue that cannot handle that many tasks at a time.
type fails struct {
	QueueSubject
	concurrency int
}

var errFails = errors.New("too many")

func (f fails) OpenQueue(ctx context.Context, site QueueSite) (QueueClient, error) {
	if site.Concurrency == f.concurrency {
		return nil, errFails
	}
	return f.QueueSubject.OpenQueue(ctx, site)
}

func checkLocks(t *testing.T, r *Results) {
	t.Helper()
	equal(t, "loads", len(r.Load), len(r.Plan.Load.Callers)*len(r.Plan.Load.Nodes))
	equal(t, "loads without servers", len(r.Own), len(r.Load))
	for _, cell := range append(r.Load, r.Own...) {
		ops := 0
		for _, round := range cell.Rounds {
			ops += int(round.Operations)
			sound(t, round.Failures == 0 && round.Operations > 0 && round.Allocs > 0 && round.PerSecond() > 0, cell.Subject, round)
			if cell.Callers == 1 && cell.Subject == "redlock" { // concurrent operations may share a script call
				majority := float64(cell.Nodes/2 + 1)
				sound(t, round.Scripts >= 2*majority-0.1 && round.Commands >= round.Scripts, "one acquire and one release on a majority", round)
			}
		}
		equal(t, "rounds", len(cell.Rounds), r.Plan.Rounds)
		for _, timed := range []Distribution{cell.Acquire, cell.Release, cell.Both} {
			equal(t, "operations that were timed", int(timed.Count), ops)
		}
	}
	sound(t, len(r.Endure) == 1 && r.Endure[0].Operations == 50 && r.Endure[0].HeapAfter > 0, "endure", r.Endure)
	sound(t, len(r.Held) == 2 && r.Held[1].Leases == 10 && r.Held[1].KeysOnMedian > 0, "held", r.Held)
	equal(t, "hand-offs", len(r.HandOff), len(r.Plan.HandOff.Rivals))
	for i, run := range r.HandOff {
		rivals := r.Plan.HandOff.Rivals[i]
		sound(t, len(run.Rounds) == r.Plan.Rounds && run.By(rivals), "hand-off", run)
		sound(t, run.Wait.Count >= run.Gap.Count && len(run.Wait.AtQ) == len(Grid), "a wait for every handover", run.Wait)
		for _, round := range run.Rounds {
			holds := measure.Sum(round.Holds, func(n int) int { return n })
			sound(t, round.Overlaps == 0, "two callers never hold the lock at once, whichever process they are in", round)
			sound(t, round.Failures == 0 && len(round.Holds) == rivals.All() && holds > 0, "all compete", round)
			sound(t, round.Scripts >= int64(holds), "each hold required the votes of a majority", round)
			sound(t, round.HandOvers+round.Local < holds && (rivals.Callers > 1 || round.Local == 0), "there are fewer hand-overs than holds", round)
		}
	}
}

func checkSick(t *testing.T, r *Results) {
	t.Helper()
	equal(t, "kinds of sick nodes", len(r.Sick), len(Faults))
	for _, run := range r.Sick {
		sound(t, len(run.Rounds) == r.Plan.Rounds && len(run.Timeline) > 0, run.Fault, run)
		for _, round := range run.Rounds {
			for _, operation := range Operations {
				sound(t, round.Healthy[operation].Count > 0 && round.Sick[operation].Count > 0, run.Fault+": "+operation, round)
			}
		}
	}
}

func checkCaches(t *testing.T, all *Results) {
	t.Helper()
	r, plan := all.Cache, all.Plan.Cache
	equal(t, "hits", len(r.Hits), 2*len(plan.Hits.Callers))
	for _, c := range r.Hits {
		for _, round := range c.Rounds {
			commands := map[string]float64{"stampede": 2, BareGet().Name(): 1}[c.Subject]
			counted := round.Commands >= commands || c.Callers > 1 && round.Commands > 0 // concurrent callers share reads
			sound(t, round.Hits > 0 && round.Locks == 0 && counted && round.Commands <= commands+0.1, c.Subject, round)
		}
	}
	equal(t, "herds", len(r.Herds), len(plan.Herds))
	for _, run := range r.Herds {
		for _, round := range run.Rounds {
			sound(t, round.Loads == 1, "processes load a missing value once", round)
			sound(t, round.Served == run.Herd.Processes*run.Herd.Callers && round.Failed == 0 && round.Scripts > 0 && round.Data > 0, "herd", round)
		}
	}
	equal(t, "troubles", len(r.Troubles), len(Troubles))
	// If the load takes longer than the TTL of the lock, there is one, too. If the process that loads is killed, another one does.
	loads := map[string]int{"slow": 1, "killed": 2, "cancelled": 1}
	for _, run := range r.Troubles {
		equal(t, "rounds", len(run.Rounds), all.Plan.Rounds)
		for _, round := range run.Rounds {
			if run.Trouble == "failing" {
				sound(t, round.Loads > 0, run.Trouble, round)
				continue
			}
			sound(t, round.Loads == loads[run.Trouble] && round.Failed == 0, run.Trouble, round)
			sound(t, round.P50 > 0 && round.P50 <= round.P99 && round.P99 <= round.Max, "waits count from the death of a process", round)
		}
	}
	equal(t, "manners", len(r.Steady), 6)
	for _, run := range r.Steady {
		sound(t, run.Calls > 0 && run.Loads > 0 && run.Failed == 0 && run.Manner != "", "a steady key", run)
	}
}

func checkQueues(t *testing.T, all *Results) {
	t.Helper()
	r, plan := all.Queue, all.Plan.Queue
	equal(t, "drains", len(r.Drains), len(plan.Handlers)*len(plan.Concurrency))
	for _, run := range r.Drains {
		for _, round := range run.Rounds {
			sound(t, round.Tasks > 0 && (run.Handler > 0 || round.Tasks == plan.Tasks) && round.Twice == 0, "each task runs once", round)
			sound(t, round.PerSecond() > 0 && round.Published > 0 && round.Commands > 0 && round.Allocs > 0, "drain", round)
		}
	}
	equal(t, "rates", len(r.Paced), len(plan.Rates))
	for _, run := range r.Paced {
		equal(t, "waits", int(run.Latency.Count), int(plan.For.Seconds()*float64(run.Rate)))
		sound(t, run.Latency.P50 > 0, "paced", run)
	}
	equal(t, "recoveries", len(r.Recoveries), 1)
	for _, run := range r.Recoveries {
		round := run.Rounds[0]
		sound(t, round.Tasks == plan.Killed.Tasks && round.Again == 0 && round.Seconds > 0, "no recovery within the limit", round)
	}
	equal(t, "lost acknowledgements", len(r.Lost), len(Losses))
	for _, run := range r.Lost {
		sound(t, run.Settled && run.Runs == 1, "one run, and its outcome", run)
	}
	equal(t, "malformed entries", len(r.Malformed), 1)
	for _, run := range r.Malformed {
		sound(t, run.Done == run.Tasks && run.Tasks == plan.Malformed.Tasks, "all but the malformed entry are done", run)
	}
}

// Never do two processes lead at the same time, and what checks tokens refuses a leader that was stopped.
func checkLeaders(t *testing.T, r *Results) {
	t.Helper()
	times := map[string]int{LeaderResigned: r.Plan.Failover.Resignations, LeaderKilled: 1, LeaderStopped: 1, MinorityDown: 1}
	equal(t, "kinds of fail-overs", len(r.Leader.Failovers), len(times))
	for _, run := range r.Leader.Failovers {
		equal(t, run.Event, len(run.Rounds), times[run.Event]*r.Plan.Failover.Rounds)
		for _, round := range run.Rounds {
			// A leader that was stopped may perform another action, but the resource that checks tokens rejects it.
			stopped := run.Event == LeaderStopped
			sound(t, round.Admitted == 0 && round.Fenced == stopped && (stopped || round.Overlap == 0), run.Event, round)
			sound(t, run.Event != LeaderKilled || round.Gap > 0, run.Event, round)
		}
	}
}

// Leaders of a careless election go on for a while after they have given up the role.
type careless struct{ LeaderSubject }

func (careless) Name() string { return "careless" }

func (c careless) OpenCandidate(ctx context.Context, site Site) (Candidate, error) {
	candidate, err := c.LeaderSubject.OpenCandidate(ctx, site)
	return carelessCandidate{candidate}, err
}

type carelessCandidate struct{ Candidate }

func (c carelessCandidate) Run(ctx context.Context, lead func(context.Context, uint64)) error {
	return c.Candidate.Run(ctx, func(ctx context.Context, token uint64) {
		over, end := context.WithCancel(context.WithoutCancel(ctx))
		go lead(over, token)
		<-ctx.Done()
		time.AfterFunc(time.Second, end)
	})
}

// What TestEverythingIsMeasured finds never is found if it happens.
func TestTwoLeadersAreNoticed(t *testing.T) {
	needRedis(t)
	t.Parallel() // it mostly waits
	s := &Suite{Leaders: []LeaderSubject{careless{Leader()}}, Plan: TinyPlan()}
	runs, err := s.LeaderFailovers(t.Context())
	must(t, err)
	for _, run := range runs {
		if run.Event == LeaderResigned && run.Rounds[0].Overlap == 0 {
			t.Errorf("two lead at once, and nobody notices: %+v", run)
		}
	}
}

// A free lock does not exclude anybody.
type free struct{}

func (free) Name() string                                  { return "free" }
func (free) About() string                                 { return "excludes nobody" }
func (free) Fits(int) bool                                 { return true }
func (free) Open(context.Context, Site) (Client, error)    { return free{}, nil }
func (free) Acquire(context.Context, string) (Hold, error) { return free{}, nil }
func (free) Extend(context.Context) error                  { return nil }
func (free) Release(context.Context) error                 { return nil }
func (free) Close() error                                  { return nil }

func TestCheckNoticesWhatDoesNotLock(t *testing.T) {
	needRedis(t)
	s := &Suite{Subjects: []Subject{free{}}, Plan: TinyPlan()}
	if _, err := s.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "two clients hold the same lock") {
		t.Errorf("a lock that excludes nobody is measured: %v", err)
	}
	s = &Suite{Plan: TinyPlan(), Tell: func(format string, args ...any) { t.Errorf("without locks it says "+format, args...) }}
	must(t, s.Check(t.Context()))
}

func TestNamesAreUnique(t *testing.T) {
	s := &Suite{Subjects: []Subject{free{}, free{}}, Plan: TinyPlan()}
	if _, err := s.Run(t.Context()); err == nil || !strings.Contains(err.Error(), `two subjects are called "free"`) {
		t.Error(err)
	}
}

// Held does not measure locks that do not renew themselves.
func TestHeldIsForLocksThatRenew(t *testing.T) {
	needRedis(t)
	s := &Suite{Subjects: []Subject{free{}}, Plan: TinyPlan()}
	if runs, err := s.Held(t.Context()); err != nil || len(runs) != 0 {
		t.Errorf("Held of a lock that does not renew: %+v, %v", runs, err)
	}
}

func TestMainRefuses(t *testing.T) {
	for want, args := range map[string][]string{
		`unknown plan "huge"`:         {"-plan", "huge"},
		`unknown scenario "lode"`:     {"-plan", "tiny", "-only", "lode"},
		`scenario "queue-drain": the`: {"-plan", "tiny", "-only", "load,queue-drain"},
		"not defined":                 {"-fast"},
		`unexpected argument "load"`:  {"-plan", "tiny", "load"},
	} {
		code, said := runMain(t, Suite{Subjects: subjects()}, append([]string{"-out", t.TempDir()}, args...)...)
		if code != 2 || strings.Count(said, want) != 1 {
			t.Errorf("%q ends with %d, and says %q; want 2, and %q once", args, code, said, want)
		}
	}
	if code, said := runMain(t, Suite{}, "-page", filepath.Join(t.TempDir(), "missing")); code != 1 || !strings.Contains(said, "no such file") {
		t.Errorf("a missing file ends with %d, and says %q", code, said)
	}
	file := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(file, nil, 0o600))
	if code, said := runMain(t, Suite{}, "-plan", "tiny", "-only", "own", "-out", file); code != 1 || strings.Contains(said, "op/s") {
		t.Errorf("a file as the folder of results ends with %d, and only after a measurement: %q", code, said)
	}
	if code, said := runMain(t, Suite{}, "-help"); code != 0 || strings.Count(said, "-only") != 1 {
		t.Errorf("-help ends with %d, and says %q", code, said)
	}
}

// runMain runs the program with arguments, and returns its exit code and what it writes to standard error.
func runMain(t *testing.T, s Suite, args ...string) (code int, said string) {
	t.Helper()
	file, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	must(t, err)
	defer file.Close()
	defer func(args []string, stderr *os.File) { os.Args, os.Stderr = args, stderr }(os.Args, os.Stderr)
	os.Args, os.Stderr = append([]string{"./my bench"}, args...), file
	code = Main(s)
	text, err := os.ReadFile(file.Name())
	must(t, err)
	return code, string(text)
}

// The page names the command, and results of an earlier one are kept.
func TestResultsOfTwoCommands(t *testing.T) {
	folder := t.TempDir()
	earlier := example(t)
	earlier.Command = "go run ./bench -plan full"
	must(t, earlier.Write(folder))
	code, said := runMain(t, Suite{}, "-plan", "tiny", "-only", "own", "-out", folder)
	if code != 0 {
		t.Fatalf("exit code %d: %s", code, said)
	}
	page, err := os.ReadFile(filepath.Join(folder, PageFile))
	if want := "&#39;./my bench&#39; -plan tiny -only own -out " + folder + "</code>"; err != nil || !strings.Contains(string(page), want) {
		t.Errorf("the page does not name the command %s: %v", want, err)
	}
	older, _ := filepath.Glob(filepath.Join(folder, "*", JSONFile))
	if len(older) != 1 || !strings.Contains(said, "the earlier results are now in "+filepath.Dir(older[0])+"\n") {
		t.Fatalf("earlier results in %q, and it says %q", older, said)
	}
	if kept, err := ReadResults(older[0]); err != nil || kept.Command != earlier.Command || len(kept.Load) != len(earlier.Load) {
		t.Errorf("kept %+v, %v", kept, err)
	}
	for _, name := range []string{TextFile, PageFile} {
		if _, err := os.Stat(filepath.Join(filepath.Dir(older[0]), name)); err != nil {
			t.Error(err)
		}
	}
	// Only writing the page again moves nothing.
	if code, said := runMain(t, Suite{}, "-page", filepath.Join(folder, JSONFile), "-out", folder); code != 0 || said != "" {
		t.Errorf("-page ends with %d, and says %q", code, said)
	}
	// Results that were written within the same second have names of their own.
	for range 2 {
		time.Sleep(2 * time.Millisecond)
		must(t, (&Suite{Tell: t.Logf}).write(&Results{Took: time.Now().String()}, folder))
	}
	if older, _ = filepath.Glob(filepath.Join(folder, "*", JSONFile)); len(older) != 3 {
		t.Errorf("kept %q, want three results", older)
	}
}

func TestShellCommand(t *testing.T) {
	const path = "example.com/bench"
	for name, tc := range map[string]struct {
		program, path string
		args          []string
		want          string
	}{
		"go run has just built it":       {"/tmp/go-build719/b001/exe/bench", path, []string{"-plan", "tiny"}, "go run example.com/bench -plan tiny"},
		"go run found it in its cache":   {"/c/47/" + strings.Repeat("4f", 32) + "-d/bench", path, nil, "go run example.com/bench"},
		"go run built it from files":     {"/tmp/go-build719/b001/exe/main", "", []string{"-plan", "tiny"}, ""},
		"it was built before":            {"./bench", path, []string{"-only=load,sick"}, "./bench -only=load,sick"},
		"words with a meaning in shells": {"./bench", path, []string{"-out", "$(it's) ~", ""}, `./bench -out '$(it'\''s) ~' ''`},
	} {
		if got := shellCommand(tc.program, tc.path, tc.args); got != tc.want {
			t.Errorf("%s: %s, want %s", name, got, tc.want)
		}
	}
}

var benchmarkLine = regexp.MustCompile(`^Benchmark[A-Z]\w*(/\w+=[\w.-]+)+ [1-9]\d*( [\d.]+ [\w/-]+)+$`)

func TestFilesOfResults(t *testing.T) {
	folder := t.TempDir()
	r := example(t)
	must(t, r.Write(folder))
	again, err := ReadResults(filepath.Join(folder, JSONFile))
	must(t, err)
	second := t.TempDir()
	must(t, again.Write(second))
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
		t.Errorf("the text does not say where it comes from:\n%s", head)
	}
	count := 0
	for line := range strings.Lines(lines) {
		count++
		if !benchmarkLine.MatchString(strings.TrimSuffix(line, "\n")) {
			t.Errorf("benchstat cannot read %q", line)
		}
	}
	// The lines for each of two rounds: two subjects under load, the library itself, faults by operation, the hand-off, and
	// events of leaders.
	equal(t, "lines", count, 2*(2*2*2+2*2+2*3*3+2*2+9))
}
