package quorumlock_test

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// pages returns the text of what users read, by its path. What they type is tested in cmd/redlock.
func pages(t *testing.T) map[string]string {
	t.Helper()
	found, err := filepath.Glob("docs/*.md")
	if err != nil || len(found) == 0 {
		t.Fatalf("no pages: %v", err)
	}
	reference, err := filepath.Glob("docs/reference/*.md")
	if err != nil {
		t.Fatal(err)
	}
	found = append(found, reference...)
	text := make(map[string]string)
	for _, path := range append(found, "README.md", "chaos/README.md", "chaos/development.md", "chaos/upgrade/README.md", "benchmarks/README.md") {
		text[path] = readText(t, path)
	}
	return text
}

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// Links lead to files that there are, and to headings that these have.
func TestThePagesLinks(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^)#]*)#?([^)]*)\)`)
	code := regexp.MustCompile("(?s)```.*?```") // NewProducer[email](data, "mail") is no link
	for path, text := range pages(t) {
		for _, to := range link.FindAllStringSubmatch(code.ReplaceAllString(text, ""), -1) {
			if strings.Contains(to[1], "://") {
				continue
			}
			target := filepath.Join(filepath.Dir(path), to[1])
			if to[1] == "" {
				target = path
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: %s leads nowhere", path, to[0])
			} else if to[2] != "" && !hasHeading(readText(t, target), to[2]) {
				t.Errorf("%s: %s has no heading #%s", path, target, to[2])
			}
		}
	}
}

// hasHeading reports whether a page has a heading with that anchor.
func hasHeading(text, anchor string) bool {
	for line := range strings.Lines(text) {
		marks, heading, is := strings.Cut(line, "# ")
		if !is || strings.Trim(marks, "#") != "" {
			continue
		}
		heading = regexp.MustCompile(`[^a-z0-9 -]`).ReplaceAllString(strings.ToLower(strings.TrimSpace(heading)), "")
		if strings.ReplaceAll(heading, " ", "-") == anchor {
			return true
		}
	}
	return false
}

// Go on the pages is a part of some file of Go, word for word, and so it compiles. The tests that they name exist.
func TestThePagesCode(t *testing.T) {
	var code strings.Builder
	err := filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if err == nil && filepath.Ext(path) == ".go" {
			code.WriteString(withoutIndent(readText(t, path)))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for path, text := range pages(t) {
		for _, block := range regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(text, -1) {
			if !strings.Contains(code.String(), "\n"+withoutIndent(block[1])) {
				t.Errorf("%s shows what is in no file:\n%s", path, block[1])
			}
		}
		for _, test := range regexp.MustCompile(`\bTest[A-Z]\w+`).FindAllString(text, -1) {
			if !strings.Contains(code.String(), "\nfunc "+test) { // it may be the beginning of several names
				t.Errorf("%s names %s, which is in no file", path, test)
			}
		}
	}
}

// The messages in the first column of the troubleshooting tables are string constants of the product. In a quoted message,
// "..." stands for a value.
func TestTroubleshootingQuotesRealMessages(t *testing.T) {
	texts, quoted := productTexts(t), 0
	for _, row := range regexp.MustCompile("(?m)^\\| (`[^|]*) \\|").FindAllStringSubmatch(readText(t, "docs/troubleshooting.md"), -1) {
		for _, message := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(row[1], -1) {
			quoted++
			pattern := strings.ReplaceAll(regexp.QuoteMeta(message[1]), `\.\.\.`, `%[a-z]`)
			if !regexp.MustCompile(pattern).MatchString(texts) {
				t.Errorf("docs/troubleshooting.md quotes %q, which the product never prints", message[1])
			}
		}
	}
	if quoted == 0 {
		t.Error("found no messages in docs/troubleshooting.md")
	}
}

// productTexts returns the string literals of the library and the gateway, one per line. Literals that are joined by + share
// a line.
func productTexts(t *testing.T) string {
	t.Helper()
	var texts strings.Builder
	for _, folder := range []string{"quorum", "redlock"} {
		err := filepath.WalkDir(folder, func(path string, _ fs.DirEntry, err error) error {
			if err == nil && filepath.Ext(path) == ".go" && !strings.Contains(path, "test") {
				writeLiterals(&texts, []byte(readText(t, path)))
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return texts.String()
}

func writeLiterals(to *strings.Builder, source []byte) {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), source, nil, 0)
	for _, kind, literal := s.Scan(); kind != token.EOF; _, kind, literal = s.Scan() {
		if text, err := strconv.Unquote(literal); kind == token.STRING && err == nil {
			to.WriteString(text)
		} else if kind != token.ADD {
			to.WriteByte('\n')
		}
	}
}

func withoutIndent(text string) string {
	return regexp.MustCompile(`(?m)^\t+`).ReplaceAllString(text, "")
}
