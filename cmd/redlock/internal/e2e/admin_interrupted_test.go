//go:build unix

package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/internal/testenv"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A changedFleet is three lock servers and a spare one. A server that stops is restarted automatically.
type changedFleet struct {
	*testing.T
	clients  []*redis.Client
	now, new string // the current node list, and the list that reconfigure changes to
}

func newChangedFleet(t *testing.T) *changedFleet {
	t.Helper()
	servers := quorumtest.Fleet(t, 4, redisserver.WithConfig("--save", "3600", "1"))
	all := addresses(servers)
	f := &changedFleet{T: t, now: strings.Join(all[:3], ","), new: strings.Join(all[1:], ",")}
	done, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-done:
				return
			case <-time.After(5 * time.Millisecond):
			}
			for _, s := range servers {
				if !s.Alive() {
					_ = s.Restart(t.Context()) // fails only when the test is ending
				}
			}
		}
	}()
	t.Cleanup(func() { close(done); <-stopped })
	for _, s := range servers {
		c := redis.NewClient(&redis.Options{Addr: s.Addr(), MaxRetries: -1})
		t.Cleanup(func() { _ = c.Close() })
		f.clients = append(f.clients, c)
	}
	return f
}

// state returns the redlock:meta hash of every server, and whether reading it failed, as one text. Each step of an admin
// command changes this text.
func (f *changedFleet) state() string {
	var text strings.Builder
	for _, c := range f.clients {
		fields, err := c.HGetAll(f.Context(), "redlock:meta").Result()
		fmt.Fprintln(&text, fields, err != nil)
	}
	return text.String()
}

// A serverChange is a command that changes servers in several steps.
type serverChange struct {
	prepare func(f *changedFleet)
	args    func(f *changedFleet) []string
	after   func(f *changedFleet) // called once the change is complete
}

const shortTTL = "--max-ttl=2s"

func (f *changedFleet) run(args ...string) (stderr string, code int) {
	_, stderr, code = start(f.T, nil, args...).end()
	return stderr, code
}

// lock runs redlock run, waits long enough for one quarantine to end, and reports whether the lock was acquired. On a busy
// machine the lease may expire while the command runs, which still counts as acquired.
func (f *changedFleet) lock(flags ...string) (stderr string, acquired bool) {
	args := slices.Concat([]string{"run", "--nodes", f.now, "--wait=25s", "--ttl=2s"}, flags, []string{"job", "--", "true"})
	stderr, code := f.run(args...)
	return stderr, code == 0 || code == cli.ExitLost
}

func serverChanges() map[string]serverChange {
	opened := func(f *changedFleet) {
		if stderr, code := f.run("bootstrap", "--force", "--wait=1m", shortTTL, "--nodes", f.now); code != 0 {
			f.Fatal(stderr)
		}
	}
	return map[string]serverChange{
		"bootstrap": {
			prepare: func(f *changedFleet) {
				for _, c := range f.clients {
					_ = c.FlushAll(f.Context())
				}
			},
			args: func(f *changedFleet) []string { return []string{"bootstrap", "--force", shortTTL, "--nodes", f.now} },
		},
		"reconfigure": {
			prepare: func(f *changedFleet) {
				if f.state() == strings.Repeat("map[] false\n", 4) {
					opened(f)
				}
			},
			args: func(f *changedFleet) []string {
				return []string{"reconfigure", "--yes", shortTTL, "--nodes", f.now, "--to", f.new}
			},
			after: func(f *changedFleet) { f.now, f.new = f.new, f.now },
		},
		"restart": {
			prepare: opened,
			args: func(f *changedFleet) []string {
				return []string{"restart", "--nodes", f.now, strings.Split(f.now, ",")[0]}
			},
		},
		"lower-ttl": {
			prepare: func(f *changedFleet) {
				opened(f)
				if stderr, acquired := f.lock("--max-ttl=3s"); !acquired {
					f.Fatal(stderr)
				}
			},
			args: func(f *changedFleet) []string { return []string{"lower-ttl", shortTTL, "--nodes", f.now} },
		},
	}
}

// The commands bootstrap, reconfigure, restart and lower-ttl change the servers in several steps. The test kills each
// command after one of its steps, and then tries to acquire a lock. Either that succeeds after at most one quarantine, or
// the error tells the operator how to finish the change.
func TestProveAdminCommands_AreRecoverableIfKilledAtAnyStep(t *testing.T) {
	t.Parallel()
	for name, change := range serverChanges() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newChangedFleet(t)
			stride := 1
			if testing.Short() && !testkit.FullRun() {
				stride = 7
			}
			killed := 0
			for step := 1; ; step += stride {
				change.prepare(f)
				if !f.killAt(step, change.args(f)) {
					break // the command finished before this step
				}
				killed++
				reconfigured := change.after != nil
				client := *f
				if reconfigured {
					client.now = f.new // clients switch to the new node list
				}
				stderr, acquired := client.lock(shortTTL)
				if !acquired && !strings.Contains(stderr, "run it again with the same lists") {
					t.Errorf("killed at step %d: no lock, and no advice: %s", step, stderr)
				}
				if !reconfigured {
					continue
				}
				if stderr, code := f.run(change.args(f)...); code != 0 {
					t.Fatalf("killed at step %d, and run again: exit code %d, %s", step, code, stderr)
				}
				change.after(f)
				if stderr, acquired := f.lock(shortTTL); !acquired {
					t.Errorf("killed at step %d, and run again: no lock: %s", step, stderr)
				}
			}
			t.Logf("killed at %d steps", killed)
			if killed == 0 {
				t.Error("the command finished before it could be killed at any step")
			}
		})
	}
}

// killAt starts a command, and kills it as soon as the servers' state has changed the number of times given by step. It
// returns false if the command exits before that.
func (f *changedFleet) killAt(step int, args []string) bool {
	f.Helper()
	seen := f.state()
	p := start(f.T, nil, args...)
	ended := make(chan struct{})
	var stderr string
	go func() {
		defer close(ended)
		_, stderr, _ = p.end()
	}()
	for done := 0; done < step; {
		select {
		case <-ended:
			if code := p.cmd.ProcessState.ExitCode(); code != 0 {
				f.Errorf("%q exited with %d after %d steps: %s", args, code, done, stderr)
			}
			return false
		default:
		}
		if now := f.state(); now != seen {
			seen, done = now, done+1
		}
	}
	_ = p.cmd.Process.Signal(syscall.SIGKILL) // fails if the command has just exited
	<-ended
	return true
}

// A command that changes the servers finishes even if it gets SIGHUP and its output pipe is closed.
func TestProveAdminCommands_FinishAfterTerminalCloses(t *testing.T) {
	t.Parallel()
	for name, change := range serverChanges() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newChangedFleet(t)
			change.prepare(f)
			seen := f.state()
			p := start(t, nil, change.args(f)...)
			_ = p.reads.Close()
			clitest.Await(t, "the command has made its first change", func() bool { return f.state() != seen })
			ended := make(chan struct{})
			go func() {
				defer close(ended)
				for p.cmd.Process.Signal(syscall.SIGHUP) == nil {
					time.Sleep(5 * time.Millisecond)
				}
			}()
			_, stderr, code := p.end()
			<-ended
			if code != 0 {
				t.Errorf("exit code %d: %s", code, stderr)
			}
			if change.after != nil {
				change.after(f)
			}
			if stderr, acquired := f.lock(shortTTL); !acquired {
				t.Errorf("no lock can be acquired after the change: %s", stderr)
			}
		})
	}
}

// A command that made its change exits with 0 even if it cannot write its report. Otherwise callers would assume that nothing
// changed.
func TestAdminCommands_SucceedIfOutputCannotBeWritten(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat("/dev/full"); err != nil {
		testenv.Skipf(t, "this test needs /dev/full: %v", err)
	}
	full := []string{"sh", "-c", `exec "$0" "$@" >/dev/full`}
	servers, environ := newUnopened(t, 3)
	environ = append(environ, "REDLOCK_DATA=redis://"+quorumtest.RedisServer(t).Addr())
	data := redis.NewClient(&redis.Options{Addr: strings.TrimPrefix(environ[1], "REDLOCK_DATA=redis://")})
	defer data.Close()
	testkit.Must(t, data.XAdd(t.Context(), &redis.XAddArgs{Stream: "tq:{mail}:tasks", Values: []string{"a", "b"}}).Err())
	for _, line := range []string{
		"bootstrap", "bootstrap --json", "release --force job", "release --force --json job", "lower-ttl",
		"queue pause mail", "queue resume mail", "queue purge mail --all",
		"reconfigure --yes --max-ttl=30s --to=" + strings.Join(addresses(servers), ","),
	} {
		startBy(t, full, environ, strings.Fields(line)...).ends(0, "the change was made, but the output cannot be written")
	}
	if _, _, code := startBy(t, full, environ, "status", "job").end(); code == 0 {
		t.Error("status exited with 0 although it could not write its output")
	}
}
