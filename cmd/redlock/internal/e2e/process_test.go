//go:build unix

package e2e

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// A process is a running redlock process.
type process struct {
	testing.TB
	cmd    *exec.Cmd
	stdin  io.WriteCloser
	stdout *bufio.Reader
	stderr *bufio.Reader
	reads  io.Closer // the test's end of the standard output pipe
}

// start starts redlock. It is killed at the end of the test.
func start(t *testing.T, environ []string, args ...string) *process {
	t.Helper()
	return startBy(t, nil, environ, args...)
}

// startBy starts redlock through the wrapper command starter. The path of redlock and args are appended to the wrapper's
// arguments.
func startBy(t testing.TB, starter, environ []string, args ...string) *process {
	t.Helper()
	line := slices.Concat(starter, []string{commandPath()}, args)
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Env = append(os.Environ(), clitest.AsCommand+"=1", "GORACE=atexit_sleep_ms=0")
	cmd.Env = append(cmd.Env, environ...)
	// redlock run behaves differently at a terminal, so detach it from the terminal of the developer who runs the tests.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: slices.Index(args, "run") == 0}
	p := &process{TB: t, cmd: cmd}
	p.stdin = must(cmd.StdinPipe())
	output := must(cmd.StdoutPipe())
	p.stdout, p.reads = bufio.NewReader(output), output
	p.stderr = bufio.NewReader(must(cmd.StderrPipe()))
	testkit.Must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Process.Kill() })
	return p
}

// line reads the next line of r.
func (p *process) line(r *bufio.Reader) string {
	p.Helper()
	line, err := r.ReadString('\n')
	if err != nil {
		rest, _ := io.ReadAll(p.stderr)
		p.Fatalf("got %q, want a complete line: %v\n%s", line, err, rest)
	}
	return strings.TrimSuffix(line, "\n")
}

func (p *process) signal(sig syscall.Signal) {
	p.Helper()
	testkit.Must(p, p.cmd.Process.Signal(sig))
}

// end closes standard input, waits for the process to exit, and returns its remaining output and its exit code.
func (p *process) end() (stdout, stderr string, code int) {
	p.Helper()
	_ = p.stdin.Close()
	errs := make(chan string, 1)
	go func() {
		rest, _ := io.ReadAll(p.stderr)
		errs <- string(rest)
	}()
	out, _ := io.ReadAll(p.stdout)
	stderr = <-errs
	err := p.cmd.Wait()
	if exit := (*exec.ExitError)(nil); err != nil && !errors.As(err, &exit) {
		p.Fatal(err)
	}
	return string(out), stderr, p.cmd.ProcessState.ExitCode()
}

// ends waits for the process to exit, and checks its exit code and that its output contains all texts.
func (p *process) ends(code int, texts ...string) {
	p.Helper()
	stdout, stderr, got := p.end()
	says := func(text string) bool { return strings.Contains(stdout+stderr, text) }
	if got != code || len(slices.DeleteFunc(slices.Clone(texts), says)) > 0 {
		p.Fatalf("%q: exit code %d, want %d and %q\n%s%s", p.cmd.Args[1:], got, code, texts, stdout, stderr)
	}
}

// whatever is a wildcard for the method prints: it matches any output.
const whatever = "*"

// prints waits for the process to exit, and checks its exit code and its unread output. Standard output must equal the
// argument stdout. Standard error must contain the argument stderr, or be empty if that argument is empty.
func (p *process) prints(code int, stdout, stderr string) {
	p.Helper()
	out, errs, got := p.end()
	if got != code || stdout != whatever && out != stdout || stderr != whatever && (!strings.Contains(errs, stderr) || stderr == "" && errs != "") {
		p.Fatalf("%q: exit code %d, want %d, with %q and %q\n%s%s", p.cmd.Args[1:], got, code, stdout, stderr, out, errs)
	}
}

// decoded waits for the process to exit, checks its exit code, and returns the JSON document that it printed.
func decoded[D any](p *process, code int) (d D) {
	p.Helper()
	stdout, stderr, got := p.end()
	if err := json.Unmarshal([]byte(stdout), &d); err != nil || got != code {
		p.Fatalf("%q: exit code %d, want %d, and %v\n%s%s", p.cmd.Args[1:], got, code, err, stdout, stderr)
	}
	return d
}

// lineTo writes newlines to w until the process that reads them exits. A shell that is blocked in read runs its signal trap
// only after that read has returned.
func (p *process) lineTo(w io.Writer) {
	p.Helper()
	for range time.Tick(time.Millisecond) {
		if _, err := io.WriteString(w, "\n"); err != nil {
			return
		}
	}
}

// A testFleet is three servers with a Locker, and the environment variable that names them.
type testFleet struct {
	*testing.T
	servers []*redisserver.Server
	environ []string
	locker  *redlock.Locker
}

func newFleet(t *testing.T, opts ...redisserver.Option) *testFleet {
	t.Helper()
	f := &testFleet{T: t, servers: quorumtest.LockNodes(t, 3, opts...)}
	var urls []string
	for _, s := range f.servers {
		urls = append(urls, "redis://"+s.Addr())
	}
	locker, err := redlock.Open(t.Context(), urls, redlock.WithHolder("the test"),
		redlock.WithTTL(20*time.Second)) // gives the nodes the longest possible timeout, one second
	testkit.Must(t, err)
	t.Cleanup(func() { _ = locker.Close() })
	f.locker, f.environ = locker, []string{"REDLOCK_NODES=" + strings.Join(urls, ",")}
	return f
}

// start runs redlock on the fleet.
func (f *testFleet) start(t *testing.T, args ...string) *process {
	t.Helper()
	return start(t, f.environ, args...)
}

// startBy runs redlock on the fleet, started by another program.
func (f *testFleet) startBy(t *testing.T, starter []string, args ...string) *process {
	t.Helper()
	return startBy(t, starter, f.environ, args...)
}

// shell runs a script under the lock named after the test.
func (f *testFleet) shell(t *testing.T, script string, flags ...string) *process {
	t.Helper()
	// The timeout of a request to a node grows with the TTL. A TTL of 20s gives the maximum of one second, which helps on a
	// busy machine.
	args := append([]string{"run", "--wait", "1m", "--ttl", "20s"}, flags...)
	return f.start(t, append(args, t.Name(), "--", "sh", "-c", script)...)
}

// hold acquires the lock named after the test.
func (f *testFleet) hold(t *testing.T) *redlock.Lease {
	t.Helper()
	lease, err := f.locker.Acquire(t.Context(), t.Name())
	testkit.Must(t, err)
	return lease
}

// checkFree checks that the test's lock is free, by acquiring it.
func (f *testFleet) checkFree(t *testing.T) {
	t.Helper()
	testkit.Must(t, f.hold(t).Release(t.Context()))
}

// awaitLocks waits until a client acquires or releases locks.
func (f *testFleet) awaitLocks(t *testing.T) {
	t.Helper()
	client := f.first(t)
	clitest.Await(t, "a client uses locks", func() bool { return strings.Contains(client.ClientList(t.Context()).Val(), "cmd=evalsha") })
}

// awaitWaiter waits until a client waits for a lock.
func (f *testFleet) awaitWaiter(t *testing.T) {
	t.Helper()
	client := f.first(t)
	clitest.Await(t, "a client waits", func() bool { return client.Exists(t.Context(), "redlock:waiting").Val() > 0 })
}

// first returns a client of the first server.
func (f *testFleet) first(t *testing.T) *redis.Client {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: f.servers[0].Addr()})
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// takeAway releases the test's lock by force. It retries if too few nodes reply in time.
func (f *testFleet) takeAway(t *testing.T) {
	t.Helper()
	for {
		switch stdout, stderr, code := f.start(t, "release", "--force", t.Name()).end(); code {
		case 0:
			return
		case cli.ExitNotAcquired:
		default:
			t.Fatalf("exit code %d\n%s%s", code, stdout, stderr)
		}
	}
}
