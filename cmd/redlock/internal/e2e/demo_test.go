//go:build unix

package e2e

import (
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/demo"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// checkGone checks that a demo has left neither files nor servers.
func checkGone(t *testing.T, temp string, nodes []string) {
	t.Helper()
	left, err := os.ReadDir(temp)
	if err != nil || len(left) > 0 {
		t.Errorf("the demo has left %v (%v)", left, err)
	}
	if len(nodes) != demo.NodeCount {
		t.Errorf("nodes are %q, want %d", nodes, demo.NodeCount)
	}
	for _, node := range nodes {
		if conn, err := net.Dial("tcp", node); err == nil {
			_ = conn.Close()
			t.Errorf("a server is still listening at %s", node)
		}
	}
}

// needServers skips the test if redis-server is not installed.
func needServers(t *testing.T) { quorumtest.Fleet(t, 1) }

func TestDemo_RunsOnRealServersAndCleansUp(t *testing.T) {
	t.Parallel()
	needServers(t)
	temp := t.TempDir()
	p := decoded[demo.Report](start(t, []string{"TMPDIR=" + temp}, "demo", "--for", "5s", "--json"), 0) // exit code 0 means that every fault took effect
	if p.Overlaps != 0 || p.Acquisitions == 0 || p.Nodes != demo.KindServers || len(p.Faults) != 2 {
		t.Errorf("got report %+v, want acquisitions without overlaps, on real servers, with 2 faults", p)
	}
	checkGone(t, temp, p.NodeNames)
}

func TestDemo_CleansUpWhenInterrupted(t *testing.T) {
	t.Parallel()
	needServers(t)
	for _, sig := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM} {
		t.Run(sig.String(), func(t *testing.T) {
			temp := t.TempDir()
			p := start(t, []string{"TMPDIR=" + temp}, "demo", "--for", "1m")
			p.line(p.stdout) // the introduction
			list := strings.TrimSpace(strings.TrimPrefix(p.line(p.stdout), "Nodes:"))
			p.line(p.stdout) // a blank line
			p.line(p.stdout) // the first event: the demo is running
			p.signal(sig)
			p.ends(0, "Stopped ")
			checkGone(t, temp, strings.Split(list, ", "))
		})
	}
}
