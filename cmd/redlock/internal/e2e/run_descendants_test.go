//go:build linux

package e2e

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/child"
	"github.com/quorumlock/quorumlock/internal/testenv"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// Whether the lock is lost or redlock is terminated or killed, no descendant of the command may keep running. The test makes
// 12 runs, or 204 with REDLOCK_PROVE=1. Use -count for more.
func TestProveRun_NoDescendantOutlivesTheLock(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	// The worker ignores SIGTERM and SIGHUP, and prints its process ID on the first line.
	const worker = `sh -c 'trap "" TERM HUP; echo $$; sleep 60; echo "went on"'`
	jobs := map[string]string{
		"timeout":          `timeout 60 ` + worker + `; echo "went on"`,
		"setsid":           `setsid --wait ` + worker + `; echo "went on"`,
		"su":               `su nobody -s /bin/sh -c "$WORKER"; echo "went on"`,
		"an orphan daemon": `(setsid env -i ` + worker + ` &); sleep 60; echo "went on"`,
	}
	endings := map[string]func(t *testing.T, p *process, name string){
		"a lost lock": func(t *testing.T, _ *process, name string) {
			t.Helper()
			f.each(t, func(c *redis.Client) error { return c.Del(t.Context(), name).Err() })
		},
		"SIGTERM": func(_ *testing.T, p *process, _ string) { p.signal(syscall.SIGTERM) },
		"SIGKILL": func(_ *testing.T, p *process, _ string) { p.signal(syscall.SIGKILL) },
	}
	rounds := 1
	if testkit.FullRun() {
		rounds = 17
	}
	var (
		mu           sync.Mutex
		runs, failed int
	)
	t.Run("jobs", func(t *testing.T) {
		for what, script := range jobs {
			for how, end := range endings {
				t.Run(what+" and "+how, func(t *testing.T) {
					t.Parallel()
					if what == "su" && os.Getuid() != 0 {
						testenv.Skipf(t, "only root may become another user")
					}
					for round := range rounds {
						name := fmt.Sprint(t.Name(), round)
						p := f.startBy(t, []string{"env", "WORKER=" + worker}, "run", "--wait", "1m", "--ttl", "6s", "--kill-after", "50ms",
							name, "--", "sh", "-c", script)
						id := must(strconv.Atoi(p.line(p.stdout)))
						end(t, p, name)
						_, _ = p.cmd.Process.Wait()
						alive := how != "SIGKILL" && slices.ContainsFunc(child.Processes(), func(o child.Process) bool { // checked as soon as redlock has exited, because another client may now acquire the lock
							return o.ID == id && !o.Exited
						})
						stdout, _ := io.ReadAll(p.stdout) // returns when the last descendant has exited
						stderr, _ := io.ReadAll(p.stderr)
						_ = p.cmd.Wait() // closes the pipes
						mu.Lock()
						runs++
						if alive || strings.Contains(string(stdout), "went on") {
							failed++
							t.Errorf("round %d: the worker kept running without the lock\n%s%s", round, stdout, stderr)
						}
						mu.Unlock()
					}
				})
			}
		}
	})
	t.Logf("%d of %d jobs kept running without the lock", failed, runs)
}
