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
echo "$*" >>state/calls
await() { until [[ -e state/$1 ]]; do sleep 0.01; done; }
[[ ! -e state/$1 ]] || . "state/$1"
`

// A checkout has the project's scripts, and fakes of make, go and redis-server. Its chrt keeps the priority, because an idle
// process can wait for minutes on a busy machine.
type checkout struct {
	t   *testing.T
	dir string
}

// newCheckout returns a checkout in which each target runs its shell commands.
func newCheckout(t *testing.T, targets map[string]string) checkout {
	t.Helper()
	files := checkouttest.Files{
		".gitignore": "/state\n", "state/calls": "\n", "bin/make": fakeMake,
		"bin/go": "#!/bin/sh\necho \"go $*\" >>state/calls\n", "bin/redis-server": "#!/bin/sh\n",
		"bin/chrt": "#!/bin/sh\nshift 2\nexec \"$@\"\n",
	}
	for _, name := range []string{".ci/run", "scripts/steps", "scripts/base", "scripts/check", "scripts/report-skips"} {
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

var allTargets = strings.Fields("test test-race test-long test-containers simulate-seeds simulate-models repeat-changed mutants-changed lint")

func TestCI_RunsChosenStepsAndFailsIfAnyFails(t *testing.T) {
	for name, tc := range map[string]struct {
		steps   []string
		targets map[string]string
		code    int
		ran     []string
		prints  string
	}{
		"all steps":                  {ran: allTargets, prints: `(?m)^test-long +passed in \d+ s$`},
		"some steps":                 {steps: []string{"mutants", "test"}, ran: []string{"test", "mutants-changed"}, prints: "#### done"},
		"only an idle step":          {steps: []string{"lint"}, ran: []string{"lint"}, prints: "lint +passed"},
		"an unknown step":            {steps: []string{"test", "tset"}, code: 2, prints: `unknown step "tset": want any of test test-race`},
		"the first step fails":       {targets: map[string]string{"test": "exit 2"}, code: 1, ran: allTargets, prints: "test +FAILED"},
		"an idle step fails":         {targets: map[string]string{"lint": "echo why >&2; exit 2"}, code: 1, ran: allTargets, prints: "why\n#### lint FAILED"},
		"an overlapping step fails":  {targets: map[string]string{"mutants-changed": "exit 2"}, code: 1, ran: allTargets, prints: "mutants-changed +FAILED"},
		"a step writes a stray file": {targets: map[string]string{"test": "touch stray"}, code: 1, ran: allTargets, prints: "changed the checkout"},
		"a step skips tests": {
			steps: []string{"test", "lint"}, ran: []string{"test", "lint"},
			targets: map[string]string{"test": `scripts/report-skips "All passed" sh -c 'echo no zsh >>"$TEST_SKIP_LOG"'`},
			prints:  `lint +passed in \d+ s\ntest +passed in \d+ s, but INCOMPLETE\n`,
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

// The targets a and b take turns, so they can only finish if they run at the same time.
func TestSteps_OverlapsTargetsWithoutMixingTheirOutput(t *testing.T) {
	c := newCheckout(t, map[string]string{
		"a": "echo a1; touch state/1; await 2; echo a2; touch state/3",
		"b": "await 1; echo b1; touch state/2; await 3; echo b2",
	})
	c.want(0, []string{"scripts/steps", "a+b"}, "a1\na2\n", "output of b\nb1\nb2\n")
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
		c := newCheckout(t, map[string]string{"test": children + "; wait", "lint": "echo $$ >state/linter; sleep 600"})
		cmd := c.command(".ci/run")
		testkit.Must(t, cmd.Start())
		testkit.Eventually(t, "both steps run", func() bool { return c.state("daemon") != "" && c.state("linter") != "" })
		testkit.Must(t, cmd.Process.Signal(syscall.SIGTERM))
		if err := cmd.Wait(); err == nil || slices.Contains(c.calls(), "test-race") {
			t.Errorf("the run ended with %v after %q, want a failure and no further step", err, c.calls())
		}
		for _, name := range []string{"child", "daemon", "linter"} {
			c.wantEnded(name)
		}
	})
}

func TestCheck_ComparesWorkingTreeWithBase(t *testing.T) {
	c := newCheckout(t, map[string]string{"test-changed": `echo "base $BASE"; [[ ! -e broken ]]`})
	check, first := []string{"scripts/check"}, checkouttest.Git(t, c.dir, "rev-parse", "HEAD")
	c.want(0, check, "^Nothing differs")
	c.want(2, append(check, "nonsense"), `BASE is "nonsense", but must be a commit`)

	checkouttest.Write(t, c.dir, checkouttest.Files{"untracked": "new"})
	c.want(0, check, "base "+first, "lint-changed +passed", "repeat-changed +passed", "mutants-changed +passed", "The checks passed")

	checkouttest.Git(t, c.dir, "switch", "--create", "feature")
	checkouttest.Commit(t, c.dir, nil)
	c.want(0, check, "base "+first)
	later := checkouttest.Git(t, c.dir, "commit-tree", "-p", first, "-m", "on another branch", first+"^{tree}")
	c.want(0, append(check, later), "base "+first)
	c.want(0, append(check, "HEAD"), "^Nothing differs")

	checkouttest.Write(t, c.dir, checkouttest.Files{"broken": "new"})
	c.want(1, check, `test-changed +FAILED in \d+ s\n$`)
}

func TestCheck_EndsWithWhatWasLeftOut(t *testing.T) {
	for target, tc := range map[string]struct{ commands, ending string }{
		"mutants-changed": {`echo time >"$INCOMPLETE_LOG"`, `\nINCOMPLETE: .* make mutants-changed BASE=\w+ FOR=1h MUTANTS_FOR=1h\n$`},
		"test-changed":    {`echo no zsh >>"$TEST_SKIP_LOG"`, `\nINCOMPLETE: .*\n +1 no zsh\n$`},
	} {
		c := newCheckout(t, map[string]string{target: tc.commands})
		checkouttest.Write(t, c.dir, checkouttest.Files{"untracked": "new"})
		c.want(0, []string{"scripts/check"}, tc.ending)
	}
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
