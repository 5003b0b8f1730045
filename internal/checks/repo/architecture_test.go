// This file checks which package of the library may import which.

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

const goRedis = "github.com/redis/go-redis"

// library lists the folders that programs import, and whose imports are checked. The command, the examples and the test tools may
// import anything.
var library = []string{"clock/...", "quorum/...", "redlock/..."}

// leaves are the packages that import nothing from this project, and that every package may import.
var leaves = []string{"redlock/safetext", "internal/advice", "internal/backoff", "internal/plurality", "internal/starvation", "internal/survey", "internal/usercode"}

// layering maps each package of the library to the project's packages that it may import. "x/..." stands for x and all
// packages below it. A package in x/internal follows the rule for x, unless it is listed itself. Test files may import
// anything.
//
// Lower layers never import higher ones: clock does not depend on nodes, the quorum engine does not depend on Redis, and the
// lock does not depend on the packages that are built on it.
var layering = map[string][]string{
	"clock":             {},
	"quorum":            {"clock"},
	"quorum/memnode":    {"clock", "quorum", "quorum/internal/needs", "quorum/internal/rules"},
	"quorum/redisnode":  {"clock", "quorum"},
	"quorum/termmodel":  {"quorum", "quorum/internal/grouprules"},
	"quorum/tokenmodel": {"quorum/internal/rules"},

	// The safety rules depend on nothing that does I/O.
	"quorum/internal/rules":      {"clock", "quorum/internal/nodeclock"},
	"quorum/internal/needs":      {"quorum", "quorum/internal/rules"},
	"quorum/internal/grouprules": {"quorum", "quorum/internal/needs"},

	// The parts of the cache that do not depend on the type of its values.
	"redlock/stampede/internal/format": {},
	"redlock/stampede/internal/memory": {"clock"},
	"redlock/stampede/internal/transport": {
		"clock", "redlock/internal/layer", "redlock/internal/redisscript", "redlock/stampede/internal/format", "redlock/stampede/internal/memory",
	},

	"redlock/internal/callbacks": {},
	"redlock/internal/schedule":  {"clock", "quorum"},
	"redlock/internal/permits":   {"clock", "quorum", "redlock/internal/waiting"},
	"redlock":                    {"clock", "quorum", "quorum/redisnode"},

	// The parts of a Redis node. None imports package redisnode, which assembles them.
	"quorum/redisnode/internal/lookup":  {},
	"quorum/redisnode/internal/dial":    {"quorum/redisnode/internal/lookup"},
	"quorum/redisnode/internal/lua":     {},
	"quorum/redisnode/internal/wire":    {"clock", "quorum", "quorum/internal/needs", "quorum/internal/grouprules", "quorum/redisnode/internal/lua"},
	"quorum/redisnode/internal/explain": {"quorum", "quorum/internal/grouprules", "quorum/redisnode/internal/wire", "quorum/redisnode/internal/dial", "quorum/redisnode/internal/lookup"},
	"quorum/redisnode/internal/conn":    {"clock", "quorum/redisnode/internal/wire", "quorum/redisnode/internal/explain", "quorum/redisnode/internal/dial", "quorum/redisnode/internal/lookup"},
	"quorum/redisnode/internal/pubsub":  {"clock", "quorum", "quorum/redisnode/internal/wire", "quorum/redisnode/internal/conn"},
	"quorum/redisnode/internal/upstream": {
		"clock", "quorum/internal/grouprules", "quorum/redisnode/internal/wire", "quorum/redisnode/internal/explain",
		"quorum/redisnode/internal/conn", "quorum/redisnode/internal/dial", "quorum/redisnode/internal/lookup",
	},
	"quorum/redisnode/internal/pipe": {
		"clock", "quorum", "quorum/internal/needs", "quorum/internal/grouprules", "quorum/redisnode/internal/lua",
		"quorum/redisnode/internal/wire", "quorum/redisnode/internal/explain", "quorum/redisnode/internal/conn",
		"quorum/redisnode/internal/upstream", "quorum/redisnode/internal/dial", "quorum/redisnode/internal/lookup",
	},

	// Code for operators is kept apart from the code that acquires locks.
	"quorum/redisnode/internal/operator": {"clock", "quorum", "quorum/redisnode/internal/lookup"},
	"redlock/internal/doctor":            {"clock", "quorum"},

	// For the tests of the packages that are built on the lock.
	"redlock/internal/layer/layertest": {"quorum/quorumtest/...", "redlock"},

	// The packages that are built on the lock use its public API, like any other program.
	"redlock/internal/locktest": {"quorum/quorumtest/testkit", "redlock"},
	"redlock/internal/layer":    {"quorum", "redlock", "redlock/internal/callbacks", "redlock/internal/notice"}, // code that these packages share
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

func TestLayering_AllowsEveryImport(t *testing.T) {
	t.Chdir(root)
	imports := sourceImports(t)
	if len(imports) == 0 {
		t.Fatal("found no package at all, so this test tests nothing")
	}
	for _, pkg := range slices.Sorted(maps.Keys(imports)) {
		if checked := covers(library, pkg) || slices.Contains(leaves, pkg); !checked || within(pkg, "quorum/quorumtest") {
			continue
		}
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
