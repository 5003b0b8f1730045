package usertest

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// A Parameter selects entry points by the type of a parameter, as the source spells it.
type Parameter func(typ string) bool

var (
	memoryType = regexp.MustCompile(`^(\.{3})?(string|any)$|^\[\]`)
	codeType   = regexp.MustCompile(`^func\(|^(\w+\.)?(Work|Loader|BatchLoader|Handler|Codec|Schedule|Hooks)(\[\w+\])?$|^(\*slog\.Logger|io\.Writer|error)$`)
)

// TakesMemory selects strings and slices.
func TakesMemory(typ string) bool { return memoryType.MatchString(typ) }

// TakesCode selects functions, hooks, codecs, loggers and errors.
func TakesCode(typ string) bool { return codeType.MatchString(typ) }

// TakesContext selects contexts.
func TakesContext(typ string) bool { return typ == "context.Context" }

// Uncovered returns the exported functions and methods of the packages in dirs that have such a parameter, also as a field of a
// struct, and that no row names. A row's name begins with the entry points that it covers, as in "redlock.Locker.Do redlock.WithHolder",
// and may go on after a colon.
func Uncovered(rows []string, takes Parameter, dirs ...string) (missing []string, err error) {
	var covered []string
	for _, row := range rows {
		names, _, _ := strings.Cut(row, ":")
		covered = append(covered, strings.Fields(names)...)
	}
	for _, dir := range dirs {
		p, err := parse(dir)
		if err != nil {
			return nil, err
		}
		for name, function := range p.functions {
			if p.has(function.Params, takes) && !slices.Contains(covered, name) {
				missing = append(missing, name)
			}
		}
	}
	slices.Sort(missing)
	return missing, nil
}

// A source holds the exported declarations of a package.
type source struct {
	functions map[string]*ast.FuncType
	structs   map[string]*ast.StructType
}

func parse(dir string) (source, error) {
	p := source{make(map[string]*ast.FuncType), make(map[string]*ast.StructType)}
	paths, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil || len(paths) == 0 {
		return p, fmt.Errorf("no Go files in %s", dir)
	}
	for _, path := range slices.DeleteFunc(paths, func(path string) bool { return strings.HasSuffix(path, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return p, err
		}
		ast.FileExports(file)
		ast.Inspect(file, func(node ast.Node) bool { return p.add(file.Name.Name, node) })
	}
	return p, nil
}

// add records node if it declares a function or a struct, and reports whether its children may.
func (p source) add(pkg string, node ast.Node) bool {
	switch node := node.(type) {
	case *ast.TypeSpec:
		if fields, is := node.Type.(*ast.StructType); is {
			p.structs[node.Name.Name] = fields
		}
	case *ast.FuncDecl:
		if node.Recv == nil {
			p.functions[pkg+"."+node.Name.Name] = node.Type
			return false
		}
		receiver, _, _ := strings.Cut(strings.TrimPrefix(types.ExprString(node.Recv.List[0].Type), "*"), "[")
		if token.IsExported(receiver) && !strings.HasSuffix(receiver, "Error") {
			p.functions[pkg+"."+receiver+"."+node.Name.Name] = node.Type
		}
		return false
	}
	return true
}

func (p source) has(fields *ast.FieldList, takes Parameter) bool {
	return slices.ContainsFunc(fields.List, func(field *ast.Field) bool {
		typ := types.ExprString(field.Type)
		return takes(typ) || p.structs[typ] != nil && p.has(p.structs[typ].Fields, takes)
	})
}
