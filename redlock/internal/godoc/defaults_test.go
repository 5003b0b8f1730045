package godoc_test

import (
	"errors"
	"fmt"
	"go/ast"
	"go/constant"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// defaultSentence finds the sentence of a doc comment that states the default, such as "Default: no limit."
var defaultSentence = regexp.MustCompile(`(?:^|[.)] )Defaults?:? (.+?)\.(?: |$)`)

// checkDefault returns an error if an option's doc comment states no default, or a wrong one. To find the real default, it
// looks up the struct fields that the option sets, and then the constants with which the package initializes those fields.
func (p *sourcePackage) checkDefault(o option) error {
	found := defaultSentence.FindStringSubmatch(strings.Join(strings.Fields(o.Doc), " "))
	if found == nil {
		return errors.New(`its comment needs a sentence that starts with "Default"`)
	}
	stated := p.inline(found[1])
	initial := p.initialValues(p.fieldsSetBy(o.Decl))
	for _, value := range initial {
		if !containsWord(stated, value) {
			return fmt.Errorf("its default is %s, but its comment says %s", value, stated)
		}
	}
	if len(initial) == 0 && p.statesNonzero(found[1]) {
		return fmt.Errorf("its default is the zero value, but its comment says %s", stated)
	}
	return nil
}

func containsWord(text, word string) bool {
	return regexp.MustCompile(`(^|[ (])` + regexp.QuoteMeta(word) + `($|[ ),:;])`).MatchString(text)
}

// statesNonzero reports whether a stated default begins with a number or a constant, and cannot be zero.
func (p *sourcePackage) statesNonzero(stated string) bool {
	if link := regexp.MustCompile(`^\[(\w+)\]`).FindStringSubmatch(stated); link != nil {
		c := p.lookup("", link[1])
		return c != nil && c.Val().ExactString() != "0"
	}
	return stated[0] >= '0' && stated[0] <= '9' && !containsWord(stated, "0")
}

// fieldsSetBy returns the struct fields that a function assigns, directly or in a composite literal.
func (p *sourcePackage) fieldsSetBy(f *ast.FuncDecl) (fields []types.Object) {
	ast.Inspect(f.Body, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.AssignStmt:
			for _, target := range node.Lhs {
				if field, is := target.(*ast.SelectorExpr); is {
					fields = append(fields, p.info.Uses[field.Sel])
				}
			}
		case *ast.KeyValueExpr:
			if key, is := node.Key.(*ast.Ident); is {
				fields = append(fields, p.info.Uses[key])
			}
		}
		return true
	})
	return slices.DeleteFunc(fields, func(field types.Object) bool { return field == nil })
}

// initialValues returns the numbers and strings that the package's composite literals give to any of the fields.
func (p *sourcePackage) initialValues(fields []types.Object) (values []string) {
	for _, file := range p.files {
		for node := range ast.Preorder(file) {
			pair, isPair := node.(*ast.KeyValueExpr)
			if !isPair {
				continue
			}
			key, isField := pair.Key.(*ast.Ident)
			value := p.info.Types[pair.Value]
			if isField && slices.Contains(fields, p.info.Uses[key]) && value.Value != nil && value.Value.Kind() != constant.Bool {
				values = append(values, formatConstant(value.Type, value.Value))
			}
		}
	}
	return slices.DeleteFunc(values, func(value string) bool { return value == "-1" }) // -1 means "not set"
}

func TestCheckDefault_RejectsOptionCommentWithMissingOrWrongDefault(t *testing.T) {
	pkg := newSources().load(t, "redlock/leader")
	tests := []struct{ option, comment, want string }{
		{"WithPoll", "Polls. Default [DefaultPoll].", ""},
		{"WithPoll", "Polls. Default 1s.", ""},
		{"WithPoll", "Polls.", "needs a sentence"},
		{"WithPoll", "Polls. Default 11s.", "its default is 1s"},
		{"WithPoll", "Polls. Default [DefaultMaxBackoff].", "its default is 1s"},
		{"WithBackoff", "Waits. Default [DefaultBackoff].", "its default is 30s"},
		{"WithHealthCheck", "Checks. Default [DefaultPoll].", "the zero value"},
		{"WithHealthCheck", "Checks. Default 5s.", "the zero value"},
	}
	options := pkg.options()
	for _, tc := range tests {
		o := options[slices.IndexFunc(options, func(o option) bool { return o.Name == tc.option })]
		o.Doc = tc.comment
		if err := pkg.checkDefault(o); (err == nil) != (tc.want == "") || !strings.Contains(fmt.Sprint(err), tc.want) {
			t.Errorf("%s with the comment %q: %v, want %q", tc.option, tc.comment, err, tc.want)
		}
	}
}
