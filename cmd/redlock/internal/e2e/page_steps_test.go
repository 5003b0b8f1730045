//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// A pageStep is a shell block of a page, with the output that the page shows directly below it, if any.
type pageStep struct {
	script string
	// kind says how the output is compared. It is "output" for a "```text output" block, which must match exactly. It is
	// "sample" for a "```text sample" block, in which numbers and spacing may differ. It is empty if the page shows no
	// output.
	kind   string
	output string
}

var stepPattern = regexp.MustCompile("```sh\n([^`]*)```\n(?:\n```text (output|sample)\n((?s).*?)```)?")

// pageSteps returns the shell blocks of a page.
func pageSteps(t *testing.T, page string) []pageStep {
	t.Helper()
	text := string(must(os.ReadFile(filepath.Join(root, page))))
	var list []pageStep
	shown := 0
	for _, match := range stepPattern.FindAllStringSubmatch(text, -1) {
		list = append(list, pageStep{script: match[1], kind: match[2], output: match[3]})
		if match[2] != "" {
			shown++
		}
	}
	if len(list) != strings.Count(text, "```sh\n") {
		t.Errorf("%s has a shell block with a backquote: use $(...)", page)
	}
	if shown != strings.Count(text, "```text output\n")+strings.Count(text, "```text sample\n") {
		t.Errorf("%s shows output that does not directly follow a shell block, so nothing checks it", page)
	}
	return list
}

// matches reports whether a command printed what its page shows. A line "..." on the page stands for any lines.
func (s pageStep) matches(printed string) bool {
	if s.kind == "" {
		return true
	}
	shown := s.output
	printed = downloads.ReplaceAllString(printed, "")
	if !strings.Contains(shown, " WARN ") {
		printed = warnings.ReplaceAllString(printed, "")
	}
	if s.kind == "sample" {
		shown, printed = withoutNumbers(shown), withoutNumbers(printed)
	}
	var pattern strings.Builder
	for line := range strings.Lines(shown) {
		if line == "...\n" {
			pattern.WriteString(`(?:.*\n)*`)
		} else {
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

func TestPageStep_MatchesOutputExactlyOrIgnoringNumbers(t *testing.T) {
	for _, c := range []struct {
		kind, shown, printed string
		want                 bool
	}{
		{"", "", "anything\n", true},
		{"output", "balance 10\n", "balance 10\n", true},
		{"output", "balance 10\n", "balance 20\n", false},
		{"output", "balance 10\n", "a warning\nbalance 10\n", false},
		{"output", "first\n...\nlast\n", "first\nsecond\nthird\nlast\n", true},
		{"output", "first\n...\nlast\n", "first\nsecond\n", false},
		{"sample", "token 17  after 1.5ms\n", "token 1798   after 2s\n", true},
		{"sample", "token 17\n", "error 17\n", false},
	} {
		if got := (pageStep{kind: c.kind, output: c.shown}).matches(c.printed); got != c.want {
			t.Errorf("%s %q matches %q: %t, want %t", c.kind, c.shown, c.printed, got, c.want)
		}
	}
}
