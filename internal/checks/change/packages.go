package change

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// A Package is a package of the checkout.
type Package struct {
	// Dir is the package's folder, and Module is the folder of its module.
	Dir, Module string

	// onlyTests is true if the package has nothing but tests and documentation.
	onlyTests bool
}

// Packages returns the packages of all modules.
func Packages(ctx context.Context, root string) ([]Package, error) {
	listing, err := output(ctx, root, "go", "list", "-find", "-json=Dir,Module,GoFiles", "work")
	if err != nil {
		return nil, err
	}
	root, err = filepath.Abs(root)
	if err != nil {
		return nil, err
	}
	var packages []Package
	for decoder := json.NewDecoder(bytes.NewReader(listing)); decoder.More(); {
		var listed struct {
			Dir     string
			Module  struct{ Dir string }
			GoFiles []string
		}
		if err := decoder.Decode(&listed); err != nil {
			return nil, fmt.Errorf("reading the output of go list: %w", err)
		}
		dir, dirErr := filepath.Rel(root, listed.Dir)
		module, moduleErr := filepath.Rel(root, listed.Module.Dir)
		if dirErr != nil || moduleErr != nil || !filepath.IsLocal(dir) {
			return nil, fmt.Errorf("the package in %s is not part of the checkout in %s", listed.Dir, root)
		}
		packages = append(packages, Package{
			Dir: filepath.ToSlash(dir), Module: filepath.ToSlash(module),
			onlyTests: !slices.ContainsFunc(listed.GoFiles, func(name string) bool { return name != "doc.go" }),
		})
	}
	return packages, nil
}

// Edited returns those of all packages that have a changed file. A file belongs to the nearest package above it, so
// embedded scripts and test data count. A module's go.mod and go.sum belong to all its packages.
func (s *Set) Edited(all []Package) []Package {
	return slices.DeleteFunc(slices.Clone(all), func(p Package) bool { return len(s.filesOf(p, all)) == 0 })
}

// Affected returns the packages whose tests check the changed files. These are the [Set.Edited] packages, the parents of
// edited internal packages, and the packages directly below either that have only tests. Other importers are left out,
// because for the core they are the whole project.
func (s *Set) Affected(all []Package) []Package {
	edited, codeChanged := s.Edited(all), make(map[string]bool)
	for _, p := range edited {
		if !p.onlyTests && slices.ContainsFunc(s.filesOf(p, all), isCode) {
			owner, _, _ := strings.Cut(p.Dir, "/internal/")
			codeChanged[p.Dir], codeChanged[owner] = true, true
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(p Package) bool {
		parent := above(p.Dir, all)
		testsChangedCode := p.onlyTests && parent.Module == p.Module && codeChanged[parent.Dir]
		return !slices.Contains(edited, p) && !codeChanged[p.Dir] && !testsChangedCode
	})
}

func isCode(file string) bool {
	return !strings.HasSuffix(file, "_test.go") && path.Ext(file) != ".md" && !strings.Contains(file, "/testdata/")
}

// filesOf returns the changed files that belong to p.
func (s *Set) filesOf(p Package, all []Package) []string {
	return slices.DeleteFunc(slices.Clone(s.files), func(file string) bool {
		switch {
		case file == path.Join(p.Module, "go.mod"), file == path.Join(p.Module, "go.sum"):
			return false
		case p.Dir == ".": // otherwise the root package would own every page and script
			return path.Dir(file) != "." || path.Ext(file) != ".go"
		default:
			return !strings.HasPrefix(file, p.Dir+"/") || above(file, all) != p
		}
	})
}

// above returns the nearest package above a file or folder, other than the root package. It returns the zero Package if
// there is none.
func above(name string, all []Package) Package {
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if i := slices.IndexFunc(all, func(p Package) bool { return p.Dir == dir }); i >= 0 {
			return all[i]
		}
	}
	return Package{}
}
