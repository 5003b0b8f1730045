//go:build unix

package e2e

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/inspect"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// storeOnFirst stores a lock on the first server only, as if its holder had the rest of its majority on a frozen server.
func (f *testFleet) storeOnFirst(t *testing.T, name string) {
	t.Helper()
	testkit.Must(t, f.first(t).Set(t.Context(), name, "0123456789012345678901.host:1", time.Hour).Err())
}

func TestProveCommands_TellWhatTheyKnowBesideFrozenServer(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	f.environ = append(f.environ, clitest.RealGrace+"=1")
	must(f.locker.Acquire(t.Context(), "job"))
	must(f.locker.Acquire(t.Context(), "read", redlock.WithShared()))
	for range 2 {
		must(f.locker.Acquire(t.Context(), "pool", redlock.WithPermits(2)))
	}
	// An acquisition returns before its last vote, but the test needs each lock on the two servers that stay alive.
	f.each(t, func(c *redis.Client) error {
		testkit.EventuallySucceeds(t, "the server has all locks", func() error {
			return cli.ErrorIf(c.Exists(t.Context(), "job", "read", "pool", "pool:permit:1").Val() < 4, "a key is missing")
		})
		return nil
	})
	testkit.Must(t, f.servers[2].Pause())
	named := f.servers[2].Addr() + ": no reply"

	f.start(t, "status", "job").ends(0, "is held by the test on 2 of 3 nodes", named)
	f.start(t, "status", "read").ends(0, "is held by readers", named)
	f.start(t, "status", "other").ends(0, "is free.", named)
	f.start(t, "status", "--permits=3", "pool").ends(0, "2 of the 3 permits", named)
	f.start(t, "list").ends(0, "Found 4 held locks.\n", named)
	f.start(t, "release", "--force", "job").ends(0, "was released on 2 of 3 nodes", named)
	f.start(t, "release", "--force", "read").ends(0, "It was held by readers", named)

	f.storeOnFirst(t, "maybe")
	f.storeOnFirst(t, "other:permit:5")
	f.start(t, "status", "maybe").ends(cli.ExitNotAcquired, "may be held", named)
	f.start(t, "status", "other").ends(cli.ExitNotAcquired, "5     unknown", "More may be held", named)
	f.start(t, "status", "--permits=2", "other").ends(cli.ExitNotAcquired, "5     unknown", named)
	f.start(t, "release", "--force", "other").ends(0, "other:permit:5  (may be held)", named)
	d := decoded[inspect.ListDocument](f.start(t, "list", "--json"), cli.ExitNotAcquired)
	if d.Complete || !slices.Equal(d.Uncertain, []string{"maybe", "other:permit:5"}) {
		t.Errorf("list --json: %+v, want an incomplete list that names both uncertain locks", d)
	}
	f.start(t, "release", "--force", "maybe").ends(0, "was released on 1 of 3 nodes", named)
}

func TestProveCommands_WaitForSlowServerWhoseReplyMatters(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	f.storeOnFirst(t, "job")
	testkit.Must(t, (&testFleet{servers: f.servers[2:]}).first(t).Set(t.Context(), "job", f.first(t).Get(t.Context(), "job").Val(), time.Hour).Err())
	proxy := must(faultproxy.Start(f.servers[2].Addr(), 1))
	t.Cleanup(func() { _ = proxy.Close() })
	f.environ = []string{strings.Replace(f.environ[0], f.servers[2].Addr(), proxy.Addr(), 1), clitest.RealGrace + "=1"}
	for _, tc := range []struct{ args, want string }{
		{"status job", "is held by host:1 on 2 of 3 nodes"},
		{"list", "Found 1 held lock.\n"},
		{"release --force job", "was released on 2 of 3 nodes"},
	} {
		// On a busy machine, the delay can grow into a timeout.
		testkit.EventuallySucceeds(t, tc.args+" counts the slow server", func() error {
			f.storeOnFirst(t, "job")
			proxy.HoldCommand(1, faultproxy.Named("info"), 400*time.Millisecond)
			stdout, stderr, code := f.start(t, strings.Fields(tc.args)...).end()
			return cli.ErrorIf(code != 0 || !strings.Contains(stdout, tc.want), "exit code %d\n%s%s", code, stdout, stderr)
		})
	}
}

// medianTime returns the median duration of a command that succeeds. It calls prepare before each run.
func medianTime(t *testing.T, environ []string, args string, prepare func()) time.Duration {
	t.Helper()
	times := make([]time.Duration, 9)
	for i := range times {
		prepare()
		began := time.Now()
		start(t, append(environ, clitest.RealGrace+"=1"), strings.Fields(args)...).ends(0)
		times[i] = time.Since(began)
	}
	slices.Sort(times)
	return times[len(times)/2].Round(100 * time.Microsecond)
}

// Run this test with -v on a quiet machine, and without the race detector, to see the times.
func TestProveCommandTime_BesideFrozenMinority(t *testing.T) {
	testkit.SkipUnlessFullRun(t)
	limits := []struct {
		args  string
		limit time.Duration
	}{
		{"run other -- true", 500 * time.Millisecond},
		{"run --shared read -- true", 500 * time.Millisecond},
		{"run --permits=3 pool -- true", 500 * time.Millisecond},
		{"status job", time.Second},
		{"status other", time.Second},
		{"list", 2 * time.Second},
		{"release --force job", time.Second},
	}
	for _, size := range []int{3, 5} {
		servers := quorumtest.LockNodes(t, size)
		var addresses []string
		for _, s := range servers {
			addresses = append(addresses, s.Addr())
		}
		environ := []string{"REDLOCK_NODES=" + strings.Join(addresses, ",")}
		live := &testFleet{servers: servers[:quorum.Majority(size)]}
		hold := func() {
			live.each(t, func(c *redis.Client) error {
				return c.Set(t.Context(), "job", "0123456789012345678901.host:1", time.Hour).Err()
			})
		}
		var healthy []time.Duration
		for _, l := range limits {
			healthy = append(healthy, medianTime(t, environ, l.args, hold))
		}
		for _, s := range servers[len(live.servers):] {
			testkit.Must(t, s.Pause())
		}
		for i, l := range limits {
			took := medianTime(t, environ, l.args, hold)
			text := fmt.Sprintf("%d of %d frozen: %-30s %8v (healthy: %v)", size-len(live.servers), size, l.args, took, healthy[i])
			if t.Log(text); took > l.limit {
				t.Errorf("%s, want at most %v", text, l.limit)
			}
		}
	}
}

// Run this test like TestProveCommandTime_BesideFrozenMinority.
func TestProveCommandTime_BesideManyProcesses(t *testing.T) {
	testkit.SkipUnlessFullRun(t)
	const args = "run job -- true"
	f := newFleet(t)
	empty := medianTime(t, f.environ, args, func() {})
	for range 1000 {
		idle := exec.CommandContext(t.Context(), "sleep", "600")
		testkit.Must(t, idle.Start())
		t.Cleanup(func() { _ = idle.Wait() })
	}
	crowded := medianTime(t, f.environ, args, func() {})
	ratio := float64(crowded) / float64(empty)
	if t.Logf("%s: %v beside 1,000 processes, %v without: ratio %.2f", args, crowded, empty, ratio); ratio > 1.3 {
		t.Error("want a ratio of at most 1.3")
	}
}
