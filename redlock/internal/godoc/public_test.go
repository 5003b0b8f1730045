package godoc_test

import (
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// publicFiles parses the Go files of all packages that other modules can import, and groups them by directory. If tests is
// true, it returns the test files that contain examples. Otherwise it returns the files that are not tests.
func publicFiles(t *testing.T, tests bool) map[string][]*ast.File {
	t.Helper()
	files := make(map[string][]*ast.File)
	for _, file := range publicGoFiles(t) {
		if strings.HasSuffix(file, "_test.go") != tests {
			continue
		}
		source := readText(t, file)
		if tests && !strings.Contains(source, "\nfunc Example") {
			continue
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), file, source, parser.ParseComments)
		testkit.Must(t, err)
		if parsed.Name.Name != "main" {
			files[path.Dir(file)] = append(files[path.Dir(file)], parsed)
		}
	}
	return files
}

func TestPublicPackages_HaveOnePackageComment(t *testing.T) {
	for dir, files := range publicFiles(t, false) {
		overviews := slices.DeleteFunc(files, func(f *ast.File) bool { return f.Doc == nil })
		if len(overviews) != 1 || !strings.HasPrefix(overviews[0].Doc.Text(), "Package "+overviews[0].Name.Name+" ") {
			t.Errorf(`%s has %d package comments, want one that starts with "Package NAME"`, dir, len(overviews))
		}
	}
}

// go doc shows neither the fields nor the methods of an alias, and pkg.go.dev hides internal packages. So an exported alias
// must refer to a public type. Under redlock/, the alias's comment must also name that type and all its fields.
func TestExportedAliases_ReferToDocumentedPublicTypes(t *testing.T) {
	sources, checked := newSources(), 0
	sources.skipBodies = true
	for dir, files := range publicFiles(t, false) {
		for _, file := range files {
			for name, comment := range exportedAliases(file) {
				checked++
				target := aliasTarget(t, sources, dir, name)
				if target == nil {
					continue
				}
				if !target.Exported() || strings.Contains(target.Pkg().Path(), "/internal/") {
					t.Errorf("%s.%s is an alias of a type that users cannot look up: declare the type in %[1]s", dir, name)
				} else if missing := unmentioned(target, comment); within(dir, "redlock") && len(missing) > 0 {
					t.Errorf("the comment of the alias %s.%s does not mention %s", dir, name, strings.Join(missing, ", "))
				}
			}
		}
	}
	if checked == 0 {
		t.Error("found no alias at all, so this test tests nothing")
	}
}

// exportedAliases returns the doc comments of a file's exported aliases, by name.
func exportedAliases(file *ast.File) map[string]string {
	aliases := make(map[string]string)
	for _, decl := range file.Decls {
		if decl, is := decl.(*ast.GenDecl); is && decl.Tok == token.TYPE {
			for _, spec := range decl.Specs {
				if spec := spec.(*ast.TypeSpec); spec.Assign.IsValid() && spec.Name.IsExported() {
					aliases[spec.Name.Name] = decl.Doc.Text() + spec.Doc.Text()
				}
			}
		}
	}
	return aliases
}

// aliasTarget returns the type of this project that an alias stands for, or nil if it stands for another kind of type.
func aliasTarget(t *testing.T, sources *sources, dir, name string) *types.TypeName {
	t.Helper()
	pkg, err := sources.Import(module + "/" + dir)
	testkit.Must(t, err)
	if named, is := types.Unalias(pkg.Scope().Lookup(name).Type()).(*types.Named); is {
		return named.Obj()
	}
	return nil
}

// unmentioned returns what is missing from comment, out of a doc link to target and the names of target's exported fields.
func unmentioned(target *types.TypeName, comment string) (missing []string) {
	if link := "[" + target.Pkg().Name() + "." + target.Name() + "]"; !strings.Contains(comment, link) {
		missing = append(missing, link)
	}
	if structure, is := target.Type().Underlying().(*types.Struct); is {
		for field := range structure.Fields() {
			if field.Exported() && !regexp.MustCompile(`\b`+field.Name()+`\b`).MatchString(comment) {
				missing = append(missing, field.Name())
			}
		}
	}
	return missing
}

// pkg.go.dev shows an example as a complete program only if everything that it uses is declared in its own file. Examples
// under redlock/ must also connect as an application does, without importing the quorum packages.
func TestExamples_AreSelfContainedPrograms(t *testing.T) {
	byDir := publicFiles(t, true)
	if len(byDir) == 0 {
		t.Fatal("found no example at all, so this test tests nothing")
	}
	for _, dir := range slices.Sorted(maps.Keys(byDir)) {
		for _, example := range doc.Examples(byDir[dir]...) {
			if example.Play == nil {
				t.Errorf("%s: Example%s is not a complete program: it uses a declaration of another file", dir, example.Name)
				continue
			}
			for _, imported := range example.Play.Imports {
				name := strings.Trim(imported.Path.Value, `"`)
				if strings.Contains(name, "/internal/") || within(dir, "redlock") && within(name, module+"/quorum") {
					t.Errorf("%s: Example%s imports %s; connect with redlock.Open instead", dir, example.Name, name)
				}
			}
		}
	}
}
