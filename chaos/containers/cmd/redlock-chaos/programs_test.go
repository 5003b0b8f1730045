package main

import (
	"encoding/xml"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// program returns the command of a worker in examples/anylock. The test is skipped if the machine lacks what it needs.
func program(t *testing.T, file string, needs ...string) string {
	t.Helper()
	if testing.Short() {
		t.Skip("takes half a minute")
	}
	for _, command := range append(needs, "redis-server --version") {
		if exec.CommandContext(t.Context(), "sh", "-c", command).Run() != nil {
			testkit.SkipOutsideCI(t, "this test needs %s", command)
		}
	}
	path, err := filepath.Abs("../../../../examples/anylock/" + file)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// The Python worker does not check its lock after a pause, so it keeps working while another worker holds the lock. The run
// must report that, in the JUnit file too.
func TestRunClient_ReportsTwoHoldersIfWorkerIgnoresExpiryDuringPause(t *testing.T) {
	python := "python3"
	if exec.CommandContext(t.Context(), python, "-c", "import redis").Run() != nil {
		python = "/usr/bin/python3" // the first python3 on the PATH may not see the distribution's redis package
	}
	worker := program(t, "worker.py", python+" -c 'import redis'")
	folder := t.TempDir()
	code, stdout, stderr := runCLI(t, "run", "--client", "cd / && MODE=a "+python+" "+worker+" | cat", "--scenario", "stop-client", "--for", "9s",
		"--out", folder, "--junit", folder+"/junit.xml", "--check", "test $CHAOS_SCENARIO = stop-client", "--check", "echo 2 invoices; exit 1")
	for _, want := range []string{"mutual-exclusion at", "both held", "echo at 0s: exit status 1: 2 invoices"} {
		if code != exitBroken || !strings.Contains(stdout, want) {
			t.Errorf("exit code %d, want %d, and %q in\n%s%s", code, exitBroken, want, stdout, stderr)
		}
	}
	text, err := os.ReadFile(folder + "/junit.xml")
	if err != nil {
		t.Fatal(err)
	}
	var j junit
	if err := xml.Unmarshal(text, &j); err != nil || len(j.Suites) != 1 || j.Suites[0].Tests != 6 || j.Suites[0].Failures != 2 {
		t.Errorf("%v, %s", err, text)
	}
	if code, stdout, stderr := runCLI(t, "--judge", folder); code != exitBroken || !strings.Contains(stdout, "2 invoices") || !strings.Contains(stdout, "both held") {
		t.Errorf("judged again: exit code %d\n%s%s", code, stdout, stderr)
	}
}

func TestRunClient_ExampleShellWorkerPassesConnectionResetScenario(t *testing.T) {
	worker := program(t, "worker.sh", "redis-cli --version")
	if code, stdout, stderr := runCLI(t, "run", "--client", worker, "--scenario", "reset", "--for", "9s"); code != 0 {
		t.Errorf("exit code %d\n%s%s", code, stdout, stderr)
	}
}

func TestRunClient_FailsOnInvalidProgramOutput(t *testing.T) {
	program(t, "")
	for client, want := range map[string]string{
		"no-such-program": "not found",
		`echo '{"time":1.5,"event":"granted","lock":"x"}'; sleep 600`:                                             "not the current time",
		`sh -c 'while echo "{\"event\":\"granted\"}"; do sleep 0.5; done'`:                                        `"lock" is missing`,
		`sh -c 'while echo "{\"time\":$(date +%s.%N),\"event\":\"granted\",\"lock\":\"x\"}"; do sleep 0.5; done'`: "how long a lock was held",
	} {
		code, stdout, stderr := runCLI(t, "run", "--client", client, "--scenario", "script-flush", "--for", "9s")
		if code == 0 || !strings.Contains(stdout+stderr, want) {
			t.Errorf("%s: exit code %d, want another, and %q in\n%s%s", client, code, want, stdout, stderr)
		}
	}
}
