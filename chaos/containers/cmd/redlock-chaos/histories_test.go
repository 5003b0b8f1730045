package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/doctest"
)

// pageFolder is the folder chaos, which has the pages about this program.
const pageFolder = "../../../"

// blocks returns the fenced code blocks of the given kind on a page in pageFolder.
func blocks(t *testing.T, page, kind string) []string {
	t.Helper()
	return doctest.Blocks(doctest.Read(t, pageFolder+page), kind)
}

func write(t *testing.T, name, text string) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestJudge_PrintsOutputShownInDocs(t *testing.T) {
	lines, answers := blocks(t, "histories.md", "json"), blocks(t, "histories.md", "text output")
	if len(lines) != 1 || strings.Count(lines[0], "\n") != 12 || len(answers) != 1 {
		t.Fatalf("histories.md has the logs %q and the outputs %q, want one log of 12 lines and one output", lines, answers)
	}
	command := blocks(t, "histories.md", "sh")[0]
	t.Chdir(t.TempDir())
	for _, worker := range []string{"worker-1", "worker-2"} {
		own := regexp.MustCompile(`(?m)^.*"`+worker+`".*\n`).FindAllString(lines[0], -1)
		if err := os.WriteFile(worker+".jsonl", []byte(strings.Join(own, "")), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	args := strings.Fields(command)[1:]
	if code, stdout, stderr := runCLI(t, args...); code != exitBroken || stdout != answers[0] {
		t.Errorf("exit code %d, it says\n%s%s\nwant\n%s", code, stdout, stderr, answers[0])
	}
}

func TestJudge_ExitCodeAndMessageDistinguishCleanViolatingAndInvalidLogs(t *testing.T) {
	const held = `{"time":1,"client":"a","event":"granted","lock":"x"}` + "\n"
	const another = `{"time":9,"client":"a","event":"granted","lock":"y"}` + "\n"
	const ended = `{"time":9,"client":"a","event":"released","lock":"x"}` + "\n"
	const later = `{"time":5,"client":"b","event":"granted","lock":"x"}` + "\n" + `{"time":6,"client":"b","event":"released","lock":"x"}` + "\n"
	for name, tc := range map[string]struct {
		args []string
		code int
		says string
	}{
		"a holder has died":                    {[]string{write(t, "a", held+later)}, 0, "ok: no violation in 2 acquisitions"},
		"a client logs only grants":            {[]string{write(t, "a", held+later+another)}, exitFailed, "no event of client a shows how long"},
		"a client logs only grants and losses": {[]string{write(t, "a", held+later+another+strings.Replace(another, "granted", "lost", 1))}, exitFailed, "no event of client a"},
		"nothing was held twice":               {[]string{write(t, "a", held)}, 0, "ok: no violation in 1 acquisition by 1 client "},
		"a file that is empty":                 {[]string{write(t, "a", "")}, exitFailed, `no "granted" event`},
		"nothing but grants":                   {[]string{write(t, "a", held+strings.Replace(held, `"a"`, `"b"`, 1))}, exitFailed, "how long a lock was held"},
		"a line that is wrong":                 {[]string{write(t, "a", held+held[:45]+"\n")}, exitFailed, "a:2: the line looks like an event"},
		"a line of plain text":                 {[]string{write(t, "a", held+"Starting\n")}, 0, "a: 1 event, 1 unrelated line\n"},
		"a file without events":                {[]string{write(t, "a", held), write(t, "b", "Starting\n")}, exitFailed, "b: the file has no lock events"},
		"an empty archive":                     {[]string{write(t, "a", held), write(t, "b.gz", "")}, exitFailed, "b.gz: the file is empty"},
		"a broken archive":                     {[]string{write(t, "b.1", "\x1f\x8b")}, exitFailed, "b.1: unexpected EOF"},
		"no tokens":                            {[]string{write(t, "a", held+later)}, 0, "not checked: token-order"},
		"an overlap and a fault":               {[]string{write(t, "a", held+later+ended), write(t, "b", "")}, exitBroken, "BROKEN: 1 violation"},
		"a name that forges a line":            {[]string{write(t, "a", held+strings.ReplaceAll(later, `"b"`, `"b\u001b[2J\nok"`)+ended)}, exitBroken, `b\x1b[2J\nok both held`},
		"a missing file":                       {[]string{"nothing.jsonl"}, exitFailed, "nothing.jsonl"},
		"no file":                              {nil, exitUsage, "want at least one log file"},
		"a flag after the files":               {[]string{write(t, "a", held), "--clock-error", "1s"}, exitUsage, "flags come first"},
		"an unknown flag":                      {[]string{"--clocks", "1s"}, exitUsage, "not defined"},
		"an invalid clock error":               {[]string{"--clock-error", "much", "a"}, exitUsage, "invalid value"},
		"help":                                 {[]string{"--help"}, 0, "redlock-chaos judge [flags] FILE..."},
	} {
		code, stdout, stderr := runCLI(t, append([]string{"judge"}, tc.args...)...)
		if code != tc.code || !strings.Contains(stdout+stderr, tc.says) {
			t.Errorf("%s: exit code %d, want %d, and %q in\n%s%s", name, code, tc.code, tc.says, stdout, stderr)
		}
	}
}

// GitLab shows only the first of several test cases with the same name.
func TestJUnit_NamesAreUnique(t *testing.T) {
	var s junitSuite
	s.add("job: cannot tell", "one")
	s.add("job: cannot tell", "another")
	if s.Cases[0].Name == s.Cases[1].Name {
		t.Errorf("two tests are named %q", s.Cases[0].Name)
	}
}
