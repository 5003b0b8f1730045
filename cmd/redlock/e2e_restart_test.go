//go:build unix

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/inspect"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
)

// supervise starts a server again as soon as it has stopped.
func supervise(t *testing.T, server *redisserver.Server) {
	t.Helper()
	for server.Alive() {
		select {
		case <-time.After(time.Millisecond):
		case <-t.Context().Done():
			t.Fatal("the server does not stop")
		}
	}
	check(t, server.Restart(t.Context()))
}

func TestRestart(t *testing.T) {
	t.Parallel()
	servers := quorumtest.Fleet(t, 3, redisserver.WithConfig("--save", "3600", "1"))
	all := addresses(servers)
	environ := []string{"REDLOCK_NODES=" + strings.Join(all, ",")}
	start(t, environ, "bootstrap").ends(0)

	// The command is told which server to start, and starts none, since here the test does that.
	told := filepath.Join(t.TempDir(), "told")
	script := fmt.Sprintf(`echo "$REDLOCK_NODE $REDLOCK_HOST $REDLOCK_PORT" >>%s`, told)
	p := start(t, environ, "restart", "--all", "--start", script)
	want := ""
	for i, server := range servers {
		if line := p.line(p.stdout); line != all[i]+" has saved its data and stopped" {
			t.Errorf("restart says %q", line)
		}
		supervise(t, server)
		if line := p.line(p.stdout); !strings.HasPrefix(line, all[i]+" grants locks again after ") {
			t.Errorf("restart says %q", line)
		}
		host, port, _ := strings.Cut(all[i], ":")
		want += fmt.Sprintln(all[i], host, port)
	}
	p.prints(0, "", "")
	if got, err := os.ReadFile(told); string(got) != want {
		t.Errorf("the commands were told %q (%v), want %q", got, err, want)
	}

	// Nobody starts this one, until the command was interrupted.
	p = start(t, environ, "restart", "redis://"+all[1], all[2])
	if line := p.line(p.stdout); !strings.HasSuffix(line, "stopped: start it, unless its supervisor does") {
		t.Errorf("restart says %q", line)
	}
	p.signal(syscall.SIGINT)
	p.ends(cli.ExitFailed, "start the node", "still to be restarted: "+all[2])
	supervise(t, servers[1])
	d := decoded[inspect.DoctorDocument](start(t, environ, "doctor", "--for=100ms", "--json"), 0)
	if !slices.ContainsFunc(d.Findings, func(f inspect.FindingDocument) bool {
		return f.Code == "restarted" && f.Node == all[1]
	}) {
		t.Errorf("doctor does not say that the node is in quarantine: %+v", d)
	}
	start(t, environ, "restart", all[0]).ends(cli.ExitFailed, "not all nodes grant locks")
}
