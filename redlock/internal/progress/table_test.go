package progress

import (
	"flag"
	"fmt"
	"hash/crc32"
	"log/slog"
	"os"
	"os/exec"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

var (
	firstSeed = flag.Uint64("seed", 1, "seed of the network and of the workloads in the first run of each case")
	part      = flag.Int("part", -1, "the part of the table to run without REDLOCK_PROVE; by default, it changes with each commit")
	scoring   = flag.Bool("scores", false, "print the scores of each lane")
	tracing   = flag.Bool("trace", false, "print each call, and each operation on a key")
)

func TestMain(m *testing.M) {
	slog.SetDefault(slog.New(slog.DiscardHandler))
	logging.Disable()
	debug.SetGCPercent(800) // the heap is small, and the Lua interpreter produces much garbage
	os.Exit(m.Run())
}

// A topology is a number of lock nodes, each with the same number of replicas.
type topology struct {
	name            string
	nodes, replicas int
	// distance is the round-trip time between a client and all nodes but one, which is near it.
	distance time.Duration
}

var topologies = []topology{
	{name: "1", nodes: 1},
	{name: "3", nodes: 3},
	{name: "5", nodes: 5},
	{name: "3far", nodes: 3, distance: 60 * ms},
	{name: "3x1", nodes: 3, replicas: 1},
	{name: "1x2", nodes: 1, replicas: 2},
	{name: "queue"}, // the queue needs only its data server
}

// A row is a topology with a workload. Its cases share their reference runs.
type row struct {
	topology topology
	load     workload
	faults   []fault
}

func (r row) name() string { return r.topology.name + "/" + r.load.name }

func table() (rows []row) {
	for _, top := range topologies {
		for _, load := range slices.Concat(lockWorkloads, cacheWorkloads, queueWorkloads) {
			if faults := faultsOf(top, load); len(faults) > 0 {
				rows = append(rows, row{top, load, faults})
			}
		}
	}
	return rows
}

// TestProveProgress runs the whole table with REDLOCK_PROVE=1, and otherwise one part of it.
func TestProveProgress(t *testing.T) {
	skipUnderRace(t)
	rows, needed := table(), 2
	if !testkit.FullRun() {
		rows, needed = []row{currentPart(t, rows)}, maxRuns
	}
	for _, r := range rows {
		t.Run(r.name(), func(t *testing.T) {
			t.Parallel()
			j := newJudge(r)
			for _, f := range r.faults {
				t.Run(f.name, func(t *testing.T) { j.try(t, f, needed) })
			}
		})
	}
}

// casesPerPart is the largest number of cases that run without REDLOCK_PROVE.
const casesPerPart = 8

// currentPart returns some cases of one row. It leaves out the crowds, which take too long.
func currentPart(t *testing.T, rows []row) row {
	var parts []row
	for _, r := range rows {
		for some := range slices.Chunk(slices.DeleteFunc(r.faults, func(f fault) bool { return f.crowd == crowdSize }), casesPerPart) {
			parts = append(parts, row{r.topology, r.load, some})
		}
	}
	n := *part
	if n < 0 {
		// The part follows from the committed files, so that it changes with each commit, but the same commit never turns red later.
		tree, _ := exec.CommandContext(t.Context(), "git", "rev-parse", "HEAD^{tree}").Output() // outside a checkout, part 0 runs
		n = int(crc32.ChecksumIEEE(tree) % uint32(len(parts)))
	}
	if n >= len(parts) {
		t.Fatalf("-part %d: want less than %d", n, len(parts))
	}
	t.Logf("running -part %d of %d", n, len(parts))
	return parts[n]
}

// repaired has a case for each fault that the table has found in the product.
var repaired = []struct{ name, id string }{
	{"late-node", "5/ticks/slow400"},
	{"cut-off-client", "3/lock/one:cut"},
	{"growing-heap", "1/arrivals/frozen"},
	{"own-leftover", "1/private/proxy-restarts"},
	{"idle-connection", "1/sparse-short-ttl/idle-drop"},
	{"useless-releases", "3/private/loading"},
	{"forgetful-scan", "3/full-semaphore/restart:slow400"},
	{"crowd", "3far/lock/crowd:dead"},
	{"stranded-clients", "3/lock/stranded"},
	{"distant-late-node", "3far/try/slow400"},
	{"slow-redelivery", "queue/busy/client-crash"},
	{"missing-group", "queue/groups/data:emptied-late"},
	{"lost-index", "queue/single/data:index-lost"},
	{"unlockable-key", "3/cache-closed/all:key-denied"},
}

func TestProgress_RepairedFaults(t *testing.T) {
	skipUnderRace(t)
	for _, c := range repaired {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			for _, r := range table() {
				if i := slices.IndexFunc(r.faults, func(f fault) bool { return r.name()+"/"+f.name == c.id }); i >= 0 {
					newJudge(r).try(t, r.faults[i], maxRuns)
					return
				}
			}
			t.Fatalf("the table has no case %s", c.id)
		})
	}
}

func skipUnderRace(t *testing.T) {
	t.Helper()
	if raceEnabled {
		t.Skip("make test and make simulate run it: the census reads idle goroutines' objects without their locks")
	}
}

// maxRuns is how often a case with an alarm is run, each time with another seed.
const maxRuns = 3

// A judge tries the cases of one row.
type judge struct {
	row
	references map[string]*result
}

func newJudge(r row) *judge { return &judge{r, make(map[string]*result)} }

// try fails t if a check gives an alarm in the first run of a case, and in at least needed of its maxRuns runs. An exact alarm needs
// only one run.
func (j *judge) try(t *testing.T, f fault, needed int) {
	runs, first := map[string]int{}, j.alarms(t, f, *firstSeed)
	for _, a := range first {
		runs[a.check] = 1
	}
	isConfirmed := func(a alarm) bool { return a.exact || runs[a.check] >= needed }
	for done := 1; done < maxRuns; done++ {
		if !slices.ContainsFunc(first, func(a alarm) bool { return !isConfirmed(a) && runs[a.check]+maxRuns-done >= needed }) {
			break
		}
		again := j.alarms(t, f, *firstSeed+uint64(done))
		for check := range runs {
			if slices.ContainsFunc(again, func(a alarm) bool { return a.check == check }) {
				runs[check]++
			}
		}
	}
	var confirmed []string
	for _, a := range first {
		if isConfirmed(a) {
			confirmed = append(confirmed, a.String())
		} else {
			t.Logf("did not recur: %v", a)
		}
	}
	if len(confirmed) > 0 {
		t.Errorf("ALARM with -seed %d:\n%s", *firstSeed, strings.Join(confirmed, "\n"))
	}
}

// alarms runs a case once, and applies all checks.
func (j *judge) alarms(t *testing.T, f fault, seed uint64) []alarm {
	r := play(t, j.topology, j.load, f, seed, *tracing)
	if *scoring {
		t.Log("\n" + r.describe())
	}
	fresh := j.reference(t, healthy, seed)
	alarms := slices.Concat(recovers(r, fresh), nobodyStarves(r, f), staysSmall(r, fresh), tellsTruth(r))
	if f.harm == nil && f.crowd == 0 {
		alarms = append(alarms, isSound(r)...)
	}
	if f.like != nil {
		alarms = append(alarms, tolerates(r, j.reference(t, *f.like, seed), f)...)
	}
	return alarms
}

// reference returns the run with which the runs of a seed are compared. It has another seed, so that a bound which mere noise
// can break shows itself.
func (j *judge) reference(t *testing.T, f fault, seed uint64) *result {
	key := fmt.Sprint(f.name, seed)
	if j.references[key] == nil {
		j.references[key] = play(t, j.topology, j.load, f, seed+1<<32, false)
	}
	return j.references[key]
}
