//go:build !race

// The race detector would make this test six times as slow, so make lint runs it instead of make test-long.

package repo_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A listedPackage is the output of go list for one package.
type listedPackage struct {
	ImportPath, Dir string
	GoFiles         []string
	ImportMap       map[string]string // maps import paths to vendored packages
	Standard        bool
}

// The command and the library must compile for each operating system that make dist builds for, and for a 32-bit
// architecture. The test only type-checks them, which finds overflowing constants and missing system functions in seconds
// instead of minutes.
func TestProveOtherSystems(t *testing.T) {
	for _, system := range []string{"linux/386", "darwin/arm64", "windows/amd64", "freebsd/amd64"} {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			for _, err := range typeErrors(t, system) {
				t.Error(err)
			}
		})
	}
}

// typeErrors type-checks the command, the library and all their imports for system, which has the form GOOS/GOARCH.
func typeErrors(t *testing.T, system string) (faults []error) {
	t.Helper()
	goos, arch, _ := strings.Cut(system, "/")
	list := exec.Command("go", "list", "-deps", "-json=ImportPath,Dir,GoFiles,ImportMap,Standard",
		"./cmd/redlock", "./clock/...", "./quorum/...", "./redlock/...")
	list.Dir = root
	list.Env = append(os.Environ(), "GOOS="+goos, "GOARCH="+arch, "CGO_ENABLED=0", "GOFLAGS=", "GOWORK=off")
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	checked := map[string]*types.Package{"unsafe": types.Unsafe}
	for packages := json.NewDecoder(bytes.NewReader(out)); ; { // go list prints each package after its imports
		var p listedPackage
		if err := packages.Decode(&p); errors.Is(err, io.EOF) {
			return faults
		} else if err != nil {
			t.Fatal(err)
		}
		if p.ImportPath == "unsafe" {
			continue
		}
		files := token.NewFileSet()
		var parsed []*ast.File
		for _, name := range p.GoFiles {
			file, err := parser.ParseFile(files, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			parsed = append(parsed, file)
		}
		conf := types.Config{
			Sizes: types.SizesFor("gc", arch), IgnoreFuncBodies: p.Standard,
			Error: func(err error) { faults = append(faults, err) },
			Importer: importer(func(path string) (*types.Package, error) {
				if vendored, is := p.ImportMap[path]; is {
					path = vendored
				}
				if found := checked[path]; found != nil {
					return found, nil
				}
				return nil, fmt.Errorf("%s is not listed", path)
			}),
		}
		checked[p.ImportPath], _ = conf.Check(p.ImportPath, files, parsed, nil) // conf.Error collects the errors
	}
}

// An importer adapts a function to [types.Importer].
type importer func(path string) (*types.Package, error)

func (f importer) Import(path string) (*types.Package, error) { return f(path) }
