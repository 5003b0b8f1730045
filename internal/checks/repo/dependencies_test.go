package repo_test

import (
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/doctest"
)

const dependenciesFile = testdata + "/redlock-deps.golden"

// A program that imports package redlock also gets these modules, in these versions. The list is a golden file, so that
// every change of it is deliberate. Accept a change with `make golden`.
func TestLockDependencies(t *testing.T) {
	t.Chdir(root)
	doctest.Golden(t, dependenciesFile, lockDependencies(t))
}

// lockDependencies returns the modules that package redlock depends on, one "path version" per line. It asks for one fixed
// platform, because some modules are needed on only one system. It turns the workspace off, because the other modules would
// raise the versions.
func lockDependencies(t *testing.T) string {
	t.Helper()
	// Reading go.mod makes go test discard its cached result when that file changes. The cache tracks only files that the
	// test itself opens, not those that go list reads.
	if _, err := os.ReadFile("go.mod"); err != nil {
		t.Fatal(err)
	}
	const line = "{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}}{{end}}{{end}}"
	list := exec.CommandContext(t.Context(), "go", "list", "-deps", "-f", line, "./redlock")
	list.Env = append(os.Environ(), "GOWORK=off", "GOOS=linux", "GOARCH=amd64")
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		t.Fatalf("%v: %v", list, err)
	}
	modules := make(map[string]bool)
	for module := range strings.Lines(string(out)) {
		if module != "\n" {
			modules[module] = true
		}
	}
	return strings.Join(slices.Sorted(maps.Keys(modules)), "")
}
