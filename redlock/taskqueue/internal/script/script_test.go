package script

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"strings"
	"testing"
)

// Scripts are built at first use, so a misspelled file name would otherwise show only when that script runs. Every string in
// the package's variables is the name of a script, if it is the first argument of a call, or else the name of a library.
func TestScripts_NameOnlyExistingFiles(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "script.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	isScript := make(map[ast.Expr]bool)
	for _, decl := range file.Decls {
		if group, is := decl.(*ast.GenDecl); !is || group.Tok != token.VAR {
			continue
		}
		for node := range ast.Preorder(decl) {
			switch node := node.(type) {
			case *ast.CallExpr:
				isScript[node.Args[0]] = true
			case *ast.BasicLit:
				path := strings.Trim(node.Value, `"`) + ".lua"
				if !isScript[node] {
					path = "lib/" + path
				}
				if _, err := fs.Stat(sources, path); err != nil {
					t.Error(err)
				}
			}
		}
	}
	if len(isScript) == 0 {
		t.Error("found no script in script.go")
	}
}
