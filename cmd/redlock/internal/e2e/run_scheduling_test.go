//go:build unix

package e2e

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// awaitEvent reads standard error of redlock run --json up to the given event.
func (p *process) awaitEvent(event string) {
	p.Helper()
	for line := ""; !strings.Contains(line, `"event":"`+event+`"`); {
		line = p.line(p.stderr)
	}
}

// checkHeld checks that the lock named after the test is held.
func (f *testFleet) checkHeld(t *testing.T) {
	t.Helper()
	f.start(t, "run", "--outage-wait", "1m", "--ttl", "20s", t.Name(), "--", "true").ends(cli.ExitNotAcquired, "is held by")
}

func TestRun_OutageWaitRunsCommandAfterQuarantineEnds(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string][]string{"one lock": nil, "several locks": {"--also", "other"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			environ := []string{"REDLOCK_NODES=" + quorumtest.RedisServer(t).Addr()} // a new server starts in quarantine
			args := append([]string{"run", "--max-ttl", "3s", "--ttl", "3s", "--on-lost", "warn", "--outage-wait", "1m"}, flags...)
			started := time.Now()
			start(t, environ, append(args, "job", "--", "echo", "ran")...).prints(0, "ran\n", whatever)
			if took := time.Since(started); took < 3*time.Second {
				t.Errorf("the command ran after %v, before the end of the quarantine", took)
			}
		})
	}
}

func TestRun_OutageWaitGivesUpIfLockIsHeldOrWaitElapses(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	defer f.hold(t).Release(t.Context())
	f.start(t, "run", "--outage-wait", "1h", "--ttl", "20s", "--skip-held", t.Name(), "--", "echo", "ran").prints(0, "", whatever)
	for _, server := range f.servers {
		testkit.Must(t, server.Kill())
	}
	f.start(t, "run", "--outage-wait", "300ms", "--skip-held", "--exit-unavailable", "69", "job", "--", "echo", "ran").
		prints(69, "", "the outage wait has elapsed")
	f.start(t, "run", "--outage-wait", "1m", "--wait", "1m", "job", "--", "true").ends(cli.ExitUsage, "cannot be combined with --wait")
}

// --min-hold is longer than MaxTTL here, so redlock keeps running after the command has exited, to renew the lock. The first
// SIGTERM only prints a notice. The second one makes redlock exit without releasing the lock.
func TestRun_ExitsOnlyOnSecondSIGTERMDuringLongMinHold(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	p := f.shell(t, "exit 4", "--min-hold", "1h", "--json")
	p.awaitEvent("holding")
	p.signal(syscall.SIGTERM)
	if line := p.line(p.stderr); !strings.Contains(line, "another signal ends redlock") {
		t.Fatalf("after the first signal, redlock wrote %s", line)
	}
	f.checkHeld(t)
	<-time.After(cli.SameEvent)
	p.signal(syscall.SIGTERM)
	p.ends(4)
	f.checkHeld(t)
	for _, server := range f.servers {
		if stored := storedMaxTTL(t, server); stored != redlock.DefaultMaxTTL {
			t.Errorf("the stored MaxTTL is %v, want %v", stored, redlock.DefaultMaxTTL)
		}
	}
}

func TestRun_ReturnsCommandsExitCodeIfLockIsLostDuringMinHold(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	p := f.shell(t, "exit 4", "--min-hold", "1h", "--json")
	p.awaitEvent("holding")
	f.takeAway(t)
	p.ends(4, `"event":"hold_lost"`)
}

func TestRun_DoesNotWaitForMinHoldIfCommandCannotStart(t *testing.T) {
	t.Parallel()
	script := filepath.Join(t.TempDir(), "script")
	clitest.WriteProgram(t, script, "#!/no/such/interpreter\n")
	newFleet(t).start(t, "run", "--outage-wait", "2h", "--min-hold", "1h", "--ttl", "20s", "job", "--", script).
		ends(cli.ExitNoCommand, "--min-hold 1h0m0s is not longer than --outage-wait 2h0m0s")
}

func TestRun_SkipHeldReportsReaders(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	defer must(f.locker.Acquire(t.Context(), t.Name(), redlock.WithShared())).Release(t.Context())
	f.start(t, "run", "--outage-wait", "1m", "--ttl", "20s", "--skip-held", t.Name(), "--", "echo", "ran").
		prints(0, "", `skipped: "`+t.Name()+`" is held by readers`)
}

// service is a shell script that imitates a server with one worker process. The worker prints each signal that it gets, and
// exits when standard input is closed. The main process prints "reloading" on SIGHUP and "stopping" on SIGTERM, and exits
// only after the worker has exited.
const service = `exec 3<&0
trap 'echo reloading' HUP
trap 'echo stopping' TERM
sh -c 'trap "echo worker got HUP" HUP; trap "echo worker got TERM" TERM; echo ready; cat; echo worker done' <&3 &
until wait; do :; done
exit 3`

func TestRun_ServiceFlagForwardsSignalsOnlyToMainProcess(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	p := f.shell(t, service, "--service")
	p.line(p.stdout)
	for _, step := range []struct {
		sig  syscall.Signal
		want string
	}{{syscall.SIGHUP, "reloading"}, {syscall.SIGTERM, "stopping"}} {
		p.signal(step.sig)
		if got := p.line(p.stdout); got != step.want {
			t.Fatalf("after %v, the output is %q, want %q", step.sig, got, step.want)
		}
		f.checkHeld(t)
	}
	p.prints(3, "worker done\n", whatever)
	f.checkFree(t)
}

func TestRun_ServiceFlagTerminatesWorkersAfterMainProcessExits(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	p := f.shell(t, `sh -c 'trap "echo terminated; exit" TERM; echo ready; for i in $(seq 300); do sleep 0.1; done' & read line; exit 3`, "--service")
	p.line(p.stdout)
	p.prints(3, "terminated\n", whatever)
}

func TestRun_ServiceFlagKeepsWaitingForLockAfterSIGHUP(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	lease := f.hold(t)
	p := f.shell(t, "echo ran", "--service")
	f.awaitWaiter(t)
	p.signal(syscall.SIGHUP)
	f.checkHeld(t) // also gives the signal time to arrive
	testkit.Must(t, lease.Release(t.Context()))
	p.prints(0, "ran\n", whatever)
}
