//go:build unix

package main

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
)

// inBackground starts a program as nohup and the background of a script do: it ignores the terminal's signals.
var inBackground = []string{"sh", "-c", `trap '' HUP INT; exec "$0" "$@"`}

// endTerminal sends the signals that a program gets from a terminal that ends.
func (p *process) endTerminal() {
	p.Helper()
	p.signal(syscall.SIGHUP)
	p.signal(syscall.SIGINT)
}

func TestServeOutlivesTheTerminal(t *testing.T) {
	g := serveBy(t, inBackground, nil, "--memory")
	c := g.client(t, redis.Options{})
	wantSays(t, c, "LOCK.ACQUIRE job one 60000", "1")
	g.endTerminal()
	wantSays(t, c, "LOCK.ACQUIRE job two 60000 WAIT 500", "0") // it would end at once if the gateway did
	wantSays(t, c, "LOCK.EXTEND job one 60000", "1")
}

// A gateway whose log nobody reads any more goes on serving.
func TestServeOutlivesTheReaderOfItsLog(t *testing.T) {
	log := filepath.Join(t.TempDir(), "log")
	check(t, syscall.Mkfifo(log, 0o600))
	reader, err := os.OpenFile(log, os.O_RDWR, 0) // also for writing, so that nobody waits for the other end
	check(t, err)
	g := serveBy(t, []string{"sh", "-c", `exec "$0" "$@" 2>'` + log + `'`}, nil, "--memory", "--log-level", "debug")
	check(t, reader.Close())
	for range 3 {
		c := g.client(t, redis.Options{})
		wantSays(t, c, "PING", "PONG")
		_ = c.Close() // which is logged
	}
	clitest.Await(t, "the clients have gone", func() bool {
		return strings.Contains(says(g.client(t, redis.Options{}), "INFO clients"), "connected_clients:1")
	})
}

func TestMeasuringOutlivesTheTerminal(t *testing.T) {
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
			t.Errorf("%s%s", stdout, stderr)
		}
	}
}

func TestWatchingOutlivesTheTerminal(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	tests := map[string]*process{
		"locks":  f.startBy(t, inBackground, "list", "--json", "--watch", "--every", "10ms"),
		"queues": startBy(t, inBackground, nil, "queue", "list", "--data", f.servers[0].Addr(), "--json", "--watch"),
	}
	for name, p := range tests {
		p.line(p.stdout) // it is watching
		p.endTerminal()
		for range map[string]int{"locks": 20, "queues": 1}[name] {
			p.line(p.stdout)
		}
		p.signal(syscall.SIGTERM)
		p.ends(0)
	}
}
