package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/quorumlock/quorumlock/chaos/campaign"
	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A cell is one program in one scenario, with the verdict that a table in fault-testing.md states, and a part of the output.
type cell struct{ program, scenario, verdict, says string }

// The verdicts that a run must reach. The tables have another one, "sometimes", which nothing requires.
const convicted, passes, cannotTell = "convicted", "passes", "cannot tell"

// rows returns the heading and the rows of the table in fault-testing.md that begins with the given columns, without markup.
func rows(t *testing.T, start string) (list [][]string) {
	t.Helper()
	_, text, _ := strings.Cut(doctest.Read(t, pageFolder+"fault-testing.md"), "\n"+start)
	text, _, _ = strings.Cut(start+text, "\n\n")
	for row := range strings.SplitSeq(strings.NewReplacer("`", "", "*", "").Replace(text), "\n") {
		if !strings.HasPrefix(row, "| ---") {
			list = append(list, strings.Split(strings.Trim(row, "| "), " | "))
		}
	}
	return list
}

// table returns the cells of the table of scenarios against programs.
func table(t *testing.T) (cells []cell) {
	t.Helper()
	list := rows(t, "| Scenario |")
	for _, row := range list[1:] {
		for i, program := range list[0][1:] {
			cells = append(cells, cell{program: program, scenario: row[0], verdict: row[i+1]})
		}
	}
	return cells
}

// mistakes returns the cells of the table of mistakes.
func mistakes(t *testing.T) (cells []cell) {
	t.Helper()
	for _, row := range rows(t, "| Program | Mistake |")[1:] {
		for scenario := range strings.SplitSeq(row[2], ", ") {
			cells = append(cells, cell{program: row[0], scenario: scenario, verdict: row[3], says: row[4]})
		}
	}
	return cells
}

func TestTable_EachScenarioConvictsOrTestsOnlyAvailability(t *testing.T) {
	plan, cells := campaign.Plan{Servers: 1}, table(t)
	for _, s := range append(plan.Scenarios(), plan.Groups()...) {
		convicts := slices.ContainsFunc(cells, func(c cell) bool { return c.scenario == s.Name && c.verdict == convicted })
		if convicts == strings.Contains(s.About, "tests only availability") {
			t.Errorf("%s: the table has a conviction: %t, and the description is %q", s.Name, convicts, s.About)
		}
	}
	for _, c := range cells {
		if !slices.Contains([]string{convicted, passes, "sometimes"}, c.verdict) || c.program == "fenced" && c.verdict != passes {
			t.Errorf("%+v: invalid verdict", c)
		}
	}
	for _, c := range mistakes(t) {
		if _, err := plan.Named(c.scenario); err != nil || c.verdict != convicted && c.verdict != cannotTell {
			t.Errorf("%+v: invalid verdict or scenario: %v", c, err)
		}
	}
}

// A bench runs the command as a process, on the programs of the table.
type bench struct{ folder string }

func newBench(t *testing.T) bench {
	t.Helper()
	testkit.NeedProgram(t, "redis-server")
	b := bench{t.TempDir()}
	self, err := os.Executable()
	testkit.Must(t, err)
	testkit.Must(t, os.Symlink(self, filepath.Join(b.folder, "redlock-chaos")))
	for name, source := range map[string]string{"broken": "testdata/broken/main.go", "fenced": "../../../../examples/anylock/fenced/main.go"} {
		if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", filepath.Join(b.folder, name), source).CombinedOutput(); err != nil {
			t.Fatalf("go build %s: %v\n%s", source, err, out)
		}
	}
	return b
}

// client returns the command of a program in the table.
func (b bench) client(t *testing.T, program string) string {
	t.Helper()
	if program == "fenced" {
		return filepath.Join(b.folder, "fenced") + " " + t.TempDir()
	}
	return filepath.Join(b.folder, "broken") + " " + program
}

func (b bench) run(t *testing.T, args ...string) (code int, out string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), filepath.Join(b.folder, "redlock-chaos"), append([]string{"run"}, args...)...)
	text, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), string(text)
}

var conviction = regexp.MustCompile(`(?m)^VIOLATION [\w-]+: (mutual-exclusion|no-stale-write|token-order) at`)

// reaches runs a cell once, and reports whether it has reached its verdict. A false conviction, or a pass of a run that
// can prove nothing, fails the test at once, because no slowness of the machine explains it.
func (b bench) reaches(t *testing.T, c cell, length string, seed int) bool {
	t.Helper()
	code, out := b.run(t, "--client", b.client(t, c.program), "--scenario", c.scenario, "--for", length, "--seed", fmt.Sprint(seed))
	if c.verdict == passes && conviction.MatchString(out) {
		t.Fatalf("a program that must pass was convicted:\n%s", out)
	}
	if c.verdict == cannotTell && code == 0 {
		t.Fatalf("a run that proves nothing has passed:\n%s", out)
	}
	reached := code == map[string]int{passes: 0, convicted: exitBroken, cannotTell: exitFailed}[c.verdict] &&
		conviction.MatchString(out) == (c.verdict == convicted) && strings.Contains(out, c.says)
	if !reached {
		t.Logf("run %d has exit code %d:\n%s", seed, code, out)
	}
	return reached
}

// shortTable has the cells of the short form: each broken program in its own scenario, and the correct one beside it.
// sentinel is missing because a short run has only one failover, whose takeover may come after the end of the lost job.
var shortTable = []string{
	"setnx/wipe", "setnx/failover", "renewal/cut-holder", "unfenced/stop-client", "fenced/cut-holder", "fenced/stop-client",
	"seconds/kill-client",
}

// attempts is how often the short form may run a case. A short run has only one or two faults, and each can miss its moment.
const attempts = 6

// eventually calls attempt with the numbers from 1 until it returns true.
func eventually(t *testing.T, attempt func(n int) bool) {
	t.Helper()
	for n := 1; n <= attempts; n++ {
		if attempt(n) {
			return
		}
	}
	t.Errorf("none of %d runs had the expected result", attempts)
}

// The full form runs each cell five times and requires its verdict in four, and runs all default scenarios on the correct
// program. It takes about 30 minutes.
func TestProveTable_ProgramsGetTheirVerdicts(t *testing.T) {
	b, cases := newBench(t), make(map[string]func(*testing.T))
	for _, c := range slices.Concat(table(t), mistakes(t)) {
		name := c.program + "/" + c.scenario
		switch {
		case !testkit.FullRun() && slices.Contains(shortTable, name):
			cases[name] = func(t *testing.T) { eventually(t, func(seed int) bool { return b.reaches(t, c, "9s", seed) }) }
		case testkit.FullRun() && c.verdict != "sometimes":
			cases[name] = func(t *testing.T) {
				if missed := slices.DeleteFunc([]int{1, 2, 3, 4, 5}, func(seed int) bool { return b.reaches(t, c, "30s", seed) }); len(missed) > 1 {
					t.Errorf("the seeds %v did not reach the verdict %q", missed, c.verdict)
				}
			}
		}
	}
	if testkit.FullRun() {
		cases["fenced/all"] = func(t *testing.T) {
			if !b.reaches(t, cell{program: "fenced", scenario: "all", verdict: passes}, "30s", 1) {
				t.Error("the correct program did not pass the default run")
			}
		}
	} else if len(cases) != len(shortTable) {
		t.Errorf("the table has only %d of the cells %q", len(cases), shortTable)
	}
	cases["a program with the default MaxTTL"], cases["a program that gets no lock"] = b.advisesOnMaxTTL, b.showsWhyNoLockWasAcquired
	cases["a service in a Go test"] = b.checksServiceFromGo
	var all sync.WaitGroup // t.Parallel would run only as many as there are cores, and the runs mostly wait
	slots := make(chan struct{}, len(shortTable)+3)
	for name, test := range cases {
		all.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			t.Run(name, test)
		})
	}
	all.Wait()
}

// A program that leaves MaxTTL at its default gets locks until the first restart, and is then told what to set.
func (b bench) advisesOnMaxTTL(t *testing.T) {
	t.Helper()
	eventually(t, func(int) bool {
		code, out := b.run(t, "--client", b.client(t, "defaults"), "--scenario", "kill-wiped", "--for", "9s")
		t.Log(out)
		return code == exitFailed && strings.Contains(out, "CANNOT TELL kill-wiped: no client got a lock after the last fault") &&
			strings.Contains(out, "redlock.WithMaxTTL(ttl)")
	})
}

func (b bench) showsWhyNoLockWasAcquired(t *testing.T) {
	t.Helper()
	eventually(t, func(int) bool {
		folder := t.TempDir()
		code, out := b.run(t, "--client", "echo starting; echo wrong password >&2; cat >/dev/null", "--scenario", "failover,cut", "--for", "9s", "--out", folder)
		if t.Log(out); code != exitFailed || strings.Contains(out, "VIOLATION") || strings.Contains(out, "FAILED") {
			t.Fatalf("exit code %d, want %d and no violation", code, exitFailed)
		}
		stdout, _ := os.ReadFile(filepath.Join(folder, "failover.c4.stdout"))
		stderr, _ := os.ReadFile(filepath.Join(folder, "failover.c4.stderr"))
		return strings.Contains(out, "standard error of c1:\n    wrong password\n") && string(stdout) == "starting\n" && string(stderr) == "wrong password\n"
	})
}
