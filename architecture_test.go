// The tests at the root check the project as a whole. This file checks which package may import which.

package quorumlock_test

import (
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const (
	module  = "github.com/quorumlock/quorumlock"
	goRedis = "github.com/redis/go-redis"

	// safeText has no dependencies, and every package may import it.
	safeText = "redlock/safetext"

	// The packages that the commands of cmd/redlock share.
	cmdCLI     = "cmd/redlock/internal/cli"
	cmdConnect = "cmd/redlock/internal/connect"
	cmdChild   = "cmd/redlock/internal/child"
)

// layering maps each package of the project, present or planned, to the packages of the project
// that it may import. "x/..." stands for x and all below it. What lies in x/internal has the place
// of x, unless it is listed itself. Tests may import what they like.
//
// Each line down the list may lean on those above it, never the other way round: clocks know
// nothing of nodes, the engine nothing of Redis, the lock nothing of what is built on it.
var layering = map[string][]string{
	".":                             {}, // only the module's documentation
	"clock":                         {},
	safeText:                        {},
	"quorum":                        {"clock"},
	"quorum/memnode":                {"clock", "quorum"},
	"quorum/redisnode":              {"clock", "quorum"},
	"quorum/termmodel":              {}, // a model of the rules for replicated groups, not of the code
	"quorum/tokenmodel":             {}, // a model of the protocol, not of the code
	"quorum/quorumtest":             {"clock", "quorum", "quorum/quorumtest/..."},
	"quorum/quorumtest/process":     {}, // children of tests and benchmarks
	"quorum/quorumtest/quantile":    {},
	"quorum/quorumtest/testkit":     {},
	"quorum/quorumtest/histogram":   {},
	"quorum/quorumtest/faultproxy":  {},
	"quorum/quorumtest/redisserver": {"quorum/quorumtest/process"},
	"quorum/quorumtest/topology":    {"quorum/quorumtest/faultproxy", "quorum/quorumtest/redisserver"},

	"redlock/internal/callbacks": {},
	"redlock":                    {"clock", "quorum", "quorum/redisnode"},

	// The parts of a Redis node that know nothing about locks.
	"quorum/redisnode/internal/lookup": {},
	"quorum/redisnode/internal/dial":   {"quorum/redisnode/internal/lookup"},
	"quorum/redisnode/internal/lua":    {},

	// What operators need stays out of the way of the lock.
	"quorum/redisnode/internal/operator": {"clock", "quorum", "quorum/redisnode/internal/lookup"},
	"redlock/internal/doctor":            {"clock", "quorum"},

	// The layers use the lock as any other program would.
	"redlock/internal/layer":  {"quorum", "redlock"}, // what they have in common
	"redlock/redlocktest":     {"clock", "quorum", "quorum/memnode", "redlock"},
	"redlock/fence":           {"redlock", "redlock/internal/layer", "redlock/internal/redisscript"},
	"redlock/fence/fencetest": {"redlock/fence"},
	"redlock/stampede":        {"clock", "redlock", "redlock/internal/callbacks", "redlock/internal/layer", "redlock/internal/notice", "redlock/internal/redisscript"},
	"redlock/leader":          {"clock", "redlock", "redlock/internal/layer", "redlock/internal/notice"},
	"redlock/reconfigure":     {"clock", "quorum", "quorum/redisnode", "redlock/internal/layer"},
	"redlock/taskqueue":       {"clock", "redlock", "redlock/leader", "redlock/internal/callbacks", "redlock/internal/layer", "redlock/internal/notice", "redlock/internal/redisscript"},
	"redlock/atomic":          {"redlock", "redlock/internal/layer", "redlock/internal/redisscript"},
	"redlock/redlockprom":     {"redlock", "redlock/leader", "redlock/stampede", "redlock/taskqueue"},
	"redlock/redlockotel":     {"redlock"},
	"redlock/redlockgocron":   {"clock", "redlock"},
	"redlock/redlockhistory":  {"redlock"},
	"redlock/gateway":         {"clock", "redlock/..."},

	"chaos":                              {"clock", "quorum/quorumtest/faultproxy", "chaos/experiment", "chaos/judge", "chaos/load", "chaos/sim", "chaos/servers", "chaos/profile"},
	"chaos/experiment":                   {"clock", "quorum", "quorum/redisnode", "redlock", "redlock/fence", "redlock/stampede", "chaos/internal/..."},
	"chaos/judge":                        {"chaos/experiment"},                // a history says all
	"chaos/attack":                       {},                                  // what already runs
	"chaos/trace":                        {"chaos/experiment", "chaos/judge"}, // histories of any program
	"chaos/load":                         {"chaos/experiment", "chaos/internal/..."},
	"chaos/sim":                          {"clock", "quorum/...", "chaos/experiment", "chaos/internal/..."},
	"chaos/servers":                      {"clock", "quorum/...", "chaos/experiment", "chaos/load", "chaos/clockshim", "chaos/trace", "chaos/internal/..."},
	"chaos/profile":                      {"clock", "redlock", "chaos/experiment", "chaos/judge", "chaos/load", "chaos/sim", "chaos/internal/..."},
	"chaos/clockshim":                    {},              // of the processes that tests start, not of the lock
	"chaos/mutants":                      {},              // rewrites source files and runs their tests
	"chaos/upgrade":                      {"redlock/..."}, // is built with the release, too
	"chaos/upgrade/api":                  {},              // reads what packages export
	"chaos/campaign":                     {"clock", "quorum/quorumtest/quantile", "redlock", "chaos", "chaos/experiment", "chaos/judge", "chaos/load", "chaos/trace", "chaos/internal/wait"},
	"chaos/failover":                     {},
	"chaos/containers":                   {"clock", "quorum/...", "redlock/...", "chaos/experiment", "chaos/servers", "chaos/clockshim", "chaos/campaign", "chaos/internal/..."},
	"chaos/containers/cmd/redlock-chaos": {"chaos/experiment", "chaos/judge", "chaos/servers", "chaos/campaign", "chaos/attack", "chaos/containers", "chaos/trace", "quorum/quorumtest/faultproxy"},
	"benchmarks":                         {"quorum/...", "redlock/...", "benchmarks/..."},
	"benchmarks/measure":                 {"clock", "quorum/..."},
	"benchmarks/lock":                    {"clock", "quorum/quorumtest/quantile", "quorum/...", "redlock", "benchmarks/measure", "benchmarks/internal/..."},
	"benchmarks/cache":                   {"clock", "redlock/...", "benchmarks/measure", "benchmarks/internal/..."},
	"benchmarks/queue":                   {"quorum/...", "redlock/...", "benchmarks/measure", "benchmarks/internal/..."},
	"benchmarks/election":                {"clock", "redlock/...", "benchmarks/measure", "benchmarks/internal/..."},
	"benchmarks/publish":                 {"benchmarks/..."},
	"benchmarks/growth":                  {"redlock/...", "benchmarks/measure", "benchmarks/internal/must"},
	"benchmarks/peers":                   {"clock", "quorum/...", "redlock/...", "benchmarks/cache", "benchmarks/election", "benchmarks/lock", "benchmarks/measure", "benchmarks/queue", "benchmarks", "chaos/experiment"}, // runs its peers through chaos
	"benchmarks/peers/chaos":             {},                                                                                                                                                                               // a program as of any user
	"benchmarks/peers/timeline":          {"clock", "quorum/quorumtest/redisserver", "quorum/quorumtest/topology", "redlock", "benchmarks/measure", "benchmarks/internal/timeline"},
	"benchmarks/peers/bench":             {"benchmarks", "benchmarks/peers"},
	"benchmarks/peers/example":           {"benchmarks", "benchmarks/peers"},

	// The command: main imports one package per command, and those import the shared packages but never each other.
	"cmd/redlock":                  {"cmd/redlock/internal/..."},
	"cmd/redlock/internal/cli":     {"clock", "redlock"},
	"cmd/redlock/internal/clitest": {},
	"cmd/redlock/internal/connect": {"clock", "quorum", "quorum/redisnode", "redlock", "redlock/gateway", cmdCLI},
	"cmd/redlock/internal/child":   {cmdCLI},
	"cmd/redlock/internal/run":     {"clock", "redlock", cmdCLI, cmdConnect, cmdChild},
	"cmd/redlock/internal/queue":   {"redlock/taskqueue", cmdCLI, cmdConnect},
	"cmd/redlock/internal/serve":   {"clock", "quorum/...", "redlock", "redlock/gateway", cmdCLI, cmdConnect},
	"cmd/redlock/internal/bench":   {"clock", "quorum", "quorum/quorumtest/histogram", "redlock", cmdCLI, cmdConnect},
	"cmd/redlock/internal/demo":    {"quorum/quorumtest/...", "redlock", "chaos/experiment", "chaos/judge", "chaos/servers", "chaos/sim", cmdCLI},
	"cmd/redlock/internal/inspect": {"clock", "quorum", "quorum/redisnode", "redlock", cmdCLI, cmdConnect},
	"cmd/redlock/internal/fleet":   {"clock", "quorum", "quorum/redisnode", "redlock", "redlock/reconfigure", cmdCLI, cmdConnect, cmdChild},

	// What users read and copy.
	"examples/quickstart":   {"redlock"},
	"examples/webservice":   {"redlock", "redlock/fence"},
	"examples/pausedholder": {"redlock/fence"},
	"examples/mail":         {"redlock/taskqueue"},
	"examples/bills":        {"redlock/taskqueue"},
	"examples/reindex":      {"redlock/taskqueue"},
	"examples/cache":        {"redlock", "redlock/stampede"},
	"examples/ratelimit":    {"redlock/atomic"},
	"examples/nightly":      {"redlock", "redlock/fence", "redlock/leader"},
	"examples/transfer":     {"redlock", "redlock/fence"},
	"examples/fencing":      {"redlock", "redlock/fence"},
	"examples/handover":     {"redlock"},
	"examples/httplock":     {"redlock"},
	"examples/multilock":    {"redlock"},
	"examples/rwlock":       {"redlock"},
	"examples/semaphore":    {"redlock"},
	"examples/shards":       {"redlock"},

	// Examples for other tools and libraries.
	"examples/migrate/before":           {},
	"examples/migrate/after":            {"redlock"},
	"examples/migrate/gradual":          {"redlock"},
	"examples/gocron/locker":            {"redlock", "redlock/redlockgocron"},
	"examples/gocron/elector":           {"redlock", "redlock/leader"},
	"examples/gocron/internal/lockstep": {"quorum/quorumtest/process"},
	"examples/internal/ticktrial":       {"clock", "quorum/quorumtest/...", "redlock"},
	"examples/robfigcron":               {"redlock"},
	"examples/controller":               {"redlock", "redlock/leader"},
	"examples/election":                 {"redlock", "redlock/leader"},
}

// withoutRedis are the packages that decide or count and must not know what a node is made of.
var withoutRedis = []string{"clock", "quorum", "quorum/memnode", "quorum/termmodel", "quorum/tokenmodel"}

// checkImports returns what is wrong with a package at path pkg, relative to the module, that
// imports the given packages, named in full.
func checkImports(pkg string, imports []string) []string {
	place := pkg
	if _, listed := layering[pkg]; !listed {
		place, _, _ = strings.Cut(pkg, "/internal/")
	}
	allowed, known := layering[place]
	if !known {
		return []string{fmt.Sprintf("package %s has no place in the architecture yet: "+
			"add it to layering in architecture_test.go with what it may import", pkg)}
	}
	var faults []string
	for _, imported := range imports {
		inner, ours := strings.CutPrefix(imported, module+"/")
		switch {
		case within(inner, place+"/internal"), inner == safeText:
		case ours && !covers(allowed, inner):
			faults = append(faults, fmt.Sprintf("package %s imports %s, but may import only %q of this project",
				pkg, inner, allowed))
		case within(imported, goRedis) && slices.Contains(withoutRedis, place):
			faults = append(faults, fmt.Sprintf("package %s imports %s, but must not know Redis", pkg, imported))
		}
	}
	return faults
}

// covers reports whether one of the patterns, a path or "path/...", stands for pkg.
func covers(patterns []string, pkg string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		root, tree := strings.CutSuffix(pattern, "/...")
		return pkg == root || tree && within(pkg, root)
	})
}

// within reports whether pkg is root or lies below it.
func within(pkg, root string) bool {
	return pkg == root || strings.HasPrefix(pkg, root+"/")
}

// A package that is missing from layering would get the place of cmd/redlock, which may import every command.
func TestEveryPackageOfTheCommandHasItsOwnPlace(t *testing.T) {
	for pkg := range sourceImports(t) {
		if _, listed := layering[pkg]; within(pkg, "cmd/redlock") && !listed {
			t.Errorf("add %s to layering in architecture_test.go", pkg)
		}
	}
}

func TestImportsFollowTheArchitecture(t *testing.T) {
	imports := sourceImports(t)
	if len(imports) == 0 {
		t.Fatal("found no package at all, so this test tests nothing")
	}
	for _, pkg := range slices.Sorted(maps.Keys(imports)) {
		for _, fault := range checkImports(pkg, slices.Sorted(maps.Keys(imports[pkg]))) {
			t.Error(fault)
		}
	}
}

// sourceImports reads every non-test Go file of the checkout, of every module and for every
// platform, and returns the set of imports of each package, keyed by its path below the root.
func sourceImports(t *testing.T) map[string]map[string]bool {
	t.Helper()
	imports := make(map[string]map[string]bool)
	walkFiles(t, ".", func(file string) {
		if path.Ext(file) != ".go" || strings.HasSuffix(file, "_test.go") {
			return
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ImportsOnly)
		if err != nil {
			t.Errorf("cannot read the imports of %s: %v", file, err)
			return
		}
		pkg := path.Dir(file)
		if imports[pkg] == nil {
			imports[pkg] = make(map[string]bool)
		}
		for _, spec := range parsed.Imports {
			imported, err := strconv.Unquote(spec.Path.Value)
			if err != nil {
				t.Errorf("%s imports %s: %v", file, spec.Path.Value, err)
			}
			imports[pkg][imported] = true
		}
	})
	return imports
}

// walkFiles calls visit with the slash-separated path of every file below root, except in folders
// that the go command skips too.
func walkFiles(t *testing.T, root string, visit func(file string)) {
	t.Helper()
	err := filepath.WalkDir(root, func(file string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case !entry.IsDir():
			visit(filepath.ToSlash(file))
		case file != root && (strings.HasPrefix(entry.Name(), ".") || strings.HasPrefix(entry.Name(), "_") || entry.Name() == "testdata"):
			return filepath.SkipDir
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// Scripts belong to the node that runs them. A lock that carried its own would bypass the quorum
// engine, and with it every rule about late and lost answers.
func TestLockHasNoScripts(t *testing.T) {
	scripts, err := filepath.Glob("redlock/*.lua")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range scripts {
		t.Errorf("%s does not belong into the lock: scripts live in quorum/redisnode", file)
	}
}

// A checker that finds nothing proves little unless it can find something.
func TestCheckImports(t *testing.T) {
	tests := map[string]struct {
		pkg     string
		imports []string
		want    string // part of the only fault; empty for none
	}{
		"the standard library is free":       {"clock", []string{"time", "testing/synctest"}, ""},
		"a layer below is free":              {"redlock", []string{module + "/quorum"}, ""},
		"a pattern covers its root":          {"redlock/gateway", []string{module + "/redlock"}, ""},
		"a pattern covers what is below":     {"cmd/redlock/internal/serve", []string{module + "/quorum/quorumtest/redisserver"}, ""},
		"nodes of the kind Redis know it":    {"quorum/redisnode", []string{goRedis + "/v9"}, ""},
		"recipes need no lock, only Redis":   {"redlock/atomic", []string{goRedis + "/v9"}, ""},
		"an inner package is its owner's":    {"chaos", []string{module + "/chaos/internal/x"}, ""},
		"and keeps its owner's rules":        {"clock/internal/x", []string{module + "/quorum"}, "clock/internal/x imports quorum"},
		"unless it has its own":              {"redlock/internal/layer", []string{module + "/redlock"}, ""},
		"a layer above":                      {"clock", []string{module + "/quorum"}, "clock imports quorum"},
		"a neighbour":                        {"quorum/memnode", []string{module + "/quorum/redisnode"}, "memnode imports quorum/redisnode"},
		"a layer reaching below the lock":    {"redlock/fence", []string{module + "/quorum"}, "fence imports quorum"},
		"the lock in memory":                 {"redlock", []string{module + "/quorum/memnode"}, "redlock imports quorum/memnode"},
		"the lock without its tests":         {"redlock", []string{module + "/chaos/experiment"}, "redlock imports chaos/experiment"},
		"the demo needs no other fault":      {"cmd/redlock/internal/demo", []string{module + "/chaos/campaign"}, "demo imports chaos/campaign"},
		"a command imports another one":      {"cmd/redlock/internal/run", []string{module + "/cmd/redlock/internal/serve"}, "run imports cmd/redlock/internal/serve"},
		"shared code imports a command":      {"cmd/redlock/internal/child", []string{module + "/cmd/redlock/internal/run"}, "child imports cmd/redlock/internal/run"},
		"benchmarks are for nobody":          {"chaos", []string{module + "/benchmarks"}, "chaos imports benchmarks"},
		"a name that only begins alike":      {"chaos", []string{module + "/quorumx"}, "chaos imports quorumx"},
		"the engine does not know Redis":     {"quorum", []string{goRedis + "/v9"}, "must not know Redis"},
		"nor does it know its inner folders": {"quorum", []string{goRedis + "/v9/auth"}, "must not know Redis"},
		"a new package gets a place":         {"redlock/semaphore", nil, "add it to layering"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			got := checkImports(tc.pkg, tc.imports)
			if tc.want == "" {
				if len(got) > 0 {
					t.Errorf("checkImports(%q, %q) = %q, want no fault", tc.pkg, tc.imports, got)
				}
				return
			}
			if len(got) != 1 || !strings.Contains(got[0], tc.want) {
				t.Errorf("checkImports(%q, %q) = %q, want one fault with %q", tc.pkg, tc.imports, got, tc.want)
			}
		})
	}
}
