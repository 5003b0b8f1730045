package chaos_test

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/chaos"
	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/profile"
	"github.com/quorumlock/quorumlock/chaos/sim"
	"github.com/quorumlock/quorumlock/internal/sim/exceptions"
	"github.com/quorumlock/quorumlock/internal/sim/seeds"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A simulator is one of the two clusters that run in virtual time.
type simulator struct {
	name        string
	make        func(seed uint64, network sim.Network) experiment.Cluster
	unsupported []experiment.FaultKind
	// repeats sets the tolerance for nondeterminism. With a value of n, at most one seed in n may produce a different
	// history when it is run again.
	repeats int
}

var simulators = []simulator{
	{
		"memory", func(seed uint64, network sim.Network) experiment.Cluster { return sim.NewMemory(seed, network) },
		[]experiment.FaultKind{experiment.RollBack, experiment.StandIn},
		4,
	},
	{
		"redis", func(seed uint64, network sim.Network) experiment.Cluster { return sim.NewSimulatedRedis(seed, network) },
		[]experiment.FaultKind{experiment.Duplicate},
		4,
	},
}

// skipUnderRace skips the test under the race detector, which makes it eight times slower and finds no races that
// TestSimulation would miss. The names of tests that call it must start with TestSimulated, because scripts/simulate selects
// them by that prefix.
func skipUnderRace(t *testing.T) {
	t.Helper()
	if raceEnabled {
		t.Skip("make simulate runs it, without the race detector")
	}
}

// play runs a scenario in virtual time. The seed determines the faults and the random choices of the lock. A single
// processor keeps the order of goroutines, unless timers fire at the same instant.
func (s simulator) play(t *testing.T, seed uint64, scenario experiment.Scenario, network sim.Network) (judge.Report, experiment.History) {
	t.Helper()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	cryptotest.SetGlobalRandom(t, seed)
	var (
		report  judge.Report
		history experiment.History
		err     error
	)
	synctest.Test(t, func(t *testing.T) {
		report, history, err = chaos.Run(t.Context(), scenario.Without(s.unsupported...), s.make(seed, network), experiment.Settings{Seed: seed})
	})
	if err != nil {
		t.Fatalf("seed %d: %v", seed, err)
	}
	return report, history
}

// A tally sums up the results of several seeds.
type tally struct {
	seeds, acquired, contended, handed int
	numbered, raised, fenced           int
	faults                             map[experiment.FaultKind]int
	longest                            judge.Wait
	lasted                             time.Duration
}

func (y *tally) add(r judge.Report) {
	y.seeds++
	y.acquired += r.Covered.Acquired
	y.contended += r.Covered.Contended
	y.handed += r.Covered.HandedOver
	y.numbered += r.Covered.Numbered
	y.raised += r.Covered.TokenRaised
	y.fenced += r.Covered.Fenced
	y.lasted += r.Lasted
	if y.faults == nil {
		y.faults = make(map[experiment.FaultKind]int)
	}
	for kind, n := range r.Covered.Faults {
		y.faults[kind] += n
	}
	if r.LongestWait.For > y.longest.For {
		y.longest = r.LongestWait
	}
}

func (y *tally) String() string {
	var faults []string
	for _, kind := range slices.Sorted(maps.Keys(y.faults)) {
		faults = append(faults, fmt.Sprintf("%s %d", kind, y.faults[kind]))
	}
	return fmt.Sprintf("%d seeds, %v of virtual time, %d acquired, %d contended, %d handed over, %d numbered (%d with a raised token), %d writes fenced off, free for %v at most while asked for; %s",
		y.seeds, y.lasted.Round(time.Second), y.acquired, y.contended, y.handed, y.numbered, y.raised, y.fenced, y.longest.For, strings.Join(faults, ", "))
}

// seedsForFullCoverage is the number of seeds after which every kind of fault must have taken effect.
const seedsForFullCoverage = 50

// requireCoverage fails the test if the runs had too few acquisitions, hand-overs or faults to prove anything.
func (y *tally) requireCoverage(t *testing.T, profileName string, unsupported []experiment.FaultKind) {
	t.Helper()
	t.Log(y)
	// The bounds are averages. A single seed, such as a replay, can have far fewer acquisitions than its profile.
	if y.contended == 0 || y.seeds > 1 && (y.acquired < 10*y.seeds || y.contended < 5*y.seeds) {
		t.Errorf("acquired %d, contended %d in %d seeds: too little to show anything", y.acquired, y.contended, y.seeds)
	}
	if y.numbered != y.acquired && profileName != "shared" { // readers have no tokens
		t.Errorf("%d of %d leases have a token", y.numbered, y.acquired)
	}
	if y.seeds < seedsForFullCoverage {
		return
	}
	if y.raised < y.seeds {
		t.Errorf("%d tokens were raised in %d seeds: too few to show anything", y.raised, y.seeds)
	}
	if y.handed < 5*y.seeds && handsOver(profileName) {
		t.Errorf("%d hand-overs in %d seeds: too few to show anything", y.handed, y.seeds)
	}
	for _, kind := range faultKindsOf(profileName) {
		if y.faults[kind] == 0 && !slices.Contains(unsupported, kind) {
			t.Errorf("no fault of kind %q took effect in %d seeds", kind, y.seeds)
		}
	}
}

// handsOver reports whether the clients of a profile make concurrent calls, and so hand locks over between them.
func handsOver(profileName string) bool {
	return profileName == "random" || profileName == "litter" || profileName == "waiting" || profileName == "rush"
}

// faultKindsOf returns the kinds of faults that a profile generates.
func faultKindsOf(profileName string) []experiment.FaultKind {
	usual := []experiment.FaultKind{
		experiment.Kill, experiment.KillWiped, experiment.Pause, experiment.Delay, experiment.SlowReply, experiment.Stall,
		experiment.CutAsks, experiment.CutReply, experiment.Cut, experiment.Reset, experiment.DropReply,
		experiment.Duplicate, experiment.StopClient, experiment.SuspendClient, experiment.LoseAnnouncements,
		experiment.CutSubscriber,
	}
	switch profileName {
	case "random":
		return append(usual, experiment.ClockRate, experiment.ClockStep, experiment.ClientRate)
	case "clocks": // this profile has few network faults, and Reset is so rare that it may be missing
		return slices.DeleteFunc(usual, func(kind experiment.FaultKind) bool { return kind == experiment.Reset })
	case "litter":
		return slices.DeleteFunc(usual, func(kind experiment.FaultKind) bool {
			return kind == experiment.KillWiped || kind == experiment.Duplicate
		})
	case "waiting":
		return []experiment.FaultKind{
			experiment.Kill, experiment.Pause, experiment.Delay, experiment.SlowReply, experiment.Cut, experiment.CutReply,
			experiment.StopClient, experiment.LoseAnnouncements, experiment.CutSubscriber,
		}
	case "rush":
		return []experiment.FaultKind{experiment.Kill}
	case "several":
		return []experiment.FaultKind{experiment.Kill, experiment.Pause, experiment.Delay, experiment.SlowReply, experiment.Cut, experiment.CutReply, experiment.DropReply}
	case "permits", "shared":
		return []experiment.FaultKind{experiment.Kill, experiment.Pause, experiment.Delay, experiment.SlowReply, experiment.Cut, experiment.CutReply}
	case "edge":
		return []experiment.FaultKind{experiment.ClockRate, experiment.SlowReply}
	case "takeover":
		return []experiment.FaultKind{experiment.Kill, experiment.RollBack, experiment.StandIn, experiment.Cut, experiment.DropReply}
	case "forgetful":
		return []experiment.FaultKind{
			experiment.Kill, experiment.KillWiped, experiment.Wipe, experiment.RollBack, experiment.StandIn,
			experiment.Delay, experiment.Cut, experiment.DropReply, experiment.StopClient,
		}
	}
	return usual
}

// simulateAll runs some seeds of every profile on every simulator.
func simulateAll(t *testing.T, seedCount int) *tally {
	t.Helper()
	all := new(tally)
	for _, s := range simulators {
		t.Run(s.name, func(t *testing.T) {
			for _, p := range profile.Profiles() {
				t.Run(p.Name, func(t *testing.T) {
					var y tally
					for _, seed := range seeds.Selected(t, seedCount) {
						// Each seed is a separate test, so that the output names a seed that hangs or panics.
						ok := t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
							r, h := s.play(t, seed, p.Scenario(seed), p.Network)
							y.add(r)
							all.add(r)
							if !r.OK() {
								s.explain(t, p, seed, r, h)
							}
						})
						if !ok {
							return
						}
					}
					y.requireCoverage(t, p.Name, s.unsupported)
				})
			}
		})
	}
	return all
}

// explain fails the test with the report of a failed seed, the smallest set of faults with which the seed still fails, and
// the events just before the violation. With REDLOCK_SHRINK=no it prints only the report, which is faster.
func (s simulator) explain(t *testing.T, p profile.Profile, seed uint64, r judge.Report, h experiment.History) {
	t.Helper()
	r.Replay = fmt.Sprintf("REDLOCK_SEEDS=%d go test ./chaos -run '^TestSimulation$/^%s$/^%s$'", seed, s.name, p.Name)
	var text strings.Builder
	fmt.Fprintf(&text, "seed %d fails:\n", seed)
	_ = r.WriteText(&text)
	if os.Getenv("REDLOCK_SHRINK") == "no" {
		t.Error(text.String())
		return
	}
	scenario := p.Scenario(seed).Without(s.unsupported...)
	scenario.Schedule = experiment.Shrink(scenario.Schedule, func(schedule experiment.Schedule) bool {
		smaller := scenario
		smaller.Schedule = schedule
		again, history := s.play(t, seed, smaller, p.Network)
		if again.OK() {
			return false
		}
		h = history
		return true
	})
	fmt.Fprintf(&text, "the fewest faults with which it fails:\n")
	for _, f := range scenario.Schedule {
		fmt.Fprintf(&text, "  %v\n", f)
	}
	if v, found := firstViolation(judge.Judge(scenario, h)); found {
		fmt.Fprintf(&text, "what happens with them, up to %q:\n", v.Invariant)
		const before = 500 * time.Millisecond
		_ = h.WriteTimeline(&text, v.At-before, v.At)
	}
	fmt.Fprintf(&text, "history and picture: %s (kept with go test -artifacts)\n", saveArtifacts(t, h))
	t.Error(text.String())
}

// saveArtifacts writes the history and its porcupine visualization to the folder for test artifacts.
func saveArtifacts(t *testing.T, h experiment.History) string {
	t.Helper()
	folder := t.ArtifactDir()
	for name, write := range map[string]func(io.Writer) error{
		"history.jsonl": func(w io.Writer) error { _, err := h.WriteTo(w); return err },
		"history.html":  func(w io.Writer) error { return judge.Visualize(h, w) },
	} {
		file, err := os.Create(filepath.Join(folder, name))
		if err == nil {
			err = errors.Join(write(file), file.Close())
		}
		if err != nil {
			t.Errorf("keeping %s: %v", name, err)
		}
	}
	return folder
}

func firstViolation(r judge.Report) (experiment.Violation, bool) {
	for _, v := range r.Verdicts {
		if len(v.Violations) > 0 {
			return v.Violations[0], true
		}
	}
	return experiment.Violation{}, false
}

// While faults stay within the lock's assumptions, no invariant is violated, for every profile and on both simulators.
// Scripts and the mutant runner select the subtests by name, as in TestSimulation/memory/edge. The profiles of package
// exceptions have their own clients and checks, and run as TestSimulation/exceptions.
func TestSimulation(t *testing.T) {
	seedCount := 100 // seeds for each profile on each simulator
	if raceEnabled {
		seedCount = 1
	}
	simulateAll(t, seedCount)
	t.Run("exceptions", func(t *testing.T) {
		for _, p := range exceptions.Profiles() {
			t.Run(p.Name, func(t *testing.T) { p.Test(t, seeds.Selected(t, seedCount)) })
		}
	})
}

// This test runs every profile on both simulators, like TestSimulation, but with at least 5,000 seeds in total.
func TestProveSimulation_ViolatesNoInvariantInThousandsOfSeeds(t *testing.T) {
	testkit.SkipUnlessFullRun(t)
	const least, acquisitions = 5000, 200_000
	all := simulateAll(t, least/(len(simulators)*len(profile.Profiles()))+1)
	t.Log("all together:", all)
	if os.Getenv("REDLOCK_SEEDS") == "" && (all.seeds < least || all.acquired < acquisitions) {
		t.Errorf("%d seeds and %d acquisitions, want at least %d and %d", all.seeds, all.acquired, least, acquisitions)
	}
}

// scripts/simulate starts one process for each profile, so it has its own list of profiles, which must be complete.
func TestSimulateScript_ListsEveryProfile(t *testing.T) {
	var usual, exceptional []string
	for _, p := range profile.Profiles() {
		usual = append(usual, p.Name)
	}
	for _, p := range exceptions.Profiles() {
		exceptional = append(exceptional, p.Name)
	}
	script, err := os.ReadFile("../scripts/simulate")
	for _, names := range [][]string{usual, exceptional} {
		if want := "for profile in " + strings.Join(names, " ") + ";"; err != nil || !strings.Contains(string(script), want) {
			t.Errorf("scripts/simulate lacks %q: %v", want, err)
		}
	}
}
