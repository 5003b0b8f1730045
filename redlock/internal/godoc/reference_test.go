package godoc_test

import (
	"fmt"
	"go/ast"
	"go/doc"
	"go/types"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/doctest"
)

// A referencePackage is a package that gets a page docs/reference/go-NAME.md.
type referencePackage struct {
	dir, about string
	events     []string // the types that callbacks other than Hooks receive
}

var referencePackages = []referencePackage{
	{dir: "redlock", about: "The distributed lock"},
	{dir: "redlock/fence", about: "Fencing checks for SQL, Redis and HTTP"},
	{dir: "redlock/leader", about: "Leader election", events: []string{"Ended", "Change"}},
	{dir: "redlock/stampede", about: "A cache with stampede protection"},
	{dir: "redlock/taskqueue", about: "A task queue with at-least-once delivery"},
	{dir: "redlock/gateway", about: "A Redis-protocol server for other languages"},
	{dir: "redlock/atomic", about: "Counters, rate limits and stock reservation"},
	{dir: "redlock/redlockgocron", about: "Scheduled jobs with gocron"},
	{dir: "redlock/redlockprom", about: "Prometheus metrics"},
	{dir: "redlock/redlockotel", about: "OpenTelemetry spans and metrics"},
}

const generatedNotice = "<!-- Generated from Go declarations and comments by TestReferenceGo. To update:\n" +
	"REDLOCK_UPDATE=1 go test -run TestReferenceGo ./redlock/internal/godoc -->\n\n"

const referenceIndex = `# Go reference

These pages list every option with its default, every error, and every hook with the fields of its event. For functions and
methods, run ` + "`go doc -all github.com/quorumlock/quorumlock/redlock`" + ` in a checkout or in your own module.
Metrics are in the [metrics reference](metrics.md).

Test for an error value with ` + "`errors.Is`" + `, and for an error type with ` + "`errors.As`" + `. Do not compare messages: their
wording may change.

`

const referenceTerms = "A *node* is one Redis server, or one primary with its replicas, that grants locks. A *lease* is one " +
	"acquisition of a lock.\nOther terms are in the [glossary](glossary.md), and other packages in the " +
	"[Go reference](go.md).\n\n"

func TestReferenceGo(t *testing.T) {
	sources := newSources()
	var index strings.Builder
	index.WriteString(generatedNotice + referenceIndex + doctest.TableHead("package", "purpose", "contents"))
	for _, listed := range referencePackages {
		page := &referencePage{t: t, pkg: sources.load(t, listed.dir)}
		name := path.Base(listed.dir)
		page.printf("%s# Package %s\n\n%s. Import `%s/%s`.\n\n%s", generatedNotice, name, listed.about, module, listed.dir, referenceTerms)
		page.writeOptions()
		page.writeErrors()
		page.writeHooks()
		page.writeEvents(listed.events)
		page.writeLimits()

		file := "go-" + name + ".md"
		var contents []string
		for _, section := range page.sections {
			contents = append(contents, fmt.Sprintf("[%s](%s#%[1]s)", strings.ToLower(section), file))
		}
		index.WriteString(doctest.TableRow(fmt.Sprintf("[%s](%s)", doctest.Code(name), file), listed.about, strings.Join(contents, ", ")))
		doctest.Golden(t, "docs/reference/"+file, strings.TrimSpace(page.text.String())+"\n")
	}
	doctest.Golden(t, "docs/reference/go.md", index.String())
}

// A referencePage is the Markdown page of one package.
type referencePage struct {
	t        *testing.T
	pkg      *sourcePackage
	text     strings.Builder
	sections []string
}

func (p *referencePage) printf(format string, args ...any) { fmt.Fprintf(&p.text, format, args...) }

func (p *referencePage) row(cells ...string) { p.text.WriteString(doctest.TableRow(cells...)) }

// section writes a heading, unless it has been written before.
func (p *referencePage) section(title string) {
	if !slices.Contains(p.sections, title) {
		p.sections = append(p.sections, title)
		p.printf("## %s\n\n", title)
	}
}

// required returns the comment of a declaration, and fails the test if there is none.
func (p *referencePage) required(name, comment string) string {
	if comment == "" {
		p.t.Errorf("%s: %s has no doc comment", p.pkg.doc.Name, name)
	}
	return comment
}

func (p *referencePage) writeOptions() {
	options := p.pkg.options()
	if len(options) == 0 {
		return
	}
	p.section("Options")
	p.printf("%s", doctest.TableHead("option", "type", "default"))
	for _, o := range options {
		stated, err := p.pkg.checkedDefault(o)
		if err != nil {
			p.t.Errorf("%s.%s: %v", p.pkg.doc.Name, o.Name, err)
		}
		p.row(fmt.Sprintf("[%s](#%s)", doctest.Code(o.Name), strings.ToLower(o.Name)), doctest.Code(o.kind.Name), stated)
	}
	p.printf("\nThe type of an option determines which calls accept it:\n\n%s", doctest.TableHead("type", "accepted by"))
	for _, kind := range p.pkg.doc.Types {
		if slices.ContainsFunc(options, func(o option) bool { return o.kind == kind }) {
			p.row(doctest.Code(kind.Name), doctest.Code(strings.Join(p.pkg.acceptors(kind), "`, `")))
		}
	}
	p.printf("\n")
	for _, o := range options {
		p.printf("### %s\n\n```text\n%s\n```\n\n%s", o.Name, p.pkg.signature(o.Decl), p.pkg.markdown(o.Doc))
		for _, param := range o.Decl.Type.Params.List {
			p.writeValues(p.pkg.typeNamed(types.ExprString(param.Type)))
		}
	}
}

// writeValues describes a parameter's type if it is an enumeration.
func (p *referencePage) writeValues(enum *doc.Type) {
	if enum == nil || len(enum.Consts) == 0 {
		return
	}
	p.printf("%s%s", p.pkg.markdown(enum.Doc), doctest.TableHead("value", "meaning"))
	for _, v := range declaredValues(enum.Consts) {
		p.row(doctest.Code(v.name), p.pkg.inline(p.required(v.name, v.comment)))
	}
	p.printf("\n")
}

func (p *referencePage) writeErrors() {
	values := slices.DeleteFunc(declaredValues(p.pkg.doc.Vars), func(v declaredValue) bool { return !strings.HasPrefix(v.name, "Err") })
	for _, v := range values {
		p.section("Errors")
		p.printf("### %s\n\n", v.name)
		if message := errorMessage(v.value); message != "" {
			p.printf("```text\n%s\n```\n\n", message)
		}
		p.printf("%s", p.pkg.markdown(p.required(v.name, v.comment)))
	}
	for _, typ := range p.pkg.doc.Types {
		if strings.HasSuffix(typ.Name, "Error") {
			p.section("Errors")
			p.printf("### %s\n\n", typ.Name)
			p.writeStruct(typ)
		}
	}
}

// errorMessage returns the text of an errors.New call, or "" for any other expression.
func errorMessage(value ast.Expr) string {
	call, isCall := value.(*ast.CallExpr)
	if !isCall || types.ExprString(call.Fun) != "errors.New" {
		return ""
	}
	literal, isLiteral := call.Args[0].(*ast.BasicLit)
	if !isLiteral {
		return ""
	}
	message, _ := strconv.Unquote(literal.Value)
	return message
}

func (p *referencePage) writeHooks() {
	hooks := p.pkg.typeNamed("Hooks")
	if hooks == nil {
		return
	}
	p.section("Hooks")
	p.printf("Pass a `Hooks` struct to [`WithHooks`](#withhooks).\n\n%s", p.pkg.markdown(hooks.Doc))
	for _, hook := range exportedFields(hooks) {
		name := hook.Names[0].Name
		p.printf("### Hooks.%s\n\n```text\n%[1]s %s\n```\n\n", name, types.ExprString(hook.Type))
		p.printf("%s", p.pkg.markdown(p.required(name, hook.Doc.Text())))
		p.writeFields(p.pkg.typeNamed(types.ExprString(hook.Type.(*ast.FuncType).Params.List[0].Type)))
	}
}

func (p *referencePage) writeEvents(names []string) {
	for _, name := range names {
		p.section("Events")
		p.printf("### %s\n\n", name)
		p.writeStruct(p.pkg.typeNamed(name))
	}
}

func (p *referencePage) writeStruct(typ *doc.Type) {
	p.printf("%s", p.pkg.markdown(p.required(typ.Name, typ.Doc)))
	p.writeFields(typ)
}

func (p *referencePage) writeFields(typ *doc.Type) {
	fields := exportedFields(typ)
	if len(fields) == 0 {
		return
	}
	p.printf("%s", doctest.TableHead("field", "type", "meaning"))
	for _, field := range fields {
		var names []string
		for _, name := range field.Names {
			names = append(names, name.Name)
		}
		meaning := p.pkg.inline(p.required(typ.Name+"."+names[0], field.Doc.Text()))
		p.row(doctest.Code(strings.Join(names, "`, `")), doctest.Code(types.ExprString(field.Type)), meaning)
	}
	p.printf("\n")
}

func (p *referencePage) writeLimits() {
	limits := slices.DeleteFunc(declaredValues(p.pkg.doc.Consts), func(v declaredValue) bool {
		return !strings.HasPrefix(v.name, "Min") && !strings.HasPrefix(v.name, "Max")
	})
	if len(limits) == 0 {
		return
	}
	p.section("Limits")
	p.printf("%s", doctest.TableHead("constant", "value", "meaning"))
	for _, v := range limits {
		p.row(doctest.Code(v.name), p.pkg.constant("", v.name), p.pkg.inline(p.required(v.name, v.comment)))
	}
}
