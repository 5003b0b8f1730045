package doctest

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// A Step is a shell block of a page, with the output that the page shows directly below it, if any.
type Step struct {
	Script string
	// Kind says how the output is compared. It is "output" for a "```text output" block, which must match exactly. It is
	// "sample" for a "```text sample" block, in which numbers and spacing may differ. It is empty if the page shows no
	// output.
	Kind   string
	Output string
}

var stepPattern = regexp.MustCompile("```sh\n([^`]*)```\n(?:\n```text (output|sample)\n((?s).*?)```)?")

// Steps returns the shell blocks of the page in a file. It fails the test if the page has a shell block or an output that
// would go unchecked.
func Steps(t testing.TB, file string) []Step {
	t.Helper()
	text := Read(t, file)
	var steps []Step
	shown := 0
	for _, match := range stepPattern.FindAllStringSubmatch(text, -1) {
		steps = append(steps, Step{Script: match[1], Kind: match[2], Output: match[3]})
		if match[2] != "" {
			shown++
		}
	}
	if len(steps) != strings.Count(text, "```sh\n") {
		t.Errorf("%s has a shell block with a backquote: use $(...)", file)
	}
	if shown != strings.Count(text, "```text output\n")+strings.Count(text, "```text sample\n") {
		t.Errorf("%s shows output that does not directly follow a shell block, so nothing checks it", file)
	}
	return steps
}

// Run runs a shell and returns its standard output and standard error. It fails the test if the exit code is not wantCode.
func Run(t testing.TB, shell *exec.Cmd, wantCode int) string {
	t.Helper()
	out, err := shell.CombinedOutput()
	if code := shell.ProcessState.ExitCode(); code != wantCode {
		t.Errorf("%s\nexit code %d (%v), want %d:\n%s", shell, code, err, wantCode, out)
	}
	return string(out)
}

// Check fails the test unless the step printed what its page shows. On the page, a line "..." stands for any lines, and " ..." at
// the end of a line stands for the rest of that line.
func (s Step) Check(t testing.TB, printed string) {
	t.Helper()
	if !s.matches(printed) {
		t.Errorf("%s\nprinted:\n%s\nbut the page shows:\n%s", s.Script, printed, s.Output)
	}
}

func (s Step) matches(printed string) bool {
	if s.Kind == "" {
		return true
	}
	shown := s.Output
	printed = downloads.ReplaceAllString(printed, "")
	if !strings.Contains(shown, " WARN ") {
		printed = warnings.ReplaceAllString(printed, "")
	}
	if s.Kind == "sample" {
		shown, printed = withoutNumbers(shown), withoutNumbers(printed)
	}
	var pattern strings.Builder
	for line := range strings.Lines(shown) {
		switch start, shortened := strings.CutSuffix(line, " ...\n"); {
		case line == "...\n":
			pattern.WriteString(`(?:.*\n)*`)
		case shortened:
			pattern.WriteString(regexp.QuoteMeta(start) + ` .*\n`)
		default:
			pattern.WriteString(regexp.QuoteMeta(line))
		}
	}
	return regexp.MustCompile(`^` + pattern.String() + `$`).MatchString(printed)
}

var (
	// downloads are what the first "go run" on a machine prints before the program starts.
	downloads = regexp.MustCompile(`(?m)^go: downloading .*\n`)
	// warnings are logged if the machine is so busy that a server replies late.
	warnings = regexp.MustCompile(`(?m)^[0-9/]+ [0-9:]+ WARN redlock: .*\n`)
	// wordWithDigit covers numbers, durations, times, addresses and IDs.
	wordWithDigit = regexp.MustCompile(`[^\s(),]*\d[^\s(),]*`)
	spaces        = regexp.MustCompile(`[ \t]+`)
)

func withoutNumbers(text string) string {
	return spaces.ReplaceAllString(wordWithDigit.ReplaceAllString(text, "N"), " ")
}
