//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// With a TTL of 10 minutes, no renewal notices the loss before the command exits.
func TestRun_ReportsLossThatOnlyItsReleaseCanShow(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		flags []string
		code  int
	}{
		"one lock":       {code: cli.ExitLost},
		"several locks":  {[]string{"--also", t.Name()}, cli.ExitLost},
		"a renewed hold": {[]string{"--min-hold", "1h"}, cli.ExitLost},
		"only a warning": {[]string{"--on-lost", "warn"}, 4},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, finish := newFleet(t), filepath.Join(t.TempDir(), "finish")
			flags := append([]string{"--ttl", "10m", "--max-ttl", "10m", "--json"}, tc.flags...)
			p := f.shell(t, `echo ready; until [ -e '`+finish+`' ]; do sleep 0.02; done; exit 4`, flags...)
			p.line(p.stdout)
			f.takeAway(t)
			testkit.Must(t, os.WriteFile(finish, nil, 0o600))
			p.ends(tc.code, `"event":"lost"`)
		})
	}
}
