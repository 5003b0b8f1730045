package godoc_test

import (
	"fmt"
	"go/ast"
	"go/doc"
	"go/types"
	"path"
	"regexp"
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

// termsOf returns the paragraph that defines the project's terms, as far as a page uses them.
func termsOf(page string) string {
	var terms string
	if regexp.MustCompile(`\bnodes?\b`).MatchString(page) {
		terms += "A *node* is one Redis server, or one primary with its replicas, that grants locks.\n"
	}
	if regexp.MustCompile(`\bleases?\b`).MatchString(page) {
		terms += "A *lease* is one acquisition of a lock.\n"
	}
	return terms + "See also the [glossary](glossary.md) and the [other packages](go.md).\n"
}

func TestReferenceGo(t *testing.T) {
	sources := newSources()
	var index strings.Builder
	index.WriteString(generatedNotice + referenceIndex + doctest.TableHead("package", "purpose", "contents"))
	for _, listed := range referencePackages {
		page := &referencePage{t: t, pkg: sources.load(t, listed.dir)}
		name := path.Base(listed.dir)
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
		body := strings.TrimSpace(page.text.String())
		doctest.Golden(t, "docs/reference/"+file, fmt.Sprintf("%s# Package %s\n\n%s. Import `%s/%s`.\n\n%s\n%s\n",
			generatedNotice, name, listed.about, module, listed.dir, termsOf(body), body))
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

// meaning returns the comment of a declaration as a table cell. It leaves out the name at the start of the comment, because
// the row already has it.
func (p *referencePage) meaning(name, comment string) string {
	text := p.pkg.inline(p.required(name, comment))
	for _, opening := range []string{name + " is ", name + " means that ", name + " "} {
		if rest, found := strings.CutPrefix(text, opening); found {
			return strings.ToUpper(rest[:1]) + rest[1:]
		}
	}
	return text
}

func (p *referencePage) writeOptions() {
	options := p.pkg.options()
	if len(options) == 0 {
		return
	}
	p.section("Options")
	p.printf("%s", doctest.TableHead("type", "options", "accepted by"))
	for _, kind := range p.pkg.doc.Types {
		var links []string
		for _, o := range options {
			if o.kind == kind {
				links = append(links, fmt.Sprintf("[%s](#%s)", doctest.Code(o.Name), strings.ToLower(o.Name)))
			}
		}
		if len(links) > 0 {
			p.row(doctest.Code(kind.Name), strings.Join(links, ", "), doctest.Code(strings.Join(p.pkg.acceptors(kind), "`, `")))
		}
	}
	p.printf("\n")
	for _, o := range options {
		if err := p.pkg.checkDefault(o); err != nil {
			p.t.Errorf("%s.%s: %v", p.pkg.doc.Name, o.Name, err)
		}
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
		p.row(doctest.Code(v.name), p.meaning(v.name, v.comment))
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
	var events [][]fieldRow
	for _, hook := range exportedFields(hooks) {
		events = append(events, p.fieldRows(p.pkg.typeNamed(types.ExprString(hook.Type.(*ast.FuncType).Params.List[0].Type))))
	}
	common := commonFields(events)
	if len(common) > 0 {
		p.printf("### Common fields\n\nEach hook lists the common fields that its event has.\n\n")
		p.writeFields(common)
	}
	for i, hook := range exportedFields(hooks) {
		name := hook.Names[0].Name
		p.printf("### Hooks.%s\n\n```text\n%[1]s %s\n```\n\n", name, types.ExprString(hook.Type))
		p.printf("%s", p.pkg.markdown(p.required(name, hook.Doc.Text())))
		p.writeEventFields(events[i], common)
	}
}

// commonFields returns the fields that have the same type and meaning in many events.
func commonFields(events [][]fieldRow) (common []fieldRow) {
	const many = 3
	uses := make(map[fieldRow]int)
	for _, field := range slices.Concat(events...) {
		if uses[field]++; uses[field] == many {
			common = append(common, field)
		}
	}
	return common
}

// writeEventFields names the common fields of an event, and describes the others.
func (p *referencePage) writeEventFields(fields, common []fieldRow) {
	var names []string
	var own []fieldRow
	for _, field := range fields {
		if slices.Contains(common, field) {
			names = append(names, field.names)
		} else {
			own = append(own, field)
		}
	}
	if len(names) > 0 {
		p.printf("[Common fields](#common-fields): %s.\n\n", strings.Join(names, ", "))
	}
	p.writeFields(own)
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
	p.writeFields(p.fieldRows(typ))
}

// A fieldRow has the cells of a struct field's table row, as Markdown.
type fieldRow struct{ names, kind, meaning string }

func (p *referencePage) fieldRows(typ *doc.Type) (rows []fieldRow) {
	for _, field := range exportedFields(typ) {
		var names []string
		for _, name := range field.Names {
			names = append(names, name.Name)
		}
		kind, comment := types.ExprString(field.Type), p.required(typ.Name+"."+names[0], field.Doc.Text())
		if kind == "bool" {
			comment = strings.Replace(comment, names[0]+" means that", "True if", 1)
		}
		// A comment on several fields needs their names, and keeps them because it does not start with the joined list.
		list := strings.Join(names, "`, `")
		rows = append(rows, fieldRow{doctest.Code(list), doctest.Code(kind), p.meaning(list, comment)})
	}
	return rows
}

func (p *referencePage) writeFields(fields []fieldRow) {
	if len(fields) == 0 {
		return
	}
	p.printf("%s", doctest.TableHead("field", "type", "meaning"))
	for _, field := range fields {
		p.row(field.names, field.kind, field.meaning)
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
		p.row(doctest.Code(v.name), p.pkg.constant("", v.name), p.meaning(v.name, v.comment))
	}
}
