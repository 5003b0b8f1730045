// This file checks which package may import which.

package repo_test

import (
	"fmt"
	"go/parser"
	"go/token"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const (
	goRedis = "github.com/redis/go-redis"

	// testEnv tells Go's test cache about the programs that tests need.
	testEnv = "internal/testenv"

	// The packages that the commands of cmd/redlock share.
	cmdCLI     = "cmd/redlock/internal/cli"
	cmdConnect = "cmd/redlock/internal/connect"
	cmdChild   = "cmd/redlock/internal/child"
)

// leaves are the packages that import nothing from this project, and that every package may import.
var leaves = []string{"redlock/safetext", "internal/advice", "internal/backoff", "internal/plurality", "internal/starvation", "internal/survey"}

// layering maps each package of the project to the project's packages that it may import. "x/..." stands for x and all
// packages below it. A package in x/internal follows the rule for x, unless it is listed itself. Test files may import
// anything.
//
// Lower layers never import higher ones: clock does not depend on nodes, the quorum engine does not depend on Redis, and the
// lock does not depend on the packages that are built on it.
var layering = map[string][]string{
	".":                             {}, // only the module's documentation
	"clock":                         {},
	testEnv:                         {},
	"internal/doctest":              {}, // for the tests of the manual
	"quorum":                        {"clock"},
	"quorum/memnode":                {"clock", "quorum", "quorum/internal/needs"},
	"quorum/redisnode":              {"clock", "quorum"},
	"quorum/termmodel":              {"quorum", "quorum/internal/terms"},
	"quorum/tokenmodel":             {"quorum/internal/rules"},
	"quorum/quorumtest":             {"clock", "quorum", "quorum/quorumtest/...", testEnv},
	"quorum/quorumtest/process":     {}, // manages child processes of tests and benchmarks
	"quorum/quorumtest/quantile":    {},
	"quorum/quorumtest/testkit":     {testEnv},
	"quorum/quorumtest/histogram":   {},
	"quorum/quorumtest/faultproxy":  {},
	"quorum/quorumtest/redisserver": {"quorum/quorumtest/process", testEnv},
	"quorum/quorumtest/topology":    {"quorum/quorumtest/faultproxy", "quorum/quorumtest/redisserver"},

	// The safety rules depend on nothing that does I/O.
	"quorum/internal/rules": {"clock", "quorum/internal/nodeclock"},
	"quorum/internal/needs": {"quorum", "quorum/internal/rules"},
	"quorum/internal/terms": {"quorum", "quorum/internal/needs"},

	"redlock/stampede/internal/memory": {"clock"},

	"redlock/internal/callbacks": {},
	"redlock/internal/schedule":  {"clock", "quorum"},
	"redlock/internal/permits":   {"clock", "quorum", "redlock/internal/waiting"},
	"redlock":                    {"clock", "quorum", "quorum/redisnode"},

	// The parts of a Redis node. None imports package redisnode, which assembles them.
	"quorum/redisnode/internal/lookup":  {},
	"quorum/redisnode/internal/dial":    {"quorum/redisnode/internal/lookup"},
	"quorum/redisnode/internal/lua":     {},
	"quorum/redisnode/internal/wire":    {"clock", "quorum", "quorum/internal/needs", "quorum/internal/terms", "quorum/redisnode/internal/lua"},
	"quorum/redisnode/internal/explain": {"quorum", "quorum/internal/terms", "quorum/redisnode/internal/wire", "quorum/redisnode/internal/dial", "quorum/redisnode/internal/lookup"},
	"quorum/redisnode/internal/conn":    {"clock", "quorum/redisnode/internal/wire", "quorum/redisnode/internal/explain", "quorum/redisnode/internal/dial", "quorum/redisnode/internal/lookup"},
	"quorum/redisnode/internal/pubsub":  {"clock", "quorum", "quorum/redisnode/internal/wire", "quorum/redisnode/internal/conn"},
	"quorum/redisnode/internal/locate": {
		"clock", "quorum/internal/terms", "quorum/redisnode/internal/wire", "quorum/redisnode/internal/explain",
		"quorum/redisnode/internal/conn", "quorum/redisnode/internal/dial", "quorum/redisnode/internal/lookup",
	},
	"quorum/redisnode/internal/pipe": {
		"clock", "quorum", "quorum/internal/needs", "quorum/internal/terms", "quorum/redisnode/internal/lua",
		"quorum/redisnode/internal/wire", "quorum/redisnode/internal/explain", "quorum/redisnode/internal/conn",
		"quorum/redisnode/internal/locate", "quorum/redisnode/internal/dial", "quorum/redisnode/internal/lookup",
	},

	// Code for operators is kept apart from the code that acquires locks.
	"quorum/redisnode/internal/operator": {"clock", "quorum", "quorum/redisnode/internal/lookup"},
	"redlock/internal/doctor":            {"clock", "quorum"},

	// For the tests of the packages that are built on the lock.
	"redlock/internal/layer/layertest": {"redlock"},

	// The packages that are built on the lock use its public API, like any other program.
	"redlock/internal/locktest": {"quorum/quorumtest/testkit", "redlock"},
	"redlock/internal/layer":    {"quorum", "redlock"}, // code that these packages share
	"redlock/redlocktest":       {"clock", "quorum", "quorum/memnode", "redlock"},
	"redlock/fence":             {"redlock", "redlock/internal/layer", "redlock/internal/redisscript"},
	"redlock/fence/fencetest":   {"redlock/fence"},
	"redlock/stampede":          {"clock", "redlock", "redlock/internal/callbacks", "redlock/internal/layer", "redlock/internal/notice", "redlock/internal/redisscript", "redlock/stampede/internal/memory"},
	"redlock/leader":            {"clock", "redlock", "redlock/internal/layer", "redlock/internal/notice"},
	"redlock/reconfigure":       {"clock", "quorum", "quorum/redisnode", "redlock/internal/layer"},
	"redlock/taskqueue":         {"clock", "redlock", "redlock/leader", "redlock/internal/callbacks", "redlock/internal/layer", "redlock/internal/notice", "redlock/internal/redisscript"},
	"redlock/atomic":            {"redlock", "redlock/internal/layer", "redlock/internal/redisscript"},
	"redlock/redlockprom":       {"redlock", "redlock/internal/layer", "redlock/internal/notice", "redlock/leader", "redlock/stampede", "redlock/taskqueue"},
	"redlock/redlockotel":       {"redlock", "redlock/internal/layer"},
	"redlock/redlockgocron":     {"clock", "redlock", "redlock/internal/layer"},
	"redlock/redlockhistory":    {"redlock"},
	"redlock/gateway":           {"clock", "redlock/..."},

	"chaos":                              {"clock", "quorum/quorumtest/faultproxy", "chaos/experiment", "chaos/judge", "chaos/load", "chaos/sim", "chaos/servers", "chaos/profile"},
	"chaos/experiment":                   {"clock", "quorum", "quorum/redisnode", "redlock", "redlock/fence", "redlock/stampede", "chaos/internal/...", "internal/sim/..."},
	"chaos/judge":                        {"chaos/experiment"},                // needs only the recorded history
	"chaos/attack":                       {},                                  // injects faults into a deployment that is already running
	"chaos/trace":                        {"chaos/experiment", "chaos/judge"}, // judges histories that any program has logged
	"chaos/load":                         {"chaos/experiment", "chaos/internal/...", "internal/sim/..."},
	"chaos/sim":                          {"clock", "quorum/...", "chaos/experiment", "chaos/internal/...", "internal/sim/..."},
	"chaos/servers":                      {"clock", "quorum/...", "chaos/experiment", "chaos/load", "chaos/clockshim", "chaos/trace", "chaos/internal/...", "internal/sim/..."},
	"chaos/profile":                      {"clock", "redlock", "chaos/experiment", "chaos/judge", "chaos/load", "chaos/sim", "chaos/internal/...", "internal/sim/..."},
	"chaos/clockshim":                    {testEnv}, // changes the clocks of child processes
	"chaos/upgrade/api":                  {},        // lists the exported API of packages
	"chaos/campaign":                     {"clock", "quorum/quorumtest/quantile", "redlock", "chaos", "chaos/experiment", "chaos/judge", "chaos/load", "chaos/trace", "chaos/internal/wait"},
	"chaos/failover":                     {},
	"chaos/trialreport":                  {}, // the results of chaos/failover, for benchmarks/publish
	"chaos/containers":                   {"clock", "quorum/...", "redlock/...", "chaos/experiment", "chaos/servers", "chaos/clockshim", "chaos/campaign", "chaos/internal/...", "internal/sim/..."},
	"chaos/containers/cmd/redlock-chaos": {"chaos/experiment", "chaos/judge", "chaos/servers", "chaos/campaign", "chaos/attack", "chaos/containers", "chaos/trace", "quorum/quorumtest/faultproxy"},
	"benchmarks":                         {"quorum/...", "redlock/...", "benchmarks/..."},
	"benchmarks/measure":                 {"clock", "quorum/..."},
	"benchmarks/lock":                    {"clock", "quorum/quorumtest/quantile", "quorum/...", "redlock", "benchmarks/measure", "benchmarks/internal/..."},
	"benchmarks/cache":                   {"clock", "redlock/...", "benchmarks/measure", "benchmarks/internal/..."},
	"benchmarks/queue":                   {"quorum/...", "redlock/...", "benchmarks/measure", "benchmarks/internal/..."},
	"benchmarks/election":                {"clock", "redlock/...", "benchmarks/measure", "benchmarks/internal/..."},
	"benchmarks/publish":                 {"redlock", "benchmarks/...", "chaos/campaign", "chaos/experiment", "chaos/judge", "chaos/trialreport"},
	"benchmarks/growth":                  {"redlock/...", "benchmarks/measure", "benchmarks/internal/must"},
	"benchmarks/peers":                   {"clock", "quorum/...", "redlock/...", "benchmarks/cache", "benchmarks/election", "benchmarks/lock", "benchmarks/measure", "benchmarks/queue", "benchmarks", "chaos/experiment"}, // runs the other libraries through the chaos harness
	"benchmarks/peers/chaos":             {},                                                                                                                                                                               // a standalone program, like one that a user would write
	"benchmarks/peers/timeline":          {"clock", "quorum/quorumtest/redisserver", "quorum/quorumtest/topology", "redlock", "benchmarks/measure", "benchmarks/internal/timeline"},
	"benchmarks/peers/bench":             {"benchmarks", "benchmarks/peers"},
	"benchmarks/peers/example":           {"benchmarks", "benchmarks/peers"},

	// The simulator, which the tests of every layer may use.
	"internal/sim/rng":       {},
	"internal/sim/machine":   {"clock"},
	"internal/sim/network":   {"chaos/experiment", "quorum/quorumtest/faultproxy", "internal/sim/rng"},
	"internal/sim/fakeredis": {"clock", "quorum/...", "internal/sim/..."},

	// The project's own checks.
	"internal/checks":              {},
	"internal/checks/change":       {},
	"internal/checks/gotest":       {},
	"internal/checks/checkouttest": {"quorum/quorumtest/testkit"},
	"internal/checks/affected":     {"internal/checks/change"},
	"internal/checks/mutants":      {"internal/checks/change", "internal/checks/gotest"},
	"internal/checks/repeat":       {"internal/checks/change", "internal/checks/gotest"},
	"internal/checks/upgrade":      {"redlock/..."}, // is also compiled against the previous release

	// The command: main imports one package per command, and those import the shared packages but never each other.
	"cmd/redlock":                  {"cmd/redlock/internal/..."},
	"cmd/redlock/internal/cli":     {"clock", "redlock"},
	"cmd/redlock/internal/clitest": {"quorum/quorumtest/testkit"},
	"cmd/redlock/internal/connect": {"clock", "quorum", "quorum/redisnode", "redlock", "redlock/gateway", cmdCLI},
	"cmd/redlock/internal/child":   {cmdCLI},
	"cmd/redlock/internal/run":     {"clock", "redlock", cmdCLI, cmdConnect, cmdChild},
	"cmd/redlock/internal/queue":   {"redlock/taskqueue", cmdCLI, cmdConnect},
	"cmd/redlock/internal/serve":   {"clock", "quorum/...", "redlock", "redlock/gateway", cmdCLI, cmdConnect},
	"cmd/redlock/internal/bench":   {"clock", "quorum", "quorum/quorumtest/histogram", "redlock", cmdCLI, cmdConnect},
	"cmd/redlock/internal/demo":    {"quorum/quorumtest/...", "redlock", "chaos/experiment", "chaos/judge", "chaos/servers", "chaos/sim", cmdCLI},
	"cmd/redlock/internal/inspect": {"clock", "quorum", "quorum/redisnode", "redlock", cmdCLI, cmdConnect},
	"cmd/redlock/internal/fleet":   {"clock", "quorum", "quorum/redisnode", "redlock", "redlock/reconfigure", cmdCLI, cmdConnect, cmdChild},

	// Example programs for users.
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
	"examples/scaleout":     {"redlock"},
	"examples/shards":       {"redlock"},
	"examples/sentinel":     {"redlock"},

	// Examples for other tools and libraries.
	"examples/anylock/fenced":           {"redlock", "redlock/redlockhistory"},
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

// withoutRedis lists the packages that must not import the Redis client, because their logic applies to any kind of node.
var withoutRedis = []string{"clock", "quorum", "quorum/memnode", "quorum/termmodel", "quorum/tokenmodel"}

// checkImports returns the violations of layering by one package. pkg is relative to the module, and imports are full import
// paths.
func checkImports(pkg string, imports []string) []string {
	place := pkg
	if _, listed := layering[pkg]; !listed {
		place, _, _ = strings.Cut(pkg, "/internal/")
	}
	allowed, known := layering[place]
	if !known && !slices.Contains(leaves, pkg) {
		return []string{fmt.Sprintf("package %s has no place in the architecture yet: "+
			"add it to layering in architecture_test.go with what it may import", pkg)}
	}
	var faults []string
	for _, imported := range imports {
		inner, ours := strings.CutPrefix(imported, module+"/")
		switch {
		case within(inner, place+"/internal"), slices.Contains(leaves, inner):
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

// A package below cmd/redlock that is missing from layering would inherit the rule for cmd/redlock, which may import every
// command.
func TestLayering_ListsEveryPackageOfTheCommand(t *testing.T) {
	t.Chdir(root)
	for pkg := range sourceImports(t) {
		if _, listed := layering[pkg]; within(pkg, "cmd/redlock") && !listed {
			t.Errorf("add %s to layering in architecture_test.go", pkg)
		}
	}
}

func TestLayering_AllowsEveryImport(t *testing.T) {
	t.Chdir(root)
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

// Lua scripts belong in quorum/redisnode. A script in package redlock would bypass the quorum engine, and with it the
// handling of late and lost replies.
func TestPackageRedlock_ContainsNoLuaScripts(t *testing.T) {
	t.Chdir(root)
	scripts, err := filepath.Glob("redlock/*.lua")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range scripts {
		t.Errorf("%s must move to quorum/redisnode, where all scripts of the lock are", file)
	}
}

// The layering test passes if checkImports reports nothing, so this test shows that checkImports can report each kind of
// violation.
func TestCheckImports_ReportsLayeringViolations(t *testing.T) {
	tests := map[string]struct {
		pkg     string
		imports []string
		want    string // part of the only fault; empty for none
	}{
		"the standard library":                           {"clock", []string{"time", "testing/synctest"}, ""},
		"a lower layer":                                  {"redlock", []string{module + "/quorum"}, ""},
		"a pattern covers its root":                      {"redlock/gateway", []string{module + "/redlock"}, ""},
		"a pattern covers what is below":                 {"cmd/redlock/internal/serve", []string{module + "/quorum/quorumtest/redisserver"}, ""},
		"redisnode may import go-redis":                  {"quorum/redisnode", []string{goRedis + "/v9"}, ""},
		"atomic may import go-redis":                     {"redlock/atomic", []string{goRedis + "/v9"}, ""},
		"a package may import its internal packages":     {"chaos", []string{module + "/chaos/internal/x"}, ""},
		"an internal package inherits its parent's rule": {"clock/internal/x", []string{module + "/quorum"}, "clock/internal/x imports quorum"},
		"a listed internal package has its own rule":     {"redlock/internal/layer", []string{module + "/redlock"}, ""},
		"a higher layer":                                 {"clock", []string{module + "/quorum"}, "clock imports quorum"},
		"a sibling package":                              {"quorum/memnode", []string{module + "/quorum/redisnode"}, "memnode imports quorum/redisnode"},
		"fence bypasses the lock":                        {"redlock/fence", []string{module + "/quorum"}, "fence imports quorum"},
		"redlock imports memnode":                        {"redlock", []string{module + "/quorum/memnode"}, "redlock imports quorum/memnode"},
		"redlock imports the chaos harness":              {"redlock", []string{module + "/chaos/experiment"}, "redlock imports chaos/experiment"},
		"the demo imports an unlisted chaos package":     {"cmd/redlock/internal/demo", []string{module + "/chaos/campaign"}, "demo imports chaos/campaign"},
		"a command imports another one":                  {"cmd/redlock/internal/run", []string{module + "/cmd/redlock/internal/serve"}, "run imports cmd/redlock/internal/serve"},
		"shared code imports a command":                  {"cmd/redlock/internal/child", []string{module + "/cmd/redlock/internal/run"}, "child imports cmd/redlock/internal/run"},
		"chaos imports benchmarks":                       {"chaos", []string{module + "/benchmarks"}, "chaos imports benchmarks"},
		"a name with an allowed prefix":                  {"chaos", []string{module + "/quorumx"}, "chaos imports quorumx"},
		"the engine imports go-redis":                    {"quorum", []string{goRedis + "/v9"}, "must not know Redis"},
		"the engine imports a subpackage of go-redis":    {"quorum", []string{goRedis + "/v9/auth"}, "must not know Redis"},
		"an unlisted package":                            {"redlock/semaphore", nil, "add it to layering"},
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
