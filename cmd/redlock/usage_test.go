package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/internal/doctest"
)

// called runs a command line in this process.
func called(t testing.TB, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	var out, errs strings.Builder
	code = execute(t.Context(), args, strings.NewReader(""), &out, &errs)
	return out.String(), errs.String(), code
}

// An invalid command line is reported in one line on standard error. With --json, that line is a JSON document that includes
// the exit code. The test reads the command lines from the golden file, and REDLOCK_UPDATE=1 rewrites only their results.
// In that file, an argument may be a quoted Go string, and FILE:text stands for a file that contains text.
func TestUsageErrors_MatchGoldenFile(t *testing.T) {
	t.Setenv("REDLOCK_NODES", "")
	var said strings.Builder
	for line := range strings.Lines(string(must(os.ReadFile("testdata/golden/refused.txt")))) {
		command, is := strings.CutPrefix(line, "$ redlock ")
		if !is {
			if strings.HasPrefix(line, "#") {
				said.WriteString(line)
			}
			continue
		}
		var args []string
		for rest := strings.TrimSpace(command); rest != ""; rest = strings.TrimSpace(rest) {
			word, _, _ := strings.Cut(rest, " ")
			if quoted, err := strconv.QuotedPrefix(rest); err == nil {
				word = quoted
			}
			rest = rest[len(word):]
			if text, err := strconv.Unquote(word); err == nil {
				word = text
			}
			if text, is := strings.CutPrefix(word, "FILE:"); is {
				word = clitest.WriteFile(t, "file", text)
			}
			args = append(args, word)
		}
		answer := func(args ...string) (string, int) {
			out, text, code := called(t, args...)
			if code == 0 || out != "" || strings.Count(text, "\n") != 1 || strings.Contains(text, "secret") {
				t.Errorf("redlock %q: exit code %d\n%s%s", args, code, out, text)
			}
			return regexp.MustCompile(`/\S*/file\b`).ReplaceAllString(text, "FILE"), code
		}
		text, code := answer(args...)
		fmt.Fprintf(&said, "%s%d  %s", line, code, text)
		inJSON, _ := answer(append([]string{args[0], "--json"}, args[1:]...)...)
		var document cli.ErrorDocument
		if err := json.Unmarshal([]byte(inJSON), &document); err != nil || document.Exit != code || "redlock: "+document.Error+"\n" != text {
			t.Errorf("with --json, %swants %d and %s%s%v", line, code, text, inJSON, err)
		}
	}
	doctest.Golden(t, "testdata/golden/refused.txt", said.String())
}

func TestHelpAndVersion_WorkAsFlagsAndAsSubcommands(t *testing.T) {
	for line, want := range map[string]string{
		"--help": "Commands:", "help": "Commands:", "run --help": "Examples:\n\n    export", "help run": "Examples:\n\n    export", "status -h": "Examples:",
		"version": "redlock ", "--version": "redlock ", "version --json": `"version": `, "--version --json": `"version": `,
	} {
		if out, errs, code := called(t, strings.Fields(line)...); code != 0 || errs != "" || !strings.Contains(out, want) {
			t.Errorf("redlock %s: exit code %d, want %q\n%s%s", line, code, want, out, errs)
		}
	}
	if out, errs, code := called(t); code != cli.ExitUsage || out != "" || !strings.Contains(errs, "Commands:") {
		t.Errorf("redlock: exit code %d, want %d, with the help on standard error\n%s%s", code, cli.ExitUsage, out, errs)
	}
}

func TestWantsJSON_FindsFlagBeforeDoubleDash(t *testing.T) {
	for args, want := range map[string]bool{
		"status x":                   false,
		"status --json x":            true,
		"status x --json":            true,
		"status --json=true x":       true,
		"status --json=false x":      false,
		"status --json --json=0 x":   false,
		"status --json=what x":       true,
		"status --jsonx x":           false,
		"run x -- prog --json":       false,
		"run --json x -- prog":       true,
		"run x --json=false -- prog": false,
	} {
		if got := wantsJSON(strings.Fields(args)); got != want {
			t.Errorf("wantsJSON(%q) = %t, want %t", args, got, want)
		}
	}
}

func TestDemo_FallsBackToMemoryWithoutRedis(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	out, errs, _ := called(t, "demo", "--for", "1s") // the exit code is ignored: under load, such short faults may have no effect
	if !strings.Contains(out, "redis-server is not on the PATH, so the nodes are in memory") || !strings.Contains(out, "8 workers compete for one lock on 5 nodes in memory") {
		t.Errorf("want a notice that the nodes are in memory, got:\n%s%s", out, errs)
	}
}

// The documentation shows redlock run in crontab entries, a systemd unit, a container entrypoint and a Kubernetes CronJob.
// TestCommandsInDocs checks only shell code blocks, so this test checks that these other command lines can be parsed.
func TestRun_ParsesDocumentedCronAndServiceCommandLines(t *testing.T) {
	text := string(must(os.ReadFile("../../docs/command.md"))) +
		string(must(os.ReadFile("../../examples/crontab/cronjob.yaml")))
	text = strings.NewReplacer(`"`, "", ",", "", "]", " ").Replace(text)
	recipes := regexp.MustCompile(`(?m)(?:/usr/local/bin/|\[)redlock (run .* --) `).FindAllStringSubmatch(text, -1)
	if len(recipes) != 5 {
		t.Fatalf("found %d recipes, want 5: %q", len(recipes), recipes)
	}
	for _, recipe := range recipes {
		args := slices.Insert(append(strings.Fields(recipe[1]), "true"), 1, "--nodes", "127.0.0.1:22000")
		if _, err := parse(args, &cli.Env{Stdout: io.Discard, Stderr: io.Discard}); err != nil {
			t.Errorf("%s: %v", recipe[1], err)
		}
	}
}
