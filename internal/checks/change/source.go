package change

import (
	"go/ast"
	"go/parser"
	"go/scanner"
	"go/token"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// A declaration is a top-level function, method, type, variable or constant in a test file.
type declaration struct {
	name, file string
	isTest     bool
	// code is the declaration without its comments and layout, which do not change what a test does.
	code string
	// identifiers are all names that occur in the declaration.
	identifiers map[string]bool
}

// declarations are the declarations in some test files, by name. Methods of different types can share a name.
type declarations map[string][]*declaration

// testName matches the names that go test accepts for a test function.
var testName = regexp.MustCompile(`^Test($|\P{Ll})`)

func (all declarations) addFile(path string, source []byte) error {
	file, err := parser.ParseFile(token.NewFileSet(), path, source, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	add := func(name *ast.Ident, node ast.Node, isTest bool) {
		d := scan(source[node.Pos()-file.FileStart : node.End()-file.FileStart])
		d.name, d.file, d.isTest = name.Name, path, isTest
		all[d.name] = append(all[d.name], d)
	}
	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.File, *ast.GenDecl:
			return true
		case *ast.FuncDecl:
			add(node.Name, node, node.Recv == nil && node.Name.Name != "TestMain" && testName.MatchString(node.Name.Name))
		case *ast.TypeSpec:
			add(node.Name, node, false)
		case *ast.ValueSpec:
			for _, name := range node.Names {
				add(name, node, false)
			}
		}
		return false
	})
	delete(all, "_")
	return nil
}

// scan returns a declaration with the code and the identifiers of source.
func scan(source []byte) *declaration {
	d := &declaration{identifiers: map[string]bool{}}
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), source, nil, 0)
	var code strings.Builder
	for _, kind, text := s.Scan(); kind != token.EOF; _, kind, text = s.Scan() {
		if kind == token.IDENT {
			d.identifiers[text] = true
		}
		if kind != token.SEMICOLON {
			code.WriteString(kind.String() + " " + text + " ")
		}
	}
	d.code = code.String()
	return d
}

// tests returns the test functions, sorted by name.
func (all declarations) tests() []*declaration {
	var tests []*declaration
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if all[name][0].isTest {
			tests = append(tests, all[name][0])
		}
	}
	return tests
}

// usedBy returns d and all declarations that d uses, directly or indirectly. It goes by names and not by types, so it can
// return too many declarations. At worst, a test is then repeated without need.
func (all declarations) usedBy(d *declaration) []*declaration {
	used, seen := []*declaration{d}, map[string]bool{d.name: true}
	for i := 0; i < len(used); i++ {
		for name := range used[i].identifiers {
			if !seen[name] {
				seen[name] = true
				used = append(used, all[name]...)
			}
		}
	}
	return used
}

// contains reports whether a declaration has the same name and code as d.
func (all declarations) contains(d *declaration) bool {
	return slices.ContainsFunc(all[d.name], func(other *declaration) bool { return other.code == d.code })
}
