package godoc_test

import (
	"errors"
	"go/ast"
	"go/build"
	"go/constant"
	"go/doc"
	"go/parser"
	"go/printer"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// isReferenced reports whether the package with an import path has a reference page.
func isReferenced(path string) bool {
	return slices.ContainsFunc(referencePackages, func(p referencePackage) bool { return module+"/"+p.dir == path })
}

// timeStub is the part of package time that the project's constants need.
const timeStub = `package time
type Duration int64
const (
	Nanosecond Duration = 1
	Microsecond = 1000 * Nanosecond
	Millisecond = 1000 * Microsecond
	Second = 1000 * Millisecond
	Minute = 60 * Second
	Hour = 60 * Minute
)`

// sources type-checks the packages of this repository without loading their external dependencies. This takes only a
// fraction of a second, and is enough to evaluate constants and to find the functions that accept each option.
type sources struct {
	positions *token.FileSet
	packages  map[string]*sourcePackage // by import path
	// skipBodies saves time if only declarations are needed.
	skipBodies bool
}

// A sourcePackage is a parsed and type-checked package.
type sourcePackage struct {
	sources *sources
	files   []*ast.File
	types   *types.Package
	info    *types.Info
	doc     *doc.Package
}

func newSources() *sources {
	return &sources{positions: token.NewFileSet(), packages: make(map[string]*sourcePackage)}
}

// load returns the package in dir, with its documentation.
func (s *sources) load(t *testing.T, dir string) *sourcePackage {
	t.Helper()
	if _, err := s.Import(module + "/" + dir); err != nil {
		t.Fatal(err)
	}
	p := s.packages[module+"/"+dir]
	var err error
	if p.doc, err = doc.NewFromFiles(s.positions, p.files, p.types.Path(), doc.AllDecls|doc.PreserveAST); err != nil {
		t.Fatal(err)
	}
	p.doc.Types = slices.DeleteFunc(p.doc.Types, func(typ *doc.Type) bool { return !token.IsExported(typ.Name) })
	return p
}

// Import implements [types.Importer].
func (s *sources) Import(path string) (*types.Package, error) {
	if p := s.packages[path]; p != nil {
		return p.types, nil
	}
	files, err := s.parse(path)
	if err != nil {
		return nil, err
	}
	p := &sourcePackage{sources: s, files: files, info: &types.Info{
		Types: make(map[ast.Expr]types.TypeAndValue), Uses: make(map[*ast.Ident]types.Object),
	}}
	config := types.Config{Importer: s, IgnoreFuncBodies: s.skipBodies || !isReferenced(path), Error: func(error) {}} // type errors are ignored, because dependencies are not loaded
	p.types, _ = config.Check(path, s.positions, files, p.info)
	s.packages[path] = p
	return p.types, nil
}

func (s *sources) parse(path string) ([]*ast.File, error) {
	if path == "time" {
		file, err := parser.ParseFile(s.positions, "time.go", timeStub, 0)
		return []*ast.File{file}, err
	}
	dir, ours := strings.CutPrefix(path, module+"/")
	if !ours {
		return nil, errors.New("not in this repository")
	}
	found, err := build.ImportDir(dir, 0)
	if err != nil {
		return nil, err
	}
	files := make([]*ast.File, len(found.GoFiles))
	for i, name := range found.GoFiles {
		if files[i], err = parser.ParseFile(s.positions, filepath.Join(dir, name), nil, parser.ParseComments); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// typeNamed returns the exported type with that name, or nil.
func (p *sourcePackage) typeNamed(name string) *doc.Type {
	if i := slices.IndexFunc(p.doc.Types, func(typ *doc.Type) bool { return typ.Name == name }); i >= 0 {
		return p.doc.Types[i]
	}
	return nil
}

// An option is an exported function such as WithTTL. kind is the option type that the function returns.
type option struct {
	*doc.Func
	kind *doc.Type
}

// options returns all options of the package, sorted by name.
func (p *sourcePackage) options() (options []option) {
	for _, kind := range p.doc.Types {
		for _, f := range kind.Funcs {
			if strings.HasSuffix(kind.Name, "Option") && token.IsExported(f.Name) {
				options = append(options, option{f, kind})
			}
		}
	}
	slices.SortFunc(options, func(a, b option) int { return strings.Compare(a.Name, b.Name) })
	return options
}

// acceptors returns the exported functions and methods whose variadic parameter accepts options of a kind.
func (p *sourcePackage) acceptors(kind *doc.Type) (names []string) {
	given := p.types.Scope().Lookup(kind.Name).Type()
	for _, file := range p.files {
		for _, decl := range file.Decls {
			f, isFunc := decl.(*ast.FuncDecl)
			if !isFunc || !f.Name.IsExported() || len(f.Type.Params.List) == 0 {
				continue
			}
			last, variadic := f.Type.Params.List[len(f.Type.Params.List)-1].Type.(*ast.Ellipsis)
			if !variadic || p.typeNamed(types.ExprString(last.Elt)) == nil || !types.AssignableTo(given, p.info.TypeOf(last.Elt)) {
				continue
			}
			name := f.Name.Name
			if f.Recv != nil {
				receiver, _, _ := strings.Cut(types.ExprString(f.Recv.List[0].Type), "[")
				name = strings.TrimPrefix(receiver, "*") + "." + name
			}
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func (p *sourcePackage) signature(f *ast.FuncDecl) string {
	var text strings.Builder
	_ = printer.Fprint(&text, token.NewFileSet(), &ast.FuncDecl{Name: f.Name, Type: f.Type}) // a Builder does not fail
	return text.String()
}

// lookup returns a constant of the package with the import path, or of this package if path is "". It returns nil if the
// name is not a constant.
func (p *sourcePackage) lookup(path, name string) *types.Const {
	if path != "" {
		if p = p.sources.packages[path]; p == nil {
			return nil
		}
	}
	c, _ := p.types.Scope().Lookup(name).(*types.Const)
	return c
}

// constant returns the value of a constant as text, or "" if there is no such constant or it belongs to an enumeration.
func (p *sourcePackage) constant(path, name string) string {
	if c := p.lookup(path, name); c != nil {
		return formatConstant(c.Type(), c.Val())
	}
	return ""
}

func formatConstant(typ types.Type, value constant.Value) string {
	n, _ := constant.Int64Val(constant.ToInt(value))
	_, isBasic := typ.(*types.Basic)
	switch {
	case typ.String() == "time.Duration":
		text := strings.Replace(time.Duration(n).String(), "m0s", "m", 1)
		return strings.Replace(text, "h0m", "h", 1)
	case !isBasic:
		return ""
	case n >= 1<<20 && n%(1<<20) == 0:
		return strconv.FormatInt(n>>20, 10) + " MiB"
	}
	return value.String()
}

// A declaredValue is an exported constant or variable.
type declaredValue struct {
	name, comment string
	value         ast.Expr // nil if the declaration has none
}

func declaredValues(groups []*doc.Value) (values []declaredValue) {
	for _, group := range groups {
		for _, spec := range group.Decl.Specs {
			spec := spec.(*ast.ValueSpec)
			v := declaredValue{name: spec.Names[0].Name, comment: spec.Doc.Text()}
			if len(group.Decl.Specs) == 1 && v.comment == "" {
				v.comment = group.Doc
			}
			if len(spec.Values) > 0 {
				v.value = spec.Values[0]
			}
			if token.IsExported(v.name) {
				values = append(values, v)
			}
		}
	}
	return values
}

// exportedFields returns the exported fields of a struct type, and none for any other type.
func exportedFields(typ *doc.Type) (fields []*ast.Field) {
	if structure, is := typ.Decl.Specs[0].(*ast.TypeSpec).Type.(*ast.StructType); is {
		for _, field := range structure.Fields.List {
			if len(field.Names) > 0 && field.Names[0].IsExported() {
				fields = append(fields, field)
			}
		}
	}
	return fields
}
