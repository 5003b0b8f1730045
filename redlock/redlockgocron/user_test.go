package redlockgocron_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/internal/usertest"
	"github.com/quorumlock/quorumlock/redlock/redlockgocron"
	"github.com/quorumlock/quorumlock/redlock/redlocktest"
)

func TestArguments_AreNotKept(t *testing.T) {
	var (
		a usertest.Arguments
		j journal
	)
	job := j.job("", a.String("0 3 29 2 *"), 0)
	job.Name = a.String("report")
	added := j.add(t, newScheduler(t), redlocktest.New(t).Locker, job)
	if kept := a.Reuse(added); len(kept) > 0 {
		t.Errorf("the job still refers to the arguments %q", kept)
	}
}

func TestNewJob_FaultOfRunFailsOneTick(t *testing.T) {
	for _, fault := range usertest.Faults {
		t.Run(fault.Name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var j journal
				log, locker, job := noticetest.Capture(t), redlocktest.New(t), j.job("a", "5,10 0 * * * *", 0)
				record := job.Run
				job.Run = func(ctx context.Context, tick time.Time) error {
					if tick.Second() == 5 {
						return fault.Commit()
					}
					return record(ctx, tick)
				}
				j.add(t, newScheduler(t), locker.Locker, job)
				time.Sleep(10 * time.Minute)
				j.wantRuns(t, "a 00:10")
				j.wantError(t, "", gocron.ErrPanicRecovered)
				if held := locker.Leases(); len(held) > 0 || !usertest.HasStack(log.String()) {
					t.Errorf("%d locks are held, and the log is %q, want none and the stack", len(held), log)
				}
			})
		})
	}
}

func TestNewJob_PanicReachesListener(t *testing.T) {
	for name, global := range map[string]bool{"of the job": false, "of the scheduler": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var j journal
				noticetest.Capture(t)
				job, values := j.job("a", "5 0 * * * *", 0), make(chan any, 1)
				job.Run = func(context.Context, time.Time) error { return usertest.Panic.Commit() }
				listener := gocron.WithEventListeners(gocron.AfterJobRunsWithPanic(func(_ uuid.UUID, _ string, value any) { values <- value }))
				if global {
					j.add(t, newScheduler(t, gocron.WithGlobalJobOptions(listener)), redlocktest.New(t).Locker, job)
				} else {
					j.add(t, newScheduler(t), redlocktest.New(t).Locker, job, listener)
				}
				time.Sleep(time.Minute)
				if len(values) == 0 || <-values != usertest.PanicValue {
					t.Error("the listener has not got the value of the panic")
				}
			})
		})
	}
}

// The hook stands for a freeze between the check of the lateness and the start of the work.
func TestNewJob_SkipsTickThatBecomesLateWhileItIsAcquired(t *testing.T) {
	for name, noOutageWait := range map[string]bool{"with an outage wait": false, "without": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var j journal
				noticetest.Capture(t)
				locker := redlocktest.New(t, redlock.WithHooks(redlock.Hooks{Acquired: func(redlock.AcquiredEvent) { time.Sleep(10 * time.Second) }}))
				job := j.job("a", "5 0 * * * *", 0)
				job.MaxDelay, job.NoOutageWait = time.Second, noOutageWait
				j.add(t, newScheduler(t), locker.Locker, job)
				time.Sleep(time.Minute)
				j.wantRuns(t)
				j.wantError(t, "over MaxDelay", redlockgocron.ErrSkipped)
			})
		})
	}
}

func TestUserTables_CoverEveryEntryPoint(t *testing.T) {
	for _, table := range []struct {
		takes usertest.Parameter
		rows  []string
	}{
		{usertest.TakesMemory, []string{"redlockgocron.NewJob"}},
		{usertest.TakesCode, []string{"redlockgocron.NewJob"}},
	} {
		if missing, err := usertest.Uncovered(table.rows, table.takes, "."); err != nil || len(missing) > 0 {
			t.Errorf("add rows for %q (%v)", missing, err)
		}
	}
}
