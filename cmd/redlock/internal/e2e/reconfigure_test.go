//go:build unix

package e2e

import (
	"strings"
	"syscall"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/fleet"
)

func TestReconfigure_AddsNodesAndResumesAfterInterrupt(t *testing.T) {
	t.Parallel()
	servers, environ := newUnopened(t, 5)
	all := addresses(servers)
	three := "--nodes=" + strings.Join(all[:3], ",")
	five := "--to=" + strings.Join(all, ",")
	start(t, environ, "bootstrap", three, "--max-ttl=500ms").ends(0)
	start(t, environ, "reconfigure", three, five, "--max-ttl=500ms").ends(cli.ExitUsage, "nothing was changed", "No lock can be acquired for 500ms")
	p := start(t, environ, "reconfigure", three, five, "--max-ttl=20s", "--yes")
	for line := p.line(p.stdout); !strings.HasPrefix(line, "waiting "); line = p.line(p.stdout) {
	}
	p.signal(syscall.SIGINT)
	p.ends(cli.ExitFailed, "run the command again with the same lists")
	d := decoded[fleet.PlanDocument](start(t, environ, "reconfigure", three, five, "--max-ttl=500ms", "--yes", "--json"), 0)
	if !d.Done || d.Nodes != 5 || len(d.Drain) != 0 || len(d.Added) != 2 {
		t.Errorf("the second run reported %+v, want a completed change that adds 2 nodes", d)
	}
	start(t, environ, "reconfigure", three, five, "--yes").ends(0, "The new list of 5 nodes")
	start(t, environ, "run", "--ttl=20s", "job", "--", "true").ends(0)
	start(t, environ, "run", three, "job", "--", "true").ends(cli.ExitUsage, "one of 5 nodes")
}
