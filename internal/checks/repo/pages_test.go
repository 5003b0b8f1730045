package repo_test

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/doctest"
)

// pages returns the text of each page of the manual, by its path. The shell commands on the pages are run by tests in
// cmd/redlock/internal/e2e.
func pages(t *testing.T) map[string]string {
	t.Helper()
	text := make(map[string]string)
	for _, pattern := range []string{
		"*.md", "docs/*.md", "docs/*/*.md", "chaos/*.md", "internal/README.md",
		"examples/README.md", "examples/*/README.md", "internal/checks/upgrade/*.md", "benchmarks/README.md", "redlock/atomic/README.md",
	} {
		found, err := filepath.Glob(pattern)
		if err != nil || len(found) == 0 {
			t.Fatalf("no page matches %s: %v", pattern, err)
		}
		for _, path := range found {
			text[path] = doctest.Read(t, path)
		}
	}
	return text
}

func TestPages_LinkToExistingFilesAndHeadings(t *testing.T) {
	t.Chdir(root)
	link := regexp.MustCompile(`\]\(([^)#]*)#?([^)]*)\)`)
	code := regexp.MustCompile("(?s)```.*?```") // NewProducer[email](data, "mail") is not a link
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
				t.Errorf("%s: the target of %s does not exist", path, to[0])
			} else if to[2] != "" && !hasHeading(doctest.Read(t, target), to[2]) {
				t.Errorf("%s: %s has no heading #%s", path, target, to[2])
			}
		}
	}
}

// The README links to few pages, so readers find the others only through the index.
func TestPages_AreListedInIndex(t *testing.T) {
	t.Chdir(root)
	const index = "docs/README.md"
	all := pages(t)
	for path := range all {
		name, inManual := strings.CutPrefix(filepath.ToSlash(path), "docs/")
		listedElsewhere := strings.HasPrefix(name, "reference/go-")  // in reference/go.md
		moved := strings.HasPrefix(all[path], "This page has moved") // released messages name it
		if inManual && !listedElsewhere && !moved && name != "README.md" && !strings.Contains(all[filepath.FromSlash(index)], "]("+name+")") {
			t.Errorf("%s does not link to %s", index, name)
		}
	}
}

// Released clients print these paths in their messages, and copies of the alert rules contain them.
func TestPages_KeepPathsThatReleasesName(t *testing.T) {
	t.Chdir(root)
	for _, name := range []string{
		"changing-topology", "histories", "reference/commands", "replicas", "replicated-groups", "topologies", "troubleshooting",
	} {
		if _, err := os.Stat("docs/" + name + ".md"); err != nil {
			t.Errorf("keep the page, or a line that points to its successor: %v", err)
		}
	}
}

func TestExamples_AreListedInTheirReadme(t *testing.T) {
	t.Chdir(root)
	readme := doctest.Read(t, "examples/README.md")
	walkFiles(t, "examples", func(file string) {
		folder, isProgram := strings.CutSuffix(strings.TrimPrefix(file, "examples/"), "/main.go")
		if isProgram && !strings.Contains(readme, "]("+folder+")") {
			t.Errorf("examples/README.md does not link to %s", folder)
		}
	})
}

// Comments, error messages, scripts and examples refer to pages by their path from the project's root.
func TestSources_NameExistingPages(t *testing.T) {
	t.Chdir(root)
	page := regexp.MustCompile(`\b(?:docs|chaos)/[a-z/-]+\.md\b`)
	err := filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !slices.Contains([]string{".go", ".yaml", ".yml", ".txt"}, filepath.Ext(path)) {
			return err
		}
		for _, name := range page.FindAllString(doctest.Read(t, path), -1) {
			if _, err := os.Stat(name); err != nil {
				t.Errorf("%s refers to %s, which does not exist", path, name)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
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

// Each Go snippet on a page appears word for word in a Go file, so it compiles. Each test that a page names exists.
func TestPages_QuoteExistingGoCode(t *testing.T) {
	t.Chdir(root)
	var code strings.Builder
	err := filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if err == nil && filepath.Ext(path) == ".go" {
			code.WriteString(withoutIndent(doctest.Read(t, path)))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for path, text := range pages(t) {
		for _, block := range doctest.Blocks(text, "go") {
			if !strings.Contains(code.String(), "\n"+withoutIndent(block)) {
				t.Errorf("%s shows code that is in no Go file:\n%s", path, block)
			}
		}
		for _, test := range regexp.MustCompile(`\bTest[A-Z]\w+`).FindAllString(text, -1) {
			if !strings.Contains(code.String(), "\nfunc "+test) { // a page may name the prefix of several tests
				t.Errorf("%s names the test %s, which does not exist", path, test)
			}
		}
	}
}

// go test succeeds if -run matches nothing, so a documented command that names the wrong package passes without running a test.
// A command may run in another folder than the root, so this test compares only the end of a package's path. For "." and for
// patterns with "...", any package counts.
func TestPages_RunTestsInPackagesThatHaveThem(t *testing.T) {
	t.Chdir(root)
	tests := make(map[string]string) // the source of the test files, by folder
	err := filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if err == nil && strings.HasSuffix(path, "_test.go") {
			tests["/"+filepath.ToSlash(filepath.Dir(path))] += doctest.Read(t, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	command, name, argument := regexp.MustCompile("go test [^`\n]*"), regexp.MustCompile(`\bTest[A-Z]\w+`), regexp.MustCompile(` \.((?:/[\w-]+)+)(/\.{3})?`)
	for path, text := range pages(t) {
		for _, line := range command.FindAllString(text, -1) {
			packages := argument.FindAllStringSubmatch(line, -1)
			var code strings.Builder
			for folder, source := range tests {
				selects := func(p []string) bool { return p[2] != "" || strings.HasSuffix(folder, p[1]) }
				if len(packages) == 0 || slices.ContainsFunc(packages, selects) {
					code.WriteString(source)
				}
			}
			for _, test := range name.FindAllString(line, -1) {
				if !strings.Contains(code.String(), "\nfunc "+test) {
					t.Errorf("%s: the packages of %q have no test %s", path, line, test)
				}
			}
		}
	}
}

// The messages in the first column of the tables of errors are string constants of the product. In a quoted message,
// "..." stands for a value.
func TestTroubleshooting_QuotesRealMessages(t *testing.T) {
	t.Chdir(root)
	texts, quoted := productTexts(t), 0
	for _, row := range regexp.MustCompile("(?m)^\\| (`[^|]*) \\|").FindAllStringSubmatch(doctest.Read(t, "docs/reference/errors.md"), -1) {
		for _, message := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(row[1], -1) {
			quoted++
			pattern := strings.ReplaceAll(regexp.QuoteMeta(message[1]), `\.\.\.`, `%[a-z]`)
			if !regexp.MustCompile(pattern).MatchString(texts) {
				t.Errorf("docs/reference/errors.md quotes %q, which the product never prints", message[1])
			}
		}
	}
	if quoted == 0 {
		t.Error("found no messages in docs/reference/errors.md")
	}
}

// productTexts returns the string literals of the library and the gateway, one per line. Literals that are joined by + share
// a line.
func productTexts(t *testing.T) string {
	t.Helper()
	var texts strings.Builder
	for _, folder := range []string{"quorum", "redlock", "internal/advice", "internal/usercode"} {
		err := filepath.WalkDir(folder, func(path string, _ fs.DirEntry, err error) error {
			if err == nil && filepath.Ext(path) == ".go" && !strings.Contains(path, "test") {
				writeLiterals(&texts, []byte(doctest.Read(t, path)))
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
