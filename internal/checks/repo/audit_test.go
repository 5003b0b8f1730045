package repo_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/doctest"
)

const auditPage = "docs/audit.md"

var (
	// A rule's row has its number, the rule, the code, the tests and the mutants.
	ruleRow  = regexp.MustCompile(`(?m)^\| (\d+) \| [^|]+ \| ([^|]+) \| ([^|]+) \| ([^|]+) \|$`)
	dutyRow  = regexp.MustCompile("(?m)^\\| [^|]+ \\| (`[^|]+) \\| (`[^|]+) \\|$")
	codeLink = regexp.MustCompile("\\[`([^`]+)`\\]\\(\\.\\./([^)]+)\\)")
	quoted   = regexp.MustCompile("`([^`]+)`")
)

func quotedIn(cell string) (names []string) {
	for _, m := range quoted.FindAllStringSubmatch(cell, -1) {
		names = append(names, m[1])
	}
	return names
}

// mutantTests returns the regular expressions that select the tests of each mutant, by the mutant's name.
func mutantTests(t *testing.T) map[string][]string {
	files, err := filepath.Glob("internal/checks/mutants/*.mutant")
	if err != nil {
		t.Fatal(err)
	}
	tests, name := make(map[string][]string), ""
	for _, file := range files {
		for _, m := range regexp.MustCompile(`(?m)^# ([\w-]+): |^test: \S+ ([^/\n]+)`).FindAllStringSubmatch(doctest.Read(t, file), -1) {
			if m[1] != "" {
				name = m[1]
			} else {
				tests[name] = append(tests[name], m[2])
			}
		}
	}
	return tests
}

// TestPages_QuoteExistingGoCode checks that the tests exist.
func TestAudit_NamesExistingCodeAndMutantsThatItsTestsCatch(t *testing.T) {
	t.Chdir(root)
	page, mutants := doctest.Read(t, auditPage), mutantTests(t)
	rows := ruleRow.FindAllStringSubmatch(page, -1)
	if numbered := regexp.MustCompile(`(?m)^\| \d`).FindAllString(page, -1); len(rows) == 0 || len(rows) != len(numbered) {
		t.Fatalf("%d of %d rules have five columns", len(rows), len(numbered))
	}
	for _, row := range rows {
		rule, links, tests := row[1], codeLink.FindAllStringSubmatch(row[2], -1), quotedIn(row[3])
		if len(links) == 0 {
			t.Errorf("rule %s links to no code", rule)
		}
		for _, link := range links {
			if name, file := link[1], link[2]; name != filepath.Base(file) && !declares(doctest.Read(t, file), name) {
				t.Errorf("rule %s: %s does not declare %s", rule, file, name)
			}
		}
		for _, mutant := range quotedIn(row[4]) {
			selects := func(pattern string) bool { return slices.ContainsFunc(tests, regexp.MustCompile(pattern).MatchString) }
			if !slices.ContainsFunc(mutants[mutant], selects) {
				t.Errorf("rule %s: the mutant %s does not exist, or is tried with none of the tests %v", rule, mutant, tests)
			}
		}
	}
	code, duties := declarations(t), dutyRow.FindAllStringSubmatch(page, -1)
	if len(duties) == 0 {
		t.Error("found no duties")
	}
	for _, row := range duties {
		for _, name := range quotedIn(row[1]) {
			if !declares(code, strings.TrimPrefix(name, "quorum.")) {
				t.Errorf("a duty names %s, which the lock does not declare", name)
			}
		}
		for _, mutant := range quotedIn(row[2]) {
			if mutants[mutant] == nil {
				t.Errorf("the mutant %s does not exist", mutant)
			}
		}
	}
}

// declarations returns the first line of each declaration of a Go function or type in the library, without its tests.
func declarations(t *testing.T) string {
	var source strings.Builder
	for _, folder := range []string{"clock", "quorum", "redlock"} {
		walkFiles(t, folder, func(file string) {
			if filepath.Ext(file) != ".go" || strings.HasSuffix(file, "_test.go") {
				return
			}
			for line := range strings.Lines(doctest.Read(t, file)) {
				if strings.HasPrefix(line, "func ") || strings.HasPrefix(line, "type ") {
					source.WriteString(line)
				}
			}
		})
	}
	return source.String()
}

// The tour in quorum/doc.go names files. A step that begins with a folder names files relative to that folder.
func TestTour_NamesExistingFiles(t *testing.T) {
	t.Chdir(root)
	file, folder := regexp.MustCompile(`[\w./]+\.(go|lua)\b`), regexp.MustCompile(`^ ([a-z/]+):`)
	for _, step := range regexp.MustCompile(`(?m)^//( +\d\.| #)`).Split(doctest.Read(t, "quorum/doc.go"), -1) {
		places := []string{".", "quorum", "quorum/redisnode/internal/lua"}
		if found := folder.FindStringSubmatch(step); found != nil {
			places = append(places, found[1])
		}
		for _, name := range file.FindAllString(step, -1) {
			exists := func(place string) bool { _, err := os.Stat(filepath.Join(place, name)); return err == nil }
			if !slices.ContainsFunc(places, exists) {
				t.Errorf("quorum/doc.go names %s, which is in none of %q", name, places)
			}
		}
	}
}

// declares reports whether source declares a function or a type, or a method that is written as Type.Method.
func declares(source, name string) bool {
	pattern := `(?m)^(func|type|local function) ` + name + `\b`
	if receiver, method, is := strings.Cut(name, "."); is {
		pattern = `(?m)^func \(\w* ?\*?` + receiver + `(\[\w+\])?\) ` + method + `\(`
	}
	return regexp.MustCompile(pattern).MatchString(source)
}

// An audit must fit into an afternoon.
func TestAudit_LinksToFewLines(t *testing.T) {
	t.Chdir(root)
	const limit = 4000
	for part := range strings.SplitSeq(doctest.Read(t, auditPage), "\n## ") {
		lines, seen := 0, make(map[string]bool)
		for _, link := range codeLink.FindAllStringSubmatch(part, -1) {
			if !seen[link[2]] {
				seen[link[2]] = true
				lines += strings.Count(doctest.Read(t, link[2]), "\n")
			}
		}
		title, _, _ := strings.Cut(part, "\n")
		if t.Logf("%s: %d lines in %d files", title, lines, len(seen)); lines > limit {
			t.Errorf("%s: %d lines, want at most %d", title, lines, limit)
		}
	}
}

func TestRules_UseNoIOGoroutineMutexOrClock(t *testing.T) {
	t.Chdir(root)
	allowed := []string{"cmp", "errors", "fmt", "math", "slices", "strconv", "strings", "time"}
	impure := regexp.MustCompile(`(?m)^\s*go |\bchan\b|\btime\.(Now|Since|Until|Sleep|After|New|Tick)|\bclock\.(Clock|System|Process|Wall)|\bfmt\.(Print|Fprint)`)
	imports := sourceImports(t)
	for _, pkg := range []string{"quorum/internal/rules", "quorum/internal/terms", "quorum/internal/nodeclock", "internal/plurality"} {
		for imported := range imports[pkg] {
			if !within(imported, module) && !slices.Contains(allowed, imported) {
				t.Errorf("package %s imports %s", pkg, imported)
			}
		}
		walkFiles(t, pkg, func(file string) {
			code := regexp.MustCompile(`//.*`).ReplaceAllString(doctest.Read(t, file), "")
			if found := impure.FindString(code); found != "" && !strings.HasSuffix(file, "_test.go") {
				t.Errorf("%s uses %q", file, found)
			}
		})
	}
}
