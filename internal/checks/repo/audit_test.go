package repo_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/doctest"
)

const auditPage = "docs/design/audit.md"

var (
	// A rule's row has its number, the rule, the code, the tests and the mutants.
	ruleRow  = regexp.MustCompile(`(?m)^\| (\d+) \| [^|]+ \| ([^|]+) \| ([^|]+) \| ([^|]+) \|$`)
	dutyRow  = regexp.MustCompile("(?m)^\\| [^|]+ \\| (`[^|]+) \\| (`[^|]+) \\|$")
	codeLink = regexp.MustCompile("\\[`([^`]+)`\\]\\(\\.\\./\\.\\./([^)]+)\\)")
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
	code, duties := lockSources(t), dutyRow.FindAllStringSubmatch(page, -1)
	if len(duties) == 0 {
		t.Error("found no duties")
	}
	for _, row := range duties {
		for _, name := range quotedIn(row[1]) {
			if len(declaringFiles(code, name)) == 0 {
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

// lockSources returns the Go and Lua files of the library, without its tests, by their paths.
func lockSources(t *testing.T) map[string]string {
	sources := make(map[string]string)
	for _, folder := range []string{"clock", "quorum", "redlock"} {
		walkFiles(t, folder, func(file string) {
			if ext := filepath.Ext(file); ext == ".lua" || ext == ".go" && !strings.HasSuffix(file, "_test.go") {
				sources[file] = doctest.Read(t, file)
			}
		})
	}
	return sources
}

// declaringFiles returns the paths of the sources that declare a name of a duty.
func declaringFiles(sources map[string]string, name string) (files []string) {
	name = strings.TrimPrefix(name, "quorum.")
	for file, source := range sources {
		if strings.Contains(source, name[strings.LastIndex(name, ".")+1:]) && declares(source, name) {
			files = append(files, file)
		}
	}
	return files
}

func TestAudit_StatesItsSizeWithinATenth(t *testing.T) {
	t.Chdir(root)
	page, sources, counted := doctest.Read(t, auditPage), lockSources(t), make(map[string]bool)
	var lines [2]int // of the rules and of the duties
	count := func(part int, file string) {
		if !counted[file] {
			counted[file] = true
			lines[part] += strings.Count(sources[file], "\n")
		}
	}
	for _, link := range codeLink.FindAllStringSubmatch(page, -1) {
		count(0, link[2])
	}
	for _, row := range dutyRow.FindAllStringSubmatch(page, -1) {
		for _, name := range quotedIn(row[1]) {
			for _, file := range declaringFiles(sources, name) {
				count(1, file)
			}
		}
	}
	stated := regexp.MustCompile(`about (\d+),(\d+) lines for the rules, and about (\d+),(\d+) more`).FindStringSubmatch(page)
	if stated == nil {
		t.Fatal("the page does not state its size")
	}
	for part, want := range lines {
		if got, _ := strconv.Atoi(stated[1+2*part] + stated[2+2*part]); 10*got < 9*want || 10*got > 11*want {
			t.Errorf("the page states %d lines, but the files have %d", got, want)
		}
	}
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
	for _, pkg := range []string{"quorum/internal/rules", "quorum/internal/grouprules", "quorum/internal/nodeclock", "internal/plurality"} {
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
