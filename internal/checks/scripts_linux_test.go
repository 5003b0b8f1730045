package checks_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/quorumlock/quorumlock/internal/checks/checkouttest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// fakeMake logs its target, and runs the shell commands in the file of that name in the folder state, if there is one.
const fakeMake = `#!/bin/bash
echo "$1" >>state/calls
[[ ! -e state/$1 ]] || . "state/$1"
`

// A checkout has the project's scripts, and fakes of make, go, redis-server and scripts/ensure.
type checkout struct {
	t   *testing.T
	dir string
}

// newCheckout returns a checkout in which each target runs its shell commands.
func newCheckout(t *testing.T, targets map[string]string) checkout {
	t.Helper()
	files := checkouttest.Files{
		".gitignore": "/state\n/.bin\n", "state/calls": "\n", "bin/make": fakeMake,
		"bin/go": "#!/bin/sh\necho \"go $*\" >>state/calls\n", "bin/redis-server": "#!/bin/sh\n", "scripts/ensure": "#!/bin/sh\n",
	}
	for _, name := range []string{
		".ci/run", "scripts/run-steps", "scripts/base", "scripts/check", "scripts/release", "scripts/report-skips", "scripts/stall", "scripts/test-long",
	} {
		text, err := os.ReadFile(filepath.Join("..", "..", name))
		testkit.Must(t, err)
		files[name] = string(text)
	}
	for target, commands := range targets {
		files["state/"+target] = commands
	}
	return checkout{t, checkouttest.New(t, files)}
}

func (c checkout) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(c.t.Context(), "bash", args...)
	cmd.Dir, cmd.Env = c.dir, []string{"PATH=" + filepath.Join(c.dir, "bin") + ":" + os.Getenv("PATH")}
	return cmd
}

// want runs a script, and checks its exit code, and that its output matches each regular expression.
func (c checkout) want(code int, args []string, patterns ...string) {
	c.t.Helper()
	cmd := c.command(args...)
	out, _ := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code {
		c.t.Errorf("%q exited with %d, want %d:\n%s", args, cmd.ProcessState.ExitCode(), code, out)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).Match(out) {
			c.t.Errorf("the output of %q does not match %q:\n%s", args, pattern, out)
		}
	}
}

func (c checkout) state(name string) string {
	text, _ := os.ReadFile(filepath.Join(c.dir, "state", name)) // a missing file is empty
	return strings.TrimSpace(string(text))
}

func (c checkout) calls() []string { return strings.Split(c.state("calls"), "\n") }

// wantEnded waits for the end of the process whose ID is in a file.
func (c checkout) wantEnded(name string) {
	c.t.Helper()
	testkit.Eventually(c.t, "the process in "+name+" has ended", func() bool {
		stat, err := os.ReadFile("/proc/" + c.state(name) + "/stat")
		return c.state(name) != "" && (errors.Is(err, os.ErrNotExist) || strings.Contains(string(stat), ") Z "))
	})
}

var allTargets = strings.Fields("test test-race test-long test-containers simulate lint")

// skipTest is a step that skips one test.
const skipTest = `scripts/report-skips "All passed" sh -c 'echo no zsh >>"$TEST_SKIP_LOG"'`

func TestCI_RunsChosenStepsAndFailsIfAnyFails(t *testing.T) {
	for name, tc := range map[string]struct {
		steps   []string
		targets map[string]string
		code    int
		ran     []string
		prints  string
	}{
		"all steps":                  {ran: allTargets, prints: `(?m)^test-long +passed +\d+$`},
		"some steps":                 {steps: []string{"lint", "test-race"}, ran: []string{"test-race", "lint"}, prints: "#### make test-race STALL="},
		"an unknown step":            {steps: []string{"test", "tset"}, code: 2, prints: `unknown step "tset": want any of test test-race test-long`},
		"the first step fails":       {targets: map[string]string{"test": "exit 2"}, code: 1, ran: allTargets, prints: "test +FAILED"},
		"the last step fails":        {targets: map[string]string{"lint": "exit 2"}, code: 1, ran: allTargets, prints: "lint +FAILED"},
		"a step writes a stray file": {targets: map[string]string{"test": "touch stray"}, code: 1, ran: []string{"test"}, prints: `\?\? stray`},
		"a step skips tests": {
			steps: []string{"test", "lint"}, ran: []string{"test", "lint"}, targets: map[string]string{"test": skipTest},
			prints: `test +INCOMPLETE +\d+\n +1 no zsh\nlint +passed`,
		},
		"no step ignores SIGINT": {
			steps: []string{"test"}, targets: map[string]string{"test": "trap 'echo heard' INT; kill -INT $$"}, ran: []string{"test"}, prints: "heard",
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCheckout(t, tc.targets)
			c.want(tc.code, append([]string{".ci/run"}, tc.steps...), tc.prints)
			for _, target := range allTargets {
				if ran := slices.Contains(c.calls(), target); ran != slices.Contains(tc.ran, target) {
					t.Errorf("make %s ran = %v; all calls: %q", target, ran, c.calls())
				}
			}
			if tc.ran != nil && !slices.Contains(c.calls(), "go clean -testcache") {
				t.Errorf("the test cache was not cleared: %q", c.calls())
			}
		})
	}
}

func TestCI_LeavesNoProcessBehind(t *testing.T) {
	const children = "sleep 600 & echo $! >state/child; setsid sleep 600 & echo $! >state/daemon"
	t.Run("after its end", func(t *testing.T) {
		c := newCheckout(t, map[string]string{"test": children})
		c.want(0, []string{".ci/run", "test"})
		c.wantEnded("child")
		c.wantEnded("daemon")
	})
	t.Run("after a signal", func(t *testing.T) {
		c := newCheckout(t, map[string]string{"test": children + "; wait"})
		cmd := c.command(".ci/run")
		testkit.Must(t, cmd.Start())
		testkit.Eventually(t, "the step runs", func() bool { return c.state("daemon") != "" })
		testkit.Must(t, cmd.Process.Signal(syscall.SIGTERM))
		if err := cmd.Wait(); err == nil || slices.Contains(c.calls(), "test-race") {
			t.Errorf("the run ended with %v after %q, want a failure and no further step", err, c.calls())
		}
		c.wantEnded("child")
		c.wantEnded("daemon")
	})
}

func TestCheck_ComparesWorkingTreeWithBase(t *testing.T) {
	c := newCheckout(t, map[string]string{"test-changed": `echo "base $BASE"; [[ ! -e broken ]]`})
	check, first := []string{"scripts/check"}, checkouttest.Git(t, c.dir, "rev-parse", "HEAD")
	c.want(0, check, "^Nothing differs")
	c.want(2, append(check, "nonsense"), `BASE is "nonsense", but must be a commit`)

	checkouttest.Write(t, c.dir, checkouttest.Files{"untracked": "new"})
	c.want(0, check, "base "+first, "lint-changed +passed", "mutants-changed +passed")

	checkouttest.Git(t, c.dir, "switch", "--create", "feature")
	checkouttest.Commit(t, c.dir, nil)
	c.want(0, check, "base "+first)
	later := checkouttest.Git(t, c.dir, "commit-tree", "-p", first, "-m", "on another branch", first+"^{tree}")
	c.want(0, append(check, later), "base "+first)
	c.want(0, append(check, "HEAD"), "^Nothing differs")

	checkouttest.Write(t, c.dir, checkouttest.Files{"broken": "new"})
	c.want(1, check, "test-changed +FAILED")
}

// release runs scripts/release as [checkout.want] does, and returns the targets that it has run.
func (c checkout) release(code int, patterns ...string) []string {
	c.t.Helper()
	checkouttest.Write(c.t, c.dir, checkouttest.Files{"state/calls": "\n"})
	c.want(code, []string{"scripts/release"}, patterns...)
	return strings.Fields(c.state("calls"))
}

func TestRelease_RepeatsOnlyWhatHasNotPassedOnThisCommit(t *testing.T) {
	c := newCheckout(t, map[string]string{
		"versions": skipTest,
		"model":    "[[ -e state/repaired ]] || { echo two holders; exit 2; }",
		"prove":    "[[ -e state/repaired ]] || kill -TERM $PPID",
	})
	first := c.release(1, "two holders", "lint +passed", "versions +INCOMPLETE.*\n +1 no zsh", "model +FAILED", "prove +interrupted", "failover +not run")

	checkouttest.Write(t, c.dir, checkouttest.Files{"state/repaired": "yes"})
	second := c.release(0, "lint +passed", "versions +INCOMPLETE", "model +passed", "prove +passed", "failover +passed")
	if repeated := slices.DeleteFunc(first, func(s string) bool { return !slices.Contains(second, s) }); !slices.Equal(repeated, []string{"model", "prove"}) {
		t.Errorf("the second run repeated %q, want model and prove", repeated)
	}
	if third := c.release(0, "failover +passed"); len(third) > 0 {
		t.Errorf("the third run repeated %q, want nothing", third)
	}

	checkouttest.Write(t, c.dir, checkouttest.Files{"uncommitted": "new"})
	if ran := c.release(2, "commit or remove these changes"); len(ran) > 0 {
		t.Errorf("ran %q with uncommitted changes, want nothing", ran)
	}
	checkouttest.Commit(t, c.dir, nil)
	if ran := c.release(0); !slices.Contains(ran, "lint") {
		t.Errorf("ran only %q on a new commit, want every step", ran)
	}
}

// A new target that checks something must not be forgotten before a release.
func TestRelease_RunsEveryCheckOfTheMakefile(t *testing.T) {
	makefile, err := os.ReadFile("../../Makefile")
	testkit.Must(t, err)
	ran := newCheckout(t, nil).release(0)
	for _, check := range regexp.MustCompile(`(?m)^([a-z-]+):.*## (verify|compatibility):`).FindAllSubmatch(makefile, -1) {
		if !slices.Contains(ran, string(check[1])) {
			t.Errorf("scripts/release does not run make %s", check[1])
		}
	}
	for _, target := range ran {
		if !strings.Contains(string(makefile), "\n"+target+":") {
			t.Errorf("scripts/release runs make %s, which does not exist", target)
		}
	}
}

func TestTestLong_RunsEveryPartAndFailsIfOneFails(t *testing.T) {
	parts := []string{"internal/e2e", "./tools", "chaos/failover", "benchmarks/peers", "examples", "redlock/redlockprom"}
	c := newCheckout(t, nil)
	files := checkouttest.Files{"bin/go": "#!/bin/sh\necho ./tools\n"}
	for module := range strings.FieldsSeq("chaos/failover benchmarks/peers examples redlock/redlockgocron redlock/redlockotel redlock/redlockprom") {
		files[module+"/go.mod"] = "fake"
	}
	checkouttest.Write(t, c.dir, files)
	testLong := func(failing string) []string {
		const goTest = `trap "echo $PWD $*" INT; kill -INT $$; [[ "$PWD $*" != *$0* ]]` // prints nothing if it ignores SIGINT
		return []string{"-c", `GOFLAGS=-race scripts/test-long "$@"`, "bash", "bash", "-c", goTest, failing}
	}
	c.want(0, testLong("no such part"), parts...)
	for _, failing := range parts {
		c.want(1, testLong(failing), parts...)
	}
}

func TestStall_FreezesCommandAndKeepsItsExitCode(t *testing.T) {
	c := newCheckout(t, nil)
	const untilContinued = `trap 'exit 7' CONT; while ((SECONDS < 60)); do sleep 0.05; done`
	c.want(7, []string{"scripts/stall", "10", "bash", "-c", untilContinued})
	c.want(2, []string{"scripts/stall", "0.7s", "true"}, "needs a positive number of milliseconds")
}

func TestReportSkips_PrintsMessageOnlyIfEveryTestRan(t *testing.T) {
	c := newCheckout(t, nil)
	report := func(commands string) []string {
		return []string{"scripts/report-skips", "All passed", "/bin/sh", "-c", commands}
	}
	c.want(0, report("true"), "^All passed\n$")
	c.want(3, report("exit 3"), "^$")
	c.want(0, report(`for _ in 1 2; do echo "no database" >>"$TEST_SKIP_LOG"; done`), "^INCOMPLETE.*\n +2 no database\n$")

	// The PATH has the programs that the script needs, but no redis-server.
	bare := t.TempDir()
	for _, name := range []string{"mktemp", "rm"} {
		path, err := exec.LookPath(name)
		testkit.Must(t, errors.Join(err, os.Symlink(path, filepath.Join(bare, name))))
	}
	c.want(0, []string{"-c", fmt.Sprintf(`PATH=%q "$BASH" scripts/report-skips "All passed" :`, bare)}, "^INCOMPLETE.*redis-server.*\n$")
}
