package doctest_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A recorder records the errors of a test instead of failing it.
type recorder struct {
	testing.TB
	errors string
}

func (r *recorder) Errorf(format string, args ...any) { r.errors += fmt.Sprintf(format, args...) }

// want checks that the recorded errors contain text, or that there are none if text is empty.
func (r *recorder) want(text string) {
	r.Helper()
	if !strings.Contains(r.errors, text) || text == "" && r.errors != "" {
		r.TB.Errorf("got the errors %q, want %q", r.errors, text)
	}
}

func fileWith(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "page")
	testkit.Must(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

func TestGolden_ReportsFirstDifferenceOrRewritesFile(t *testing.T) {
	const stored = "a\nb\n"
	for name, tc := range map[string]struct{ update, generated, wantError, wantFile string }{
		"equal":            {"", stored, "", stored},
		"a changed line":   {"", "a\nc\n", "page:2", stored},
		"an extra line":    {"", "a\nb\n\n", "page:4", stored},
		"no final newline": {"", "a\nb", "page:3", stored},
		"an update":        {"1", "c\n", "", "c\n"},
		"another value":    {"0", "c\n", "REDLOCK_UPDATE=1", stored},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("REDLOCK_UPDATE", tc.update)
			r, file := &recorder{TB: t}, fileWith(t, stored)
			doctest.Golden(r, file, tc.generated)
			r.want(tc.wantError)
			if got := doctest.Read(t, file); got != tc.wantFile {
				t.Errorf("the file contains %q, want %q", got, tc.wantFile)
			}
		})
	}
}

func TestReleased_UpdateAddsLinesButRemovesNone(t *testing.T) {
	for update, want := range map[string][]string{"": {"kept", "removed"}, "1": {"kept", "removed", "new"}} {
		t.Setenv("REDLOCK_UPDATE", update)
		file := fileWith(t, "kept\nremoved\n")
		got := doctest.Released(t, file, []string{"kept", "new"})
		if text := doctest.Read(t, file); !slices.Equal(got, want) || text != strings.Join(want, "\n")+"\n" {
			t.Errorf("REDLOCK_UPDATE=%s: got %q and the file %q, want %q in both", update, got, text, want)
		}
	}
}

func TestSteps_PairsScriptsWithOutputAndReportsUncheckedBlocks(t *testing.T) {
	const script, output = "```sh\nls\n```\n", "\n```text output\nfile\n```\n"
	for name, tc := range map[string]struct {
		page      string
		want      []doctest.Step
		wantError string
	}{
		"with and without output": {script + output + script, []doctest.Step{{Script: "ls\n", Kind: "output", Output: "file\n"}, {Script: "ls\n"}}, ""},
		"output after prose":      {script + "prose\n" + output, []doctest.Step{{Script: "ls\n"}}, "nothing checks it"},
		"a backquote":             {"```sh\necho `ls`\n```\n", nil, "backquote"},
	} {
		t.Run(name, func(t *testing.T) {
			r := &recorder{TB: t}
			if got := doctest.Steps(r, fileWith(t, tc.page)); !slices.Equal(got, tc.want) {
				t.Errorf("got %q, want %q", got, tc.want)
			}
			r.want(tc.wantError)
		})
	}
}

func TestRun_ChecksExitCode(t *testing.T) {
	testkit.NeedProgram(t, "sh")
	for wantCode, wantError := range map[int]string{0: "exit code 3", 3: ""} {
		r := &recorder{TB: t}
		if got := doctest.Run(r, exec.CommandContext(t.Context(), "sh", "-c", "echo a; echo b >&2; exit 3"), wantCode); got != "a\nb\n" {
			t.Errorf("got the output %q, want both streams", got)
		}
		r.want(wantError)
	}
}

func TestStep_MatchesOutputExactlyOrIgnoringNumbers(t *testing.T) {
	for _, c := range []struct {
		kind, shown, printed string
		want                 bool
	}{
		{"", "", "anything\n", true},
		{"output", "balance 10\n", "balance 10\n", true},
		{"output", "balance 10\n", "balance 20\n", false},
		{"output", "balance 10\n", "balance  10\n", false},
		{"output", "balance 10\n", "a warning\nbalance 10\n", false},
		{"output", "first\n...\nlast\n", "first\nsecond\nthird\nlast\n", true},
		{"output", "first\n...\nlast\n", "first\nsecond\n", false},
		{"output", "cause: ...\n", "cause: a pause\n", true},
		{"output", "cause: ...\n", "cause: a pause\nsecond\n", false},
		{"sample", "token 17  after 1.5ms\n", "token 1798   after 2s\n", true},
		{"sample", "token 17\n", "error 17\n", false},
	} {
		r := &recorder{TB: t}
		doctest.Step{Kind: c.kind, Output: c.shown}.Check(r, c.printed)
		if got := r.errors == ""; got != c.want {
			t.Errorf("%s %q matches %q: %t, want %t", c.kind, c.shown, c.printed, got, c.want)
		}
	}
}
