package repo_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// forwarders lists each expression with which the library logs a message that was composed elsewhere, and the functions, variables
// or constants that compose it. The list is empty if the message is the argument of another call that the test finds.
var forwarders = map[string][]string{
	"sentence":             nil,
	"msg":                  nil,
	`w.about + " " + what`: nil,
	`"taskqueue: " + impact + ": " + remedyFor(err)`: nil,
	`"redlock: " + warning`:                          nil,
	"prefix + who + outageAdvice(failed)":            nil,
	"warning":                                        {"deploymentWarning"},
	"advice.NoCredentials":                           {"NoCredentials"},
	"advice.Evicted":                                 {"Evicted"},
	"stopped":                                        {"stopped"},
	`"stampede: " + problem`:                         {"codecProblem"},
	`"stampede: " + consequence + ": " + remedy`:     {"consequenceOf"},
	"fmt.Sprintf(impact, l.queue)":                   {"consumerImpacts"},
}

// minQuote is the length below which a text identifies no message.
const minQuote = 12

// The person on call searches the runbook for the words of a log line.
func TestRunbook_HasEveryWarningOfLibrary(t *testing.T) {
	t.Chdir(root)
	page, err := os.ReadFile("docs/reference/errors.md")
	testkit.Must(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Log warnings\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var quotes []*regexp.Regexp
	for _, row := range regexp.MustCompile("(?m)^\\| (`[^|]*) \\|").FindAllStringSubmatch(section, -1) {
		for _, quote := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(row[1], -1) {
			quotes = append(quotes, regexp.MustCompile(strings.ReplaceAll(regexp.QuoteMeta(quote[1]), `\.\.\.`, `%[a-zA-Z]`)))
		}
	}
	messages := loggedMessages(t)
	for _, message := range messages {
		if !slices.ContainsFunc(quotes, func(quote *regexp.Regexp) bool { return quote.MatchString(message) }) {
			t.Errorf("the section Log warnings of docs/reference/errors.md lacks %q", message)
		}
	}
	if len(messages) < 50 {
		t.Errorf("found only %d messages: %q", len(messages), messages)
	}
}

// loggedMessages returns the messages that the library logs at warning level or above.
func loggedMessages(t *testing.T) (messages []string) {
	t.Helper()
	declared, composers := make(map[string][]ast.Node), make(map[string]bool)
	inspectLibrary(t, func(node ast.Node) {
		switch n := node.(type) {
		case *ast.FuncDecl:
			declared[n.Name.Name] = append(declared[n.Name.Name], n.Body)
		case *ast.ValueSpec:
			declared[n.Names[0].Name] = append(declared[n.Names[0].Name], n)
		case *ast.CallExpr:
			message := messageOf(n)
			if message == nil {
				return
			}
			names, isForwarder := forwarders[types.ExprString(message)]
			for _, name := range names {
				composers[name] = true
			}
			if !isForwarder {
				messages = append(messages, textOf(message))
			}
		}
	})
	for name := range composers {
		before := len(messages)
		for _, declaration := range declared[name] {
			ast.Inspect(declaration, func(node ast.Node) bool {
				switch node.(type) {
				case *ast.BasicLit, *ast.BinaryExpr:
					if text := textOf(node); len(text) >= minQuote && !strings.HasPrefix(text, "so ") { // a shared clause is no message
						messages = append(messages, text)
					}
					return false
				}
				return true
			})
		}
		if len(messages) == before {
			t.Errorf("%s composes no message", name)
		}
	}
	return messages
}

// inspectLibrary calls visit for each node of the library's source.
func inspectLibrary(t *testing.T, visit func(ast.Node)) {
	t.Helper()
	for _, folder := range []string{"quorum", "redlock", "internal/advice"} {
		testkit.Must(t, filepath.WalkDir(folder, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || filepath.Ext(path) != ".go" || strings.Contains(path, "test") {
				return err
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			if err == nil {
				for node := range ast.Preorder(file) {
					visit(node)
				}
			}
			return err
		}))
	}
}

// loggingCall matches the functions that log at warning level or above.
var loggingCall = regexp.MustCompile(`(^|\.)([wW]arn|WarnContext|say|explainOutage)$|([lL]og|[lL]ogger)\.Error(Context)?$`)

// messageOf returns the message of a call that logs at warning level or above, or nil.
func messageOf(call *ast.CallExpr) ast.Expr {
	name := types.ExprString(call.Fun)
	switch {
	case len(call.Args) > 2 && slices.Contains([]string{"slog.LevelWarn", "slog.LevelError"}, types.ExprString(call.Args[1])):
		return call.Args[2]
	case len(call.Args) == 0 || !loggingCall.MatchString(name):
		return nil
	case strings.HasSuffix(name, "Context"), strings.HasPrefix(types.ExprString(call.Args[0]), "&"): // a context or a Notice comes first
		return call.Args[1]
	}
	return call.Args[0]
}

// textOf returns the string literals in an expression, joined.
func textOf(expression ast.Node) string {
	var text strings.Builder
	for node := range ast.Preorder(expression) {
		if literal, is := node.(*ast.BasicLit); is && literal.Kind == token.STRING {
			part, _ := strconv.Unquote(literal.Value) // the parser has checked it
			text.WriteString(part)
		}
	}
	return text.String()
}
