//go:build unix

package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/inspect"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// When the nodes lose a lock's key, the holder does not notice immediately and keeps working. status, list and release must
// therefore not report that lock as free.
func TestCommands_DoNotReportLockFreeAfterDataLoss(t *testing.T) {
	t.Parallel()
	for name, flushed := range map[string]int{"a majority is flushed": 2, "all are flushed": 3} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			servers, environ := newUnopened(t, 3)
			start(t, environ, "bootstrap", "--max-ttl", "1h", "--wait", "30s").ends(0)
			for i, s := range servers {
				c := redis.NewClient(&redis.Options{Addr: s.Addr()})
				t.Cleanup(func() { c.Close() })
				testkit.Must(t, c.Set(t.Context(), "job", "0123456789012345678901.worker", time.Hour).Err())
				if i < flushed {
					testkit.Must(t, c.FlushAll(t.Context()).Err())
				}
			}
			start(t, environ, "status", "job").ends(cli.ExitNotAcquired, `"job" may be held`, "in quarantine for another")
			if d := decoded[inspect.StatusDocument](start(t, environ, "status", "--json", "job"), cli.ExitNotAcquired); d.Verdict != "unknown" {
				t.Errorf("status --json: %+v, want the verdict unknown", d)
			}
			start(t, environ, "status", "--permits", "2", "job").ends(cli.ExitNotAcquired, "0     unknown", "More may be held")
			if d := decoded[inspect.ListDocument](start(t, environ, "list", "--json"), cli.ExitNotAcquired); d.Complete {
				t.Errorf("list --json: %+v, want an incomplete list", d)
			}
			for range 2 { // the first call may still find a key to delete
				if stdout, _, _ := start(t, environ, "release", "--force", "job").end(); stdout == "" || strings.Contains(stdout, "free") {
					t.Errorf("release printed the following, want output that does not call the lock free:\n%s", stdout)
				}
			}
		})
	}
}
