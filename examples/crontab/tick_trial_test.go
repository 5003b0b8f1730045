//go:build unix

// Package crontab_test runs the crontab line of docs/command.md, with a short period.
package crontab_test

import (
	"bufio"
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/examples/internal/ticktrial"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// period is the time between two ticks of the schedule. The tests of the Go schedulers use one second, but here each tick
// starts three redlock processes, and the one that gets the lock keeps running until --min-hold has elapsed. At one tick per
// second, these processes would overload a small machine.
const period = 3 * time.Second

func TestProveEachTickRunsOnce(t *testing.T) {
	testkit.SkipUnlessFullRun(t) // the trial starts too many processes for a busy machine
	binary := filepath.Join(t.TempDir(), "redlock")
	build := exec.CommandContext(t.Context(), "go", "build", "-o", binary, "./cmd/redlock")
	build.Dir, build.Env = "../..", append(os.Environ(), "GOFLAGS=-buildvcs=false") // the race detector would make each start ten times as slow
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	ticktrial.Prove(t, period, func(ctx context.Context, m *ticktrial.Machine) error {
		var running sync.WaitGroup
		defer running.Wait()
		for tick := time.Now().Truncate(period).Add(period); tick.Before(m.End); tick = tick.Add(period) {
			if err := clock.Sleep(ctx, time.Until(tick)+m.Lag); err != nil {
				return err
			}
			running.Go(func() {
				if err := runTick(ctx, binary, m, tick); err != nil && ctx.Err() == nil {
					t.Errorf("cannot start redlock: %v", err)
				}
			})
		}
		return nil
	})
}

// runTick starts redlock run, as cron does at a tick. The lock's name includes the tick's time, because --min-hold is longer
// than the period: with a fixed name, the lock of one tick would still be held at the next tick.
func runTick(ctx context.Context, binary string, m *ticktrial.Machine, tick time.Time) error {
	name := "report:" + tick.UTC().Format(time.RFC3339Nano)
	cmd := exec.CommandContext(ctx, binary, "run", "--json", "--ttl", m.MaxTTL.String(), "--outage-wait", m.Wait.String(),
		"--min-hold", (m.Wait + m.Skew).String(), "--skip-held", name, "--", "sh", "-c", "echo ran; sleep 0.2")
	cmd.Env = append(os.Environ(), "REDLOCK_NODES="+strings.Join(m.Nodes, ","), "REDLOCK_MAX_TTL="+m.MaxTTL.String())
	// Each stream needs its own pipe. redlock closes a shared pipe when the job exits, and could not report a later loss of the lock.
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	stderr, err := cmd.StderrPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	var reading sync.WaitGroup
	reading.Go(func() { record(stdout, m, tick) })
	record(stderr, m, tick)
	reading.Wait()
	_ = cmd.Wait() // the test checks how often the job ran, not the exit codes
	return nil
}

func record(output io.Reader, m *ticktrial.Machine, tick time.Time) {
	for lines := bufio.NewScanner(output); lines.Scan(); {
		switch line := lines.Text(); {
		case line == "ran":
			m.Ran(tick)
		case strings.Contains(line, `"event":"lost"`), strings.Contains(line, `"event":"hold_lost"`):
			m.Lost(tick)
		}
	}
}
