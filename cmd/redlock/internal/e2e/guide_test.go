//go:build unix

package e2e

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/serve"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A gatewayProcess is a running redlock serve process.
type gatewayProcess struct {
	*process
	ready serve.ReadyDocument
}

// startGateway starts a gateway, and returns once it is ready.
func startGateway(t testing.TB, environ []string, args ...string) *gatewayProcess {
	t.Helper()
	return serveBy(t, nil, environ, args...)
}

// serveBy starts a gateway through the wrapper command in starter, such as nohup.
func serveBy(t testing.TB, starter, environ []string, args ...string) *gatewayProcess {
	t.Helper()
	p := startBy(t, starter, environ, append([]string{"serve", "--json", "--listen", "127.0.0.1:0", "--log-level", "error"}, args...)...)
	g := &gatewayProcess{process: p}
	line := p.line(p.stdout)
	if err := json.Unmarshal([]byte(line), &g.ready); err != nil || g.ready.Event != "ready" {
		t.Fatalf("the gateway printed %q (%v), want the ready event", line, err)
	}
	t.Cleanup(func() { g.stop(t) })
	return g
}

// stop sends SIGTERM to the gateway, and checks that it exits cleanly.
func (g *gatewayProcess) stop(t testing.TB) {
	t.Helper()
	if g.cmd.ProcessState != nil {
		return
	}
	g.signal(syscall.SIGTERM)
	if stdout, stderr, code := g.end(); code != 0 || stdout != "{\"event\":\"stopped\"}\n" {
		t.Errorf("exit code %d, want 0 and the stopped event; output:\n%s%s", code, stdout, stderr)
	}
}

// A console is a redis-cli process that the test controls.
type console struct {
	*testing.T
	in   io.Writer
	out  *bufio.Reader
	sent int
}

// openTerminal starts redis-cli with the output format that it has in a terminal.
func openTerminal(t *testing.T, address string, args ...string) *console {
	t.Helper()
	testkit.NeedProgram(t, "redis-cli")
	cmd := exec.Command("redis-cli", append([]string{"--no-raw", "-p", port(address)}, args...)...)
	cmd.Stderr = os.Stderr
	in, out := must(cmd.StdinPipe()), must(cmd.StdoutPipe())
	testkit.Must(t, cmd.Start())
	t.Cleanup(func() {
		_ = in.Close()
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	return &console{T: t, in: in, out: bufio.NewReader(out)}
}

// send sends a command, and an ECHO that marks the end of its reply.
func (c *console) send(command string) {
	c.Helper()
	c.sent++
	if _, err := fmt.Fprintf(c.in, "%s\nECHO end-of-%d\n", command, c.sent); err != nil {
		c.Fatal(err)
	}
}

// slowness is a line that redis-cli adds to a reply for which it has waited half a second, as on a busy machine.
var slowness = regexp.MustCompile(`^\(\d+\.\d+s\)$`)

// answer returns the lines of the reply to the last command.
func (c *console) answer() []string {
	c.Helper()
	end := fmt.Sprintf("\"end-of-%d\"", c.sent)
	var lines []string
	for {
		line, err := c.out.ReadString('\n')
		if err != nil {
			c.Fatalf("reading the reply after %q: %v", lines, err)
		}
		line = strings.TrimRight(line, "\r\n")
		if line == end {
			return lines
		}
		if !slowness.MatchString(line) {
			lines = append(lines, line)
		}
	}
}

// A step is a command in one terminal and the expected reply.
type step struct {
	line     int
	terminal string
	command  string // "" to read the reply to an earlier command
	later    bool   // a later step reads the reply
	want     []string
}

var prompt = regexp.MustCompile(`^(\d+)(>&|>|<) ?(.*)$`)

// readSession parses a session file. "1> COMMAND" sends a command in terminal 1, and the lines below are the expected
// reply. "1>& COMMAND" sends a command without waiting for the reply, which "1<" reads later. A line that begins with #
// at the start of a paragraph is a comment.
func readSession(t *testing.T, file string) []step {
	t.Helper()
	text, err := os.ReadFile(file)
	testkit.Must(t, err)
	var steps []step
	fresh := true
	for i, line := range strings.Split(strings.TrimSpace(string(text)), "\n") {
		found := prompt.FindStringSubmatch(line)
		switch {
		case found != nil:
			steps = append(steps, step{line: i + 1, terminal: found[1], command: found[3], later: found[2] == ">&"})
		case line == "", fresh && strings.HasPrefix(line, "# "):
		default:
			last := &steps[len(steps)-1]
			last.want = append(last.want, line)
		}
		fresh = line == "" || fresh && strings.HasPrefix(line, "# ")
	}
	return steps
}

var placeholder = regexp.MustCompile(`<([a-z]+)(?::([a-z]+))?>`)

// kinds maps each kind of placeholder to the pattern that it matches.
var kinds = map[string]string{"id": `\d+-\d+`, "number": `\d+`, "any": `.*`}

// expected has the values of placeholders in a session. <id:x> and <number:x> match an ID or a number and store it as
// x, <x> matches the stored value, and <any> matches anything. The line "..." matches any number of lines.
type expected map[string]string

// expand replaces placeholders in a command with their values.
func (s expected) expand(command string) string {
	return placeholder.ReplaceAllStringFunc(command, func(name string) string { return s[strings.Trim(name, "<>")] })
}

// matches reports whether a reply matches, and stores the values of new placeholders.
func (s expected) matches(got, want []string) bool {
	var names []string
	pattern := placeholder.ReplaceAllStringFunc(regexp.QuoteMeta(strings.Join(want, "\n")+"\n"), func(text string) string {
		kind, name, _ := strings.Cut(strings.Trim(text, "<>"), ":")
		switch {
		case kinds[kind] == "":
			return regexp.QuoteMeta(s[kind])
		case name == "":
			return kinds[kind]
		}
		names = append(names, name)
		return "(" + kinds[kind] + ")"
	})
	pattern = "^" + strings.ReplaceAll(pattern, `\.\.\.`+"\n", `(?:.*\n)*`) + "$"
	found := regexp.MustCompile(pattern).FindStringSubmatch(strings.Join(got, "\n") + "\n")
	if found == nil {
		return false
	}
	for i, name := range names {
		s[name] = found[i+1]
	}
	return true
}

// play runs a session and checks the replies. It calls halfway in the middle, if that is not nil.
func play(t *testing.T, address, file string, halfway func()) {
	t.Helper()
	steps, terminals, known := readSession(t, file), make(map[string]*console), make(expected)
	if len(steps) == 0 {
		t.Fatal("the session is empty")
	}
	for i, s := range steps {
		if i == len(steps)/2 && halfway != nil {
			halfway()
		}
		term := terminals[s.terminal]
		if term == nil {
			term = openTerminal(t, address)
			terminals[s.terminal] = term
		}
		if s.command != "" {
			term.send(known.expand(s.command))
		}
		if s.later {
			continue
		}
		if got := term.answer(); !known.matches(got, s.want) {
			t.Fatalf("%s:%d: %s\n%s\nwant\n%s", file, s.line, s.command, strings.Join(got, "\n"), strings.Join(s.want, "\n"))
		}
	}
}

// sessions returns the session files, one for each section of the guide.
func sessions(t *testing.T) []string {
	t.Helper()
	files, err := filepath.Glob("testdata/guide/*.txt")
	if err != nil || len(files) < 5 {
		t.Fatalf("found the sessions %v (%v), want at least 5", files, err)
	}
	return files
}

// Each session in testdata/guide runs against a gateway, with the real redis-cli in two terminals at once.
func TestGatewaySessions_ReplyAsRecorded(t *testing.T) {
	t.Parallel()
	quorumtest.RedisServer(t) // skips the test if redis-server is not installed
	for mode, args := range map[string][]string{serve.ModeServers: nil, serve.ModeMemory: {"--memory"}} {
		t.Run(mode, func(t *testing.T) {
			g := startGateway(t, nil, args...)
			if g.ready.Mode != mode || mode == serve.ModeServers && len(g.ready.Nodes) != serve.EmbeddedNodes {
				t.Errorf("the gateway reported %+v, want mode %s with its default nodes", g.ready, mode)
			}
			for _, file := range sessions(t) {
				t.Run(filepath.Base(file), func(t *testing.T) { play(t, g.ready.Listen, file, nil) })
			}
		})
	}
	t.Run("with one of five nodes killed midway", func(t *testing.T) {
		nodes, data := quorumtest.LockNodes(t, 5, redisserver.WithPersistence()), quorumtest.RedisServer(t)
		g := startGateway(t, []string{"REDLOCK_NODES=" + strings.Join(addresses(nodes), ","), "REDLOCK_DATA=redis://" + data.Addr()})
		for i, file := range sessions(t) {
			t.Run(filepath.Base(file), func(t *testing.T) {
				node := nodes[i%len(nodes)]
				play(t, g.ready.Listen, file, func() { testkit.Must(t, node.Kill()) })
				testkit.Must(t, node.Restart(t.Context())) // the node keeps its data
			})
		}
	})
}
