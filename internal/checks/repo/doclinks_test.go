package repo_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// docLink matches the syntax of a link in a doc comment: [Name], [Type.Method] or [pkg.Name].
var docLink = regexp.MustCompile(`\[\*?((?:[a-z]\w*\.)?[A-Z]\w*(?:\.[A-Z]\w*)?)\]`)

// Renaming an identifier can leave broken links to it in doc comments. Links to other modules are not checked.
func TestDocLinks_NameExistingIdentifiers(t *testing.T) {
	t.Chdir(root)
	parsed := parsePackages(t)
	exported := make(map[string]map[string]bool) // by package name, as in [pkg.Name]
	for _, p := range parsed {
		exported[p.name] = p.symbols
	}
	for _, p := range parsed {
		for _, text := range p.comments {
			for _, link := range docLink.FindAllStringSubmatch(text, -1) {
				name, symbols := link[1], p.symbols
				if pkg, rest, qualified := strings.Cut(name, "."); qualified && strings.ToLower(pkg) == pkg {
					name, symbols = rest, exported[pkg]
				}
				usage := strings.ToUpper(name) == name // an optional argument, as in LOCK.ACQUIRE name owner ttl_ms [RENEW]
				if symbols != nil && !symbols[name] && !usage {
					t.Errorf("package %s: the link [%s] has no target, in\n%s", p.dir, link[1], text)
				}
			}
		}
	}
}

// A parsedPackage has the identifiers and the comments of a package.
type parsedPackage struct {
	dir, name string
	symbols   map[string]bool // Name, Type.Method and Type.Field
	comments  []string
}

func parsePackages(t *testing.T) (parsed []*parsedPackage) {
	t.Helper()
	byDir := make(map[string]*parsedPackage)
	err := filepath.WalkDir(".", func(file string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || filepath.Ext(file) != ".go" || strings.HasSuffix(file, "_test.go") {
			return err
		}
		tree, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ParseComments)
		if err != nil {
			return err
		}
		p := byDir[filepath.Dir(file)]
		if p == nil {
			p = &parsedPackage{dir: filepath.Dir(file), name: tree.Name.Name, symbols: make(map[string]bool)}
			byDir[p.dir], parsed = p, append(parsed, p)
		}
		p.read(tree)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return parsed
}

func (p *parsedPackage) read(tree *ast.File) {
	for _, group := range tree.Comments {
		for paragraph := range strings.SplitSeq(group.Text(), "\n\n") {
			if !strings.HasPrefix(paragraph, "\t") { // indented paragraphs are code blocks
				p.comments = append(p.comments, paragraph)
			}
		}
	}
	for _, decl := range tree.Decls {
		switch decl := decl.(type) {
		case *ast.FuncDecl:
			name := decl.Name.Name
			if decl.Recv != nil {
				name = receiver(decl.Recv.List[0].Type) + "." + name
			}
			p.symbols[name] = true
		case *ast.GenDecl:
			for _, spec := range decl.Specs {
				p.declare(spec)
			}
		}
	}
}

func (p *parsedPackage) declare(spec ast.Spec) {
	switch spec := spec.(type) {
	case *ast.ValueSpec:
		for _, name := range spec.Names {
			p.symbols[name.Name] = true
		}
	case *ast.TypeSpec:
		p.symbols[spec.Name.Name] = true
		var members *ast.FieldList
		switch of := spec.Type.(type) {
		case *ast.StructType:
			members = of.Fields
		case *ast.InterfaceType:
			members = of.Methods
		default:
			return
		}
		for _, member := range members.List {
			for _, name := range member.Names {
				p.symbols[spec.Name.Name+"."+name.Name] = true
			}
		}
	}
}

// receiver returns the name of a method's receiver type.
func receiver(expr ast.Expr) string {
	switch expr := expr.(type) {
	case *ast.StarExpr:
		return receiver(expr.X)
	case *ast.IndexExpr:
		return receiver(expr.X)
	case *ast.Ident:
		return expr.Name
	}
	return ""
}
