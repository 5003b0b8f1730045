//go:build unix

package e2e

import (
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/inspect"
)

// With --shared, commands run concurrently. They exclude writers until they exit or the lock is released by force.
func TestRun_SharedAdmitsReadersAndExcludesWriters(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	var readers []*process
	for range 2 {
		p := f.start(t, "run", "--ttl", "30s", "--wait", "1m", "--shared", "--on-lost", "warn", "doc", "--", "sh", "-c", "echo reading; read line; exit 0")
		p.line(p.stdout)
		readers = append(readers, p)
	}
	f.start(t, "run", "--ttl", "20s", "doc", "--", "true").ends(cli.ExitNotAcquired, "is held by readers")
	f.start(t, "status", "doc").ends(0, `"doc" is held by readers`)
	if d := decoded[inspect.StatusDocument](f.start(t, "status", "--json", "doc"), 0); !d.Shared || d.Verdict != inspect.VerdictHeld {
		t.Errorf("status --json: %+v", d)
	}
	if d := decoded[inspect.ListDocument](f.start(t, "list", "--json"), 0); len(d.Locks) != 1 || !d.Locks[0].Shared || d.Locks[0].ThirdParty {
		t.Errorf("list --json: %+v", d)
	}
	f.start(t, "release", "--force", "doc").ends(0, "It was held by readers")
	f.start(t, "run", "--ttl", "20s", "--wait", "5s", "doc", "--", "true").ends(0)
	for _, p := range readers {
		_ = p.stdin.Close()
		p.ends(0)
	}
	f.start(t, "run", "--shared", "--permits", "2", "doc", "--", "true").ends(cli.ExitUsage, "--shared")
	f.start(t, "run", "--shared", "--also", "other", "doc", "--", "true").ends(cli.ExitUsage, "--shared")
}
