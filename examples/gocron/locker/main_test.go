package main

import (
	"context"
	"log"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/quorumlock/quorumlock/examples/gocron/internal/lockstep"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/process"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestMain(m *testing.M) {
	config, isChild := lockstep.Child()
	if !isChild {
		os.Exit(quorumtest.LeakFree(m))
	}
	locker, err := redlock.Open(context.Background(), config.Nodes)
	if err != nil {
		log.Fatal(err)
	}
	err = lockstep.Serve(config, redlock.ErrHeld, func(now func() time.Time) gocron.SchedulerOption {
		if config.Variant == "obvious" {
			return gocron.WithDistributedLocker(obviousLocker{locker})
		}
		return gocron.WithDistributedLocker(tickLocker{locker, time.Second, now})
	})
	locker.Close()
	if err != nil {
		log.Fatal(err)
	}
}

// obviousLocker holds a lock with the job's name while the job runs, which docs/scheduled-jobs.md warns against.
type obviousLocker struct{ locker *redlock.Locker }

func (l obviousLocker) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	lease, err := l.locker.TryAcquire(ctx, job)
	return obviousLock{lease}, err
}

type obviousLock struct{ lease *redlock.Lease }

func (l obviousLock) Unlock(ctx context.Context) error { return l.lease.Release(ctx) }

const ticks = 40

func TestOneRunPerTick(t *testing.T) {
	for name, tc := range map[string]struct {
		lags     [3]int
		longJobs bool
		// killAt is the step before which the first process is killed, or 0.
		killAt int
	}{
		"equal clocks":                     {},
		"clocks that lag by several ticks": {lags: [3]int{0, 1, 3}},
		"jobs longer than a tick":          {lags: [3]int{0, 0, 1}, longJobs: true},
		"a process dies during its jobs":   {lags: [3]int{0, 2, 2}, longJobs: true, killAt: ticks / 2},
	} {
		t.Run(name, func(t *testing.T) {
			ran := 0
			for tick, outcomes := range play(t, lockstep.Config{LongJobs: tc.longJobs}, tc.lags, tc.killAt) {
				runs := count(outcomes, lockstep.Ran)
				// On a busy machine the servers may answer too late. That may cost a tick, but never silently.
				if runs > 1 || count(outcomes, lockstep.Skipped) == len(outcomes) {
					t.Errorf("tick %d ran %d times: %q", tick, runs, outcomes)
				}
				ran += runs
			}
			if t.Logf("%d runs in %d ticks", ran, ticks); ran < ticks/2 {
				t.Error("most ticks failed")
			}
		})
	}
}

// The test above can detect duplicates.
func TestTheObviousAdapterRepeatsTicks(t *testing.T) {
	played := play(t, lockstep.Config{Variant: "obvious"}, [3]int{0, 1, 3}, 0)
	if !slices.ContainsFunc(played, func(outcomes []string) bool { return count(outcomes, lockstep.Ran) > 1 }) {
		t.Errorf("no tick ran twice: %q", played)
	}
}

// play runs three processes, whose clocks lag by the given numbers of ticks. It returns their outcomes for each tick.
func play(t *testing.T, config lockstep.Config, lags [3]int, killAt int) [][]string {
	t.Helper()
	for _, server := range quorumtest.LockNodes(t, 3) {
		config.Nodes = append(config.Nodes, server.Addr())
	}
	var processes []*process.Worker
	for range lags {
		p, err := lockstep.Start(t.Context(), config)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = p.Kill() })
		processes = append(processes, p)
	}
	played := make([][]string, ticks)
	for step := range ticks + slices.Max(lags[:]) {
		if killAt > 0 && step == killAt {
			if err := processes[0].Kill(); err != nil {
				t.Fatal(err)
			}
			processes[0] = nil
		}
		var due []*process.Worker
		var dueTicks []int
		for i, p := range processes {
			if tick := step - lags[i]; p != nil && tick >= 0 && tick < ticks {
				due, dueTicks = append(due, p), append(dueTicks, tick)
			}
		}
		outcomes, err := lockstep.Tick(due...)
		if err != nil {
			t.Fatal(err)
		}
		for i, tick := range dueTicks {
			played[tick] = append(played[tick], outcomes[i])
		}
	}
	return played
}

func count(outcomes []string, want string) (n int) {
	for _, outcome := range outcomes {
		if outcome == want {
			n++
		}
	}
	return n
}
