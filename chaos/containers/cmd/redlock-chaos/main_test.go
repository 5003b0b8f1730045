package main

import (
	"bytes"
	"log"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/chaos/campaign"
	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/servers"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// Like the real command, the test binary also serves as a client process and as the guard process that undoes an attack.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "redlock-chaos" || len(os.Args) > 1 && (os.Args[1] == "guard" || os.Args[1] == "attack") {
		os.Exit(run(os.Args[1:], os.Stdout, os.Stderr))
	}
	if ran, err := servers.RunClient(campaign.Loads(nil)); err != nil {
		log.Fatal(err)
	} else if ran {
		return
	}
	os.Exit(quorumtest.LeakFree(m))
}

// runCLI runs the command as on a machine without a Docker Engine.
func runCLI(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	t.Setenv("DOCKER_HOST", "unix://"+t.TempDir()+"/none.sock")
	var out, errs bytes.Buffer
	code = run(args, &out, &errs)
	return code, out.String(), errs.String()
}

func TestRun_ReportsUsageErrors(t *testing.T) {
	t.Setenv("CI", "")
	for name, tc := range map[string]struct {
		args []string
		code int
		says string
	}{
		"an unknown option":           {[]string{"--nothing"}, exitUsage, "not defined"},
		"an argument":                 {[]string{"kill"}, exitUsage, "unexpected argument"},
		"an unknown cluster":          {[]string{"--cluster", "moon"}, exitUsage, "--cluster"},
		"too short":                   {[]string{"--for", "1s"}, exitUsage, "want at least 9s"},
		"an unknown scenario":         {[]string{"--cluster", "process", "--scenario", "nothing"}, exitUsage, "no such scenario"},
		"an unknown scenario to list": {[]string{"--cluster", "process", "--scenario", "nothing", "--list"}, exitUsage, "no such scenario"},
		"a scenario that needs containers": {
			[]string{"--cluster", "process", "--scenario", "full-disk"}, exitUsage, "scenario full-disk needs containers",
		},
		"a scenario that is not for programs": {[]string{"--client", "true", "--scenario", "drift"}, exitUsage, "cannot run with --client"},
		"servers without a program":           {[]string{"--servers", "3"}, exitUsage, "--servers requires --client"},
		"judge and a folder for the report":   {[]string{"--judge", "old", "--out", "new"}, exitUsage, "allows no other option"},
		"judge and a scenario":                {[]string{"--judge", "old", "--scenario", "kill"}, exitUsage, "allows no other option"},
		"containers without engine":           {[]string{"--cluster", "containers"}, exitFailed, "no Docker Engine"},
		"help":                                {[]string{"--help"}, 0, "Commands:"},
		"help of run":                         {[]string{"run", "--help"}, 0, "--scenario NAMES"},
	} {
		t.Run(name, func(t *testing.T) {
			code, _, stderr := runCLI(t, tc.args...)
			if code != tc.code || !strings.Contains(stderr, tc.says) {
				t.Errorf("exit code %d, output %q; want %d and %q", code, stderr, tc.code, tc.says)
			}
		})
	}
}

// Without a Docker Engine, the command runs the scenarios that it can, and lists those that it skips. In CI, a missing
// engine is an error.
func TestRun_SkipsContainerScenariosWithoutEngine(t *testing.T) {
	t.Setenv("CI", "")
	code, out, _ := runCLI(t, "--list")
	for _, want := range []string{"kill ", "no-owner", "skipped: containers: no Docker Engine", "skipped: full-disk needs containers"} {
		if code != 0 || !strings.Contains(out, want) {
			t.Errorf("exit code %d, output without %q:\n%s", code, want, out)
		}
	}
	if _, out, _ := runCLI(t, "--list", "--scenario", "stall"); !strings.Contains(out, "stall") || strings.Contains(out, "full-disk") {
		t.Errorf("--scenario stall must list only that scenario, although its name contains \"all\":\n%s", out)
	}
	t.Setenv("CI", "true")
	if code, _, stderr := runCLI(t, "--list"); code != exitFailed || !strings.Contains(stderr, "no Docker Engine") {
		t.Errorf("with CI=true: exit code %d, output %q", code, stderr)
	}
}

func TestScenarioFlag_RemovesDuplicates(t *testing.T) {
	t.Setenv("CI", "")
	for names, want := range map[string]int{"mixed": 1, "mixed,pause,mixed": 2, "pause,all": len((campaign.Plan{}).Scenarios())} {
		list, err := options{scenarios: names}.pick()
		if err != nil || len(list) != want {
			t.Errorf("--scenario %s: %d scenarios, error %v; want %d", names, len(list), err, want)
		}
	}
	if code, out, _ := runCLI(t, "--cluster", "process", "--list", "--scenario", "pause,wipe,pause"); code != 0 || strings.Count(out, "pause ") != 1 || strings.Contains(out, "no-owner ") {
		t.Errorf("exit code %d, and it lists:\n%s", code, out)
	}
}

// Running a scenario on local processes writes three files: the HTML report, the results as JSON, and the history.
func TestRun_WritesReportFiles(t *testing.T) {
	testkit.NeedProgram(t, "redis-server")
	folder := t.TempDir()
	code, out, stderr := runCLI(t, "--cluster", "process", "--scenario", "client-kill", "--for", "9s", "--out", folder)
	if code != 0 || !strings.Contains(out, "client-kill") || !strings.Contains(out, "1 scenario in") || !strings.Contains(out, "ok") {
		t.Fatalf("exit code %d:\n%s%s", code, out, stderr)
	}
	for _, name := range []string{pageName, resultsName, "client-kill.jsonl.gz"} {
		if info, err := os.Stat(filepath.Join(folder, name)); err != nil || info.Size() == 0 {
			t.Errorf("%s: %v", name, err)
		}
	}
	results, err := readResults(filepath.Join(folder, resultsName))
	if err != nil || !results.OK() || !strings.Contains(results.Command, "--scenario client-kill --for 9s --seed 1") {
		t.Errorf("the results are %+v, %v", results, err)
	}
	judgeAgain(t, folder)
}

// judgeAgain rewrites the report from the histories alone.
func judgeAgain(t *testing.T, folder string) {
	t.Helper()
	page := filepath.Join(folder, pageName)
	if err := os.Remove(page); err != nil {
		t.Fatal(err)
	}
	if code, out, stderr := runCLI(t, "--judge", folder); code != 0 || !strings.Contains(out, "ok") {
		t.Errorf("--judge: exit code %d:\n%s%s", code, out, stderr)
	}
	if _, err := os.Stat(page); err != nil {
		t.Error(err)
	}
	if code, _, _ := runCLI(t, "--judge", t.TempDir()); code != exitFailed {
		t.Errorf("--judge without a report: exit code %d, want %d", code, exitFailed)
	}
}

// After a violation, the command exits with 1 and prints the command that repeats the run. A campaign that was interrupted,
// or has a scenario that could not run, does not exit with 0 either.
func TestVerdict_ExitsZeroOnlyForCompleteCampaignWithoutViolations(t *testing.T) {
	good := campaign.Run{Scenario: "kill", Report: judge.Report{Covered: experiment.Coverage{Acquired: 1}, Verdicts: []judge.Verdict{{Invariant: "mutual-exclusion"}}}}
	aborted, broken, silent, stopped := good, good, good, good
	stopped.Err, stopped.Report.Replay = "interrupted", "again"
	silent.Doubt, silent.Report.Short = "no events", []string{"acquired: 0, want at least 4"}
	aborted.Err, broken.Report.Replay = "no server", "again"
	broken.Report.Verdicts = []judge.Verdict{{Invariant: "mutual-exclusion", Total: 1, Violations: []experiment.Violation{{Text: "two held it"}}}}
	for name, tc := range map[string]struct {
		results campaign.Results
		failed  error
		code    int
		says    string
	}{
		"complete":                         {campaign.Results{Runs: []campaign.Run{good}}, nil, 0, "ok"},
		"interrupted":                      {campaign.Results{Runs: []campaign.Run{good}, Err: "interrupted"}, nil, exitFailed, "INCOMPLETE interrupted"},
		"a program that logs nothing":      {campaign.Results{Runs: []campaign.Run{silent}, Err: "no events"}, nil, exitFailed, "INCOMPLETE no events\n1 scenario"},
		"an interrupted scenario":          {campaign.Results{Runs: []campaign.Run{stopped}, Err: "interrupted"}, nil, exitFailed, "INCOMPLETE interrupted\n1 scenario in 0s, 1 acquisition, seed 0: CANNOT TELL"},
		"too little coverage of a program": {campaign.Results{Runs: []campaign.Run{silent}}, nil, exitFailed, "CANNOT TELL kill: no events\n1 scenario"},
		"a scenario could not be played":   {campaign.Results{Runs: []campaign.Run{good, aborted}}, nil, exitFailed, "ERROR kill: the scenario could not run: no server"},
		"the report could not be written":  {campaign.Results{Runs: []campaign.Run{good}}, os.ErrPermission, exitFailed, ""},
		"a violation": {
			campaign.Results{Runs: []campaign.Run{broken}},
			nil, exitBroken,
			"VIOLATION kill: mutual-exclusion at 0s: two held it\nto repeat it: again\n",
		},
		"a violation, and a scenario that could not be played": {campaign.Results{Runs: []campaign.Run{aborted, broken}}, os.ErrPermission, exitBroken, "two held it"},
	} {
		var out bytes.Buffer
		if code := (&runner{stdout: &out}).verdict(&tc.results, tc.failed); code != tc.code || !strings.Contains(out.String(), tc.says) {
			t.Errorf("%s: exit code %d, want %d; it says %q, want %q", name, code, tc.code, out.String(), tc.says)
		}
	}
}
