package redlockgocron_test

import (
	"context"
	"errors"
	"maps"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	_ "time/tzdata" // the machine may have no time zones

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer/layertest"
	"github.com/quorumlock/quorumlock/redlock/redlockgocron"
	"github.com/quorumlock/quorumlock/redlock/redlocktest"
)

func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

// shortMaxTTL are the options of a Locker whose MaxTTL is much shorter than any hold.
var shortMaxTTL = []redlock.Option{redlock.WithMaxTTL(3 * time.Second), redlock.WithTTL(3 * time.Second)}

// newScheduler returns a started scheduler in UTC. Virtual time starts at midnight.
func newScheduler(t *testing.T, options ...gocron.SchedulerOption) gocron.Scheduler {
	t.Helper()
	scheduler, err := gocron.NewScheduler(append(options, gocron.WithLocation(time.UTC))...)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, scheduler.Shutdown()) })
	scheduler.Start()
	return scheduler
}

// A journal records runs by job and tick, and the errors that gocron reports.
type journal struct {
	mu   sync.Mutex
	runs map[string]int
	errs []error
}

// job returns a job that takes the given time.
func (j *journal) job(name, schedule string, takes time.Duration) redlockgocron.Job {
	return redlockgocron.Job{Name: name, Schedule: schedule, Run: func(ctx context.Context, tick time.Time) error {
		j.mu.Lock()
		if j.runs == nil {
			j.runs = make(map[string]int)
		}
		j.runs[name+" "+tick.UTC().Format("04:05")]++
		j.mu.Unlock()
		select {
		case <-time.After(takes):
		case <-ctx.Done():
		}
		return nil
	}}
}

// add schedules job, and records its errors.
func (j *journal) add(t *testing.T, s gocron.Scheduler, l *redlock.Locker, job redlockgocron.Job, options ...gocron.JobOption) gocron.Job {
	t.Helper()
	listener := gocron.AfterJobRunsWithError(func(_ uuid.UUID, _ string, err error) {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.errs = append(j.errs, err)
	})
	// gocron runs a tick again if its timer fires at the very instant of the tick, as it does only in virtual time.
	nudge := gocron.BeforeJobRuns(func(uuid.UUID, string) { time.Sleep(time.Millisecond) })
	added, err := redlockgocron.NewJob(s, l, job, append(options, gocron.WithEventListeners(listener, nudge))...)
	testkit.Must(t, err)
	return added
}

// wantRuns checks that exactly the given ticks have run, once each.
func (j *journal) wantRuns(t *testing.T, ticks ...string) {
	t.Helper()
	j.mu.Lock()
	defer j.mu.Unlock()
	want := make(map[string]int)
	for _, tick := range ticks {
		want[tick] = 1
	}
	if !maps.Equal(j.runs, want) {
		t.Errorf("runs %v, want %v; errors: %v", j.runs, want, j.errs)
	}
}

// wantError checks that gocron has reported an error that matches all targets.
func (j *journal) wantError(t *testing.T, text string, targets ...error) {
	t.Helper()
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, err := range j.errs {
		matches := strings.Contains(err.Error(), text)
		for _, target := range targets {
			matches = matches && errors.Is(err, target)
		}
		if matches {
			return
		}
	}
	t.Errorf("errors %v, want one with %q that is %v", j.errs, text, targets)
}

func TestNewJob_RunsEachTickOnceInEveryMode(t *testing.T) {
	for name, tc := range map[string]struct {
		scheduler []gocron.SchedulerOption
		job       []gocron.JobOption
		takes     time.Duration
	}{
		"default":                 {takes: 6200 * time.Millisecond},
		"limit, wait":             {scheduler: []gocron.SchedulerOption{gocron.WithLimitConcurrentJobs(1, gocron.LimitModeWait)}, takes: 1200 * time.Millisecond},
		"limit, wait, long jobs":  {scheduler: []gocron.SchedulerOption{gocron.WithLimitConcurrentJobs(1, gocron.LimitModeWait)}, takes: 6200 * time.Millisecond},
		"singleton, wait":         {job: []gocron.JobOption{gocron.WithSingletonMode(gocron.LimitModeWait)}, takes: 6200 * time.Millisecond},
		"singleton, wait, queued": {job: []gocron.JobOption{gocron.WithSingletonMode(gocron.LimitModeWait)}, takes: 17 * time.Second},
		"singleton, reschedule":   {job: []gocron.JobOption{gocron.WithSingletonMode(gocron.LimitModeReschedule)}, takes: 6200 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var j journal
				lockers := redlocktest.New(t, shortMaxTTL...)
				for range 3 {
					scheduler, locker := newScheduler(t, tc.scheduler...), lockers.Elsewhere()
					for _, job := range []string{"a", "b"} {
						j.add(t, scheduler, locker, j.job(job, "5-20/5 0 * * * *", tc.takes), tc.job...)
					}
				}
				time.Sleep(time.Minute)
				j.wantRuns(t, "a 00:05", "a 00:10", "a 00:15", "a 00:20", "b 00:05", "b 00:10", "b 00:15", "b 00:20")
				j.wantError(t, "", redlockgocron.ErrSkipped, redlock.ErrHeld)
			})
		})
	}
}

// Two processes are busy with other jobs when the tick of a shared job is due. The first to become free runs it. The other
// one skips it: either it finds the lock still held, or it is later than MaxDelay.
func TestNewJob_DelayedRunDoesNotRepeatTick(t *testing.T) {
	for busy, want := range map[time.Duration]string{19 * time.Second: "is held by", 40 * time.Second: "waited too long"} {
		t.Run(busy.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var j journal
				lockers := redlocktest.New(t, shortMaxTTL...)
				for name, takes := range map[string]time.Duration{"short": 2 * time.Second, "long": busy} {
					scheduler, locker := newScheduler(t, gocron.WithLimitConcurrentJobs(1, gocron.LimitModeWait)), lockers.Elsewhere()
					shared := j.job("shared", "2 0 * * * *", 0)
					shared.MaxDelay, shared.MaxSkew = 20*time.Second, time.Second
					j.add(t, scheduler, locker, j.job(name, "1 0 * * * *", takes))
					j.add(t, scheduler, locker, shared)
				}
				time.Sleep(45 * time.Second)
				j.wantRuns(t, "short 00:01", "long 00:01", "shared 00:02")
				j.wantError(t, want, redlockgocron.ErrSkipped)
			})
		})
	}
}

func TestNewJob_WaitsThroughOutageUnlessToldNotTo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var j journal
		lockers := redlocktest.New(t, shortMaxTTL...)
		for range 2 {
			scheduler, locker := newScheduler(t), lockers.Elsewhere()
			hasty := j.job("hasty", "2-4 0 * * * *", 0)
			hasty.NoOutageWait = true
			j.add(t, scheduler, locker, hasty)
			j.add(t, scheduler, locker, j.job("plain", "2-4 0 * * * *", 0))
			j.add(t, scheduler, locker, j.job("singleton", "2-4 0 * * * *", 0), gocron.WithSingletonMode(gocron.LimitModeWait))
		}
		lockers.StopNodes(3)
		time.Sleep(8 * time.Second)
		lockers.StartNodes()
		time.Sleep(10 * time.Second)
		j.wantRuns(t, "plain 00:02", "plain 00:03", "plain 00:04", "singleton 00:02", "singleton 00:03", "singleton 00:04")
		j.wantError(t, "hasty", redlockgocron.ErrSkipped, redlock.ErrNoQuorum)
	})
}

func TestNewJob_LockOutlivesCrashedHolderWithNoOutageWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var j journal
		lockers := redlocktest.New(t)
		holder, job := lockers.Elsewhere(), j.job("report", "1 0 * * * *", time.Hour)
		job.NoOutageWait = true
		j.add(t, newScheduler(t), holder, job)
		time.Sleep(2 * time.Second)
		testkit.Must(t, holder.Close()) // like a crash, this ends the renewal of a running job's lock
		time.Sleep(25 * time.Second)
		if _, err := lockers.TryAcquire(t.Context(), "report:2000-01-01T00:00:01Z"); !errors.Is(err, redlock.ErrHeld) {
			t.Errorf("a late process got %v, want ErrHeld", err)
		}
	})
}

func TestNewJob_CancelsRunWhenLockIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var j journal
		locker := redlocktest.New(t)
		j.add(t, newScheduler(t), locker.Locker, j.job("report", "1 0 * * * *", time.Hour))
		time.Sleep(2 * time.Second)
		locker.Lose("report:2000-01-01T00:00:01Z")
		time.Sleep(time.Second)
		j.wantError(t, "report", redlock.ErrLost)
	})
}

func TestNewJob_SkipsRunWithoutTick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var j journal
		testkit.Must(t, j.add(t, newScheduler(t), redlocktest.New(t).Locker, j.job("report", "0 3 * * *", 0)).RunNow())
		time.Sleep(time.Second)
		j.wantRuns(t)
		j.wantError(t, "not started by the schedule", redlockgocron.ErrSkipped)
	})
}

func TestNewJob_UsesTimeZoneOfScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		india, err := time.LoadLocation("Asia/Kolkata")
		testkit.Must(t, err)
		scheduler, err := gocron.NewScheduler(gocron.WithLocation(india))
		testkit.Must(t, err)
		defer func() { testkit.Must(t, scheduler.Shutdown()) }()
		var j journal
		j.add(t, scheduler, redlocktest.New(t).Locker, j.job("report", "31 5 * * *", 0))
		scheduler.Start()
		time.Sleep(61 * time.Second)
		j.wantRuns(t, "report 01:00")
	})
}

func TestNewJob_RejectsInvalidJobs(t *testing.T) {
	var j journal
	scheduler, locker := newScheduler(t), redlocktest.New(t).Locker
	for want, change := range map[string]func(*redlockgocron.Job){
		"Name is empty":                         func(job *redlockgocron.Job) { job.Name = "" },
		"Name of 500 bytes":                     func(job *redlockgocron.Job) { job.Name = strings.Repeat("n", 500) },
		"Run is nil":                            func(job *redlockgocron.Job) { job.Run = nil },
		"counts from the start of each process": func(job *redlockgocron.Job) { job.Schedule = "@every 1m" },
		"crontab parse failure":                 func(job *redlockgocron.Job) { job.Schedule = "daily" },
		"MaxDelay -1s":                          func(job *redlockgocron.Job) { job.MaxDelay = -time.Second },
		"MaxSkew -1s":                           func(job *redlockgocron.Job) { job.MaxSkew = -time.Second },
	} {
		job := j.job("report", "@daily", 0)
		change(&job)
		if _, err := redlockgocron.NewJob(scheduler, locker, job); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestLockerDefaults_DoNotDisturbJobs(t *testing.T) {
	layertest.Each(t, func(t *testing.T, row layertest.Row) {
		for _, noOutageWait := range []bool{false, true} {
			var j journal
			var finished atomic.Int64
			locker, scheduler := redlocktest.New(t, row.Options...).Locker, newScheduler(t)
			j.add(t, scheduler, locker, redlockgocron.Job{
				Name: "report", Schedule: "1 0,5 * * * *", MaxDelay: time.Minute, NoOutageWait: noOutageWait,
				Run: func(ctx context.Context, _ time.Time) error {
					err := row.Work(ctx, t, locker)
					if err == nil {
						finished.Add(1)
					}
					return err
				},
			})
			time.Sleep(5 * time.Minute)
			testkit.Must(t, scheduler.StopJobs())
			if finished.Load() != 1 || len(locker.Leases()) > 0 {
				t.Errorf("NoOutageWait %v: %d runs have finished and %d locks are left, want 1 and 0; errors: %v",
					noOutageWait, finished.Load(), len(locker.Leases()), j.errs)
			}
		}
	})
}
