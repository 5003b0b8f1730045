//go:build unix

package e2e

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
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// supervise waits until a server has stopped, and starts it again.
func supervise(t *testing.T, server *redisserver.Server) {
	t.Helper()
	for server.Alive() {
		select {
		case <-time.After(time.Millisecond):
		case <-t.Context().Done():
			t.Fatal("the server does not stop")
		}
	}
	testkit.Must(t, server.Restart(t.Context()))
}

func TestRestart_RestartsNodesOneAtATime(t *testing.T) {
	t.Parallel()
	servers := quorumtest.Fleet(t, 3, redisserver.WithConfig("--save", "3600", "1"))
	all := addresses(servers)
	environ := []string{"REDLOCK_NODES=" + strings.Join(all, ",")}
	start(t, environ, "bootstrap", "--max-ttl=4s").ends(0)

	// The --start script only records which server it should start. The test starts the server itself.
	told := filepath.Join(t.TempDir(), "told")
	script := fmt.Sprintf(`echo "$REDLOCK_NODE $REDLOCK_HOST $REDLOCK_PORT" >>%s`, told)
	p := start(t, environ, "restart", "--all", "--start", script)
	want := ""
	for i, server := range servers {
		line := p.line(p.stdout)
		if i > 0 && strings.HasPrefix(line, all[i-1]+" needs another ") { // unless that time has passed already
			line = p.line(p.stdout)
		}
		if line != all[i]+" has saved its data and stopped" {
			t.Errorf("restart printed %q, want that the node has saved its data and stopped", line)
		}
		supervise(t, server)
		if line := p.line(p.stdout); !strings.HasPrefix(line, all[i]+" is in quarantine for another ") {
			t.Errorf("restart printed %q, want the rest of the quarantine", line)
		}
		if line := p.line(p.stdout); !strings.HasPrefix(line, all[i]+" grants locks again after ") {
			t.Errorf("restart printed %q, want that the node grants locks again", line)
		}
		host, port, _ := strings.Cut(all[i], ":")
		want += fmt.Sprintln(all[i], host, port)
	}
	p.prints(0, "", "")
	if got, err := os.ReadFile(told); string(got) != want {
		t.Errorf("the --start script recorded %q (%v), want %q", got, err, want)
	}

	// This time the server stays down until redlock restart has been interrupted.
	p = start(t, environ, "restart", "redis://"+all[1], all[2])
	if line := p.line(p.stdout); !strings.HasSuffix(line, "stopped: start it, unless its supervisor does") {
		t.Errorf("restart printed %q, want a request to start the node", line)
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
