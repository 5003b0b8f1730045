//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// inBackground is a command prefix that starts a program with SIGHUP and SIGINT ignored, as nohup and a script's "&" do.
var inBackground = []string{"sh", "-c", `trap '' HUP INT; exec "$0" "$@"`}

// endTerminal sends SIGHUP and SIGINT, the signals that a program can get from a terminal that is interrupted or closed.
func (p *process) endTerminal() {
	p.Helper()
	p.signal(syscall.SIGHUP)
	p.signal(syscall.SIGINT)
}

func TestServe_KeepsRunningUnderNohup(t *testing.T) {
	t.Parallel()
	g := serveBy(t, inBackground, nil, "--memory")
	c := g.client(t, redis.Options{})
	wantSays(t, c, "LOCK.ACQUIRE job one 60000", "1")
	g.endTerminal()
	wantSays(t, c, "LOCK.ACQUIRE job two 60000 WAIT 500", "0") // the wait would fail if the gateway were shutting down
	wantSays(t, c, "LOCK.EXTEND job one 60000", "1")
}

// The gateway keeps serving when writes to its log fail with a broken pipe.
func TestServe_SurvivesClosedLogPipe(t *testing.T) {
	t.Parallel()
	log := filepath.Join(t.TempDir(), "log")
	testkit.Must(t, syscall.Mkfifo(log, 0o600))
	reader, err := os.OpenFile(log, os.O_RDWR, 0) // O_RDWR, so that opening the FIFO does not block
	testkit.Must(t, err)
	g := serveBy(t, []string{"sh", "-c", `exec "$0" "$@" 2>'` + log + `'`}, nil, "--memory", "--log-level", "debug")
	testkit.Must(t, reader.Close())
	for range 3 {
		c := g.client(t, redis.Options{})
		wantSays(t, c, "PING", "PONG")
		_ = c.Close() // makes the gateway write to its log
	}
	clitest.Await(t, "the clients have disconnected", func() bool {
		return strings.Contains(says(g.client(t, redis.Options{}), "INFO clients"), "connected_clients:1")
	})
}

func TestBenchAndDemo_KeepRunningUnderNohup(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	bench := f.startBy(t, inBackground, "bench", "--for", "2s", "--ttl", "20s", "--callers", "1", "--clients", "0")
	f.awaitLocks(t)
	demo := startBy(t, inBackground, nil, "demo", "--memory", "--for", "2s")
	demo.line(demo.stdout)
	demo.line(demo.stdout) // the demo is running
	for _, p := range []*process{bench, demo} {
		p.endTerminal()
		if stdout, stderr, _ := p.end(); strings.Contains(stdout, "Stopped ") {
			t.Errorf("the command stopped early:\n%s%s", stdout, stderr)
		}
	}
}

func TestWatchFlag_KeepsRunningUnderNohup(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	tests := map[string]*process{
		"locks":  f.startBy(t, inBackground, "list", "--json", "--watch", "--every", "10ms"),
		"queues": startBy(t, inBackground, nil, "queue", "list", "--data", f.servers[0].Addr(), "--json", "--watch"),
	}
	for name, p := range tests {
		p.line(p.stdout) // the first output shows that the watch has started
		p.endTerminal()
		for range map[string]int{"locks": 20, "queues": 1}[name] {
			p.line(p.stdout)
		}
		p.signal(syscall.SIGTERM)
		p.ends(0)
	}
}
