package gateway_test

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"text/template"
	"time"

	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway"
	"github.com/quorumlock/quorumlock/redlock/stampede"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

const referencePage = "../../docs/reference/gateway.md"

// TestReferencePage generates the reference from the command tables, testdata/reference.tmpl, and the replies of a gateway.
func TestReferencePage(t *testing.T) {
	t.Parallel()
	r := &reference{t: t, fleet: newFleet(t), undocumented: gateway.CommandDocs(), kinds: gateway.RefusalKinds()}
	page, err := template.New("reference.tmpl").Funcs(template.FuncMap{
		"command": r.command, "given": r.given, "example": r.example, "kind": r.kind,
	}).ParseFiles("testdata/reference.tmpl")
	testkit.Must(t, err)
	var text strings.Builder
	testkit.Must(t, page.Execute(&text, map[string]any{
		"MaxName": redlock.MaxNameBytes, "MinTTL": redlock.MinTTL.Milliseconds(), "MaxPermits": redlock.MaxPermits,
		"MaxCacheKey": stampede.MaxKeyBytes, "MaxCount": taskqueue.MaxCount, "MaxWait": gateway.DefaultMaxWait.Milliseconds(),
		"DataTimeout": gateway.DefaultDataTimeout, "MaxPassword": gateway.MaxPassword,
	}))
	for name := range r.undocumented {
		t.Errorf("testdata/reference.tmpl lacks the command %q", name)
	}
	for name := range r.kinds {
		t.Errorf("testdata/reference.tmpl lacks the kind of refusal %q", name)
	}
	doctest.GoldenFunc(t, referencePage, text.String(), func(page string) string { return remaining.ReplaceAllString(page, "") })
}

// remaining matches a reply that is a remaining time, which depends on the speed of the machine.
var remaining = regexp.MustCompile(`(?m)\(integer\) [1-9]\d{1,4}$`)

// A reference provides the functions of the template.
type reference struct {
	t     *testing.T
	fleet *fleet
	// undocumented holds the commands, and kinds the kinds of refusal, that the template has not mentioned yet.
	undocumented map[string]gateway.CommandDoc
	kinds        map[string]bool
	// current is the command whose section still lacks an example.
	current string
	// setup holds the commands that the next example sends first, without showing them.
	setup []string
}

// command starts the section of a command. key is the command's database and name, as in "0 lock.acquire".
func (r *reference) command(key string) (string, error) {
	doc, known := r.undocumented[key]
	if !known || r.current != "" {
		return "", fmt.Errorf("%q is unknown or documented twice, or the command before it, %q, has no example", key, r.current)
	}
	delete(r.undocumented, key)
	r.current = strings.ToUpper(doc.Name)
	title := r.current
	if key[0] == '1' {
		title += " (database 1)"
	}
	return fmt.Sprintf("### %s\n\n```text\n%s\n```\n\n%s Permission: %s.",
		title, strings.TrimSpace(r.current+" "+doc.Usage), doc.Summary, doc.Permission), nil
}

func (r *reference) kind(name string) (string, error) {
	if !r.kinds[name] {
		return "", fmt.Errorf("the kind of refusal %q is unknown or documented twice", name)
	}
	delete(r.kinds, name)
	return "`" + name + "`", nil
}

// given sets the commands that prepare the next example. The page must say what they do, because the example omits them.
func (r *reference) given(commands ...string) string {
	r.setup = commands
	return ""
}

// example sends commands to a new gateway with one lock node, and returns the transcript as redis-cli shows it.
func (r *reference) example(commands ...string) (string, error) {
	if r.current != "" && !strings.Contains("\n"+strings.Join(commands, "\n"), "\n"+r.current) {
		return "", fmt.Errorf("the example of %s does not use that command", r.current)
	}
	f := (&fleet{TB: r.t, clock: r.fleet.clock, data: r.fleet.data, protocol: 2}).withNodes()
	f.nodes = f.nodes[:1]
	testkit.Must(r.t, f.dataClient().FlushAll(r.t.Context()).Err())
	opts := []gateway.Option{gateway.WithDataTimeout(time.Minute)}
	if r.current == "AUTH" {
		hash, err := gateway.HashPassword("secret")
		testkit.Must(r.t, err)
		known, err := gateway.ParseUsers(strings.NewReader("app " + hash + " LOCK.*"))
		testkit.Must(r.t, err)
		opts = append(opts, gateway.WithUsers(known))
	}
	r.current = ""
	s := f.serve(f.locker(redlock.WithMaxTTL(30*time.Second)), opts...)
	d := &transcript{rawConn: s.dial(), t: r.t, shown: make(map[string]string), actual: make(map[string]string)}
	for _, command := range r.setup {
		d.say(command)
	}
	r.setup = nil
	text := "```text\n"
	for _, command := range commands {
		text += "> " + command + "\n" + d.say(command) + "\n"
	}
	return text + "```", nil
}

// A transcript makes examples reproducible. It replaces clock-dependent numbers in replies with fixed ones, and translates the
// fixed numbers back when a later command uses them.
type transcript struct {
	*rawConn
	t             *testing.T
	shown, actual map[string]string
	ids, tokens   int
}

var (
	word = regexp.MustCompile(`"[^"]*"|\S+`)
	// fromClock matches entry IDs, fencing tokens and timestamps.
	fromClock = regexp.MustCompile(`\b(\d{13}-\d+|\d{16}|\d{10})\b`)
)

func (d *transcript) say(command string) string {
	var args []string
	for _, arg := range word.FindAllString(command, -1) {
		if actual, known := d.actual[arg]; known {
			arg = actual
		}
		args = append(args, strings.Trim(arg, `"`))
	}
	reply := ""
	testkit.Eventually(d.t, command, func() bool {
		d.send(bulk(args...))
		reply = d.reply()
		notIdleYet := args[0] == "TASK.RECLAIM" && strings.Contains(reply, "2) (empty array)")
		return !notIdleYet && !timeoutReply.MatchString(strings.TrimPrefix(reply, "(error) "))
	})
	return fromClock.ReplaceAllStringFunc(reply, d.show)
}

func (d *transcript) show(actual string) string {
	switch {
	case d.shown[actual] != "":
	case len(actual) == 10:
		return "1800000000"
	case strings.Contains(actual, "-"):
		d.ids++
		d.shown[actual] = fmt.Sprintf("180000000000%d-0", d.ids)
	default:
		d.tokens++
		d.shown[actual] = fmt.Sprintf("180000000000000%d", d.tokens)
	}
	d.actual[d.shown[actual]] = actual
	return d.shown[actual]
}

// reply reads a RESP2 reply, and formats it like redis-cli.
func (d *transcript) reply() string {
	line := d.read()
	n, _ := strconv.Atoi(line[1:])
	switch {
	case line[0] == '+':
		return line[1:]
	case line[0] == '-':
		return "(error) " + line[1:]
	case line[0] == ':':
		return "(integer) " + line[1:]
	case n < 0:
		return "(nil)"
	case line[0] == '$':
		lines := []string{d.read()}
		for size := len(lines[0]); size < n; size += 2 + len(lines[len(lines)-1]) {
			lines = append(lines, d.read())
		}
		if len(lines) > 1 {
			return strings.TrimSpace(strings.Join(lines, "\n"))
		}
		return strconv.Quote(lines[0])
	case n == 0:
		return "(empty array)"
	}
	items := make([]string, n)
	for i := range items {
		number := fmt.Sprintf("%*d) ", len(line[1:]), i+1)
		items[i] = number + strings.ReplaceAll(d.reply(), "\n", "\n"+strings.Repeat(" ", len(number)))
	}
	return strings.Join(items, "\n")
}
