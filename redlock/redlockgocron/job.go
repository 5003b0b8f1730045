package redlockgocron

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/usercode"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

// ErrSkipped means that this process has not called [Job.Run]. gocron passes it to the listener AfterJobRunsWithError. It is
// also a [redlock.ErrHeld] if another process has the tick. Skips for other reasons are logged, except during a shutdown.
var ErrSkipped = errors.New("redlockgocron: run skipped")

// A Job describes a scheduled job. Give it the same Name, Schedule and durations in all processes.
type Job struct {
	// Name identifies the job among all users of the lock servers. It is required.
	Name string
	// Schedule is a cron expression with five fields, or with six if the first is for seconds. It is required. "@every" is
	// refused, because it counts from the start of each process.
	Schedule string
	// Run does the work of a tick. Its ctx is canceled if the lock is lost or the scheduler stops. It is required.
	Run func(ctx context.Context, tick time.Time) error
	// MaxDelay is how long after its tick a run may start. It has to cover outages of the lock servers, their quarantine, and
	// with gocron.LimitModeWait the time in gocron's queue. A later run is skipped, because another process may have run the
	// tick and released its lock. The default is one minute plus twice the Locker's MaxTTL.
	MaxDelay time.Duration
	// MaxSkew is the largest difference between the clocks of the processes. The default is 30 seconds.
	MaxSkew time.Duration
	// NoOutageWait makes a process skip a tick at once if the lock servers are down or in quarantine. Set it for jobs that had
	// better be skipped than repeated. The lock's TTL plus grace is then MaxTTL, so that the death of a holder causes no second run as
	// long as MaxDelay plus MaxSkew is less than MaxTTL.
	NoOutageWait bool
}

const (
	defaultMaxSkew = 30 * time.Second
	// maxDuration limits MaxDelay and MaxSkew, so that their sum is a valid hold.
	maxDuration = 30 * 24 * time.Hour
	// lastAttemptTime is how long after MaxDelay the last attempt of another process may still reach the lock servers.
	lastAttemptTime = 5 * time.Second
	// lastAttemptDelay is how long after MaxDelay a run may start if it has waited for the lock servers, because the last attempt of
	// that wait only begins at MaxDelay. It is less than lastAttemptTime, for which another holder keeps the lock.
	lastAttemptDelay = time.Second
)

// NewJob adds job to scheduler, with the given options of gocron. It overrides gocron.WithCronImplementation, and turns off any
// gocron.Locker for this job. The Locker's defaults WithMinHold, WithRenewedHold, WithMaxHold, WithMinValidity and WithoutRenewal
// do not apply to the job. To limit a run, set a timeout in [Job.Run].
//
// A panic in Run is logged, and fails that run with [gocron.ErrPanicRecovered]. The listener gocron.AfterJobRunsWithPanic
// is called after a panic, but not after runtime.Goexit.
//
// Errors: [*redlock.ConfigError]; the errors of the scheduler's NewJob, for example for an invalid cron expression.
func NewJob(scheduler gocron.Scheduler, locker *redlock.Locker, job Job, options ...gocron.JobOption) (gocron.Job, error) {
	if err := job.validate(scheduler, locker); err != nil {
		return nil, &redlock.ConfigError{Package: "redlockgocron", Err: err}
	}
	job.MaxDelay = cmp.Or(job.MaxDelay, min(time.Minute+2*locker.MaxTTL(), maxDuration))
	job.MaxSkew = cmp.Or(job.MaxSkew, defaultMaxSkew)
	job.Name, job.Schedule = strings.Clone(job.Name), strings.Clone(job.Schedule)
	r := &runner{job: job, locker: locker, ticks: newTickList(job.MaxDelay, job.MaxSkew)}
	// gocron recovers only for a job that has this listener.
	recovers := gocron.WithEventListeners(gocron.AfterJobRunsWithPanic(func(uuid.UUID, string, any) {}))
	options = slices.Concat([]gocron.JobOption{gocron.WithName(job.Name), unlessListenerIsSet(recovers)}, options,
		[]gocron.JobOption{gocron.WithCronImplementation(r.ticks), gocron.WithDisabledDistributedJobLocker(true)})
	return scheduler.NewJob(gocron.CronJob(job.Schedule, true), gocron.NewTask(r.run), options...)
}

// unlessListenerIsSet returns an option that applies option unless the scheduler's global job options have set a listener for panics.
// gocron exports no way to ask for that, so this reads its field. If a version of gocron lacks the field, option always applies.
func unlessListenerIsSet[J any](option func(*J, time.Time) error) func(*J, time.Time) error {
	return func(job *J, now time.Time) error {
		if listener := reflect.ValueOf(job).Elem().FieldByName("afterJobRunsWithPanic"); listener.IsValid() && !listener.IsZero() {
			return nil
		}
		return option(job, now)
	}
}

func (j Job) validate(scheduler gocron.Scheduler, locker *redlock.Locker) error {
	var errs []error
	rule := func(broken bool, format string, args ...any) {
		if broken {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	rule(scheduler == nil, "the scheduler is nil")
	rule(locker == nil, "the Locker is nil")
	rule(j.Name == "", "Name is empty: it has to identify the job in all processes")
	rule(len(j.Name) > redlock.MaxNameBytes/4, "Name of %d bytes is over %d", len(j.Name), redlock.MaxNameBytes/4)
	rule(j.Run == nil, "Run is nil")
	rule(strings.Contains(j.Schedule, "@every"), "Schedule %q counts from the start of each process, so the processes would have "+
		"different ticks: use a cron expression", j.Schedule)
	rule(j.MaxDelay < 0 || j.MaxDelay > maxDuration, "MaxDelay %v is not in [0, %v]", j.MaxDelay, maxDuration)
	rule(j.MaxSkew < 0 || j.MaxSkew > maxDuration, "MaxSkew %v is not in [0, %v]", j.MaxSkew, maxDuration)
	return errors.Join(errs...)
}

// A runner is the gocron task of a Job.
type runner struct {
	job    Job
	locker *redlock.Locker
	ticks  *tickList
}

// run is called by gocron once per tick, but possibly much later. ctx is canceled when the scheduler stops.
func (r *runner) run(ctx context.Context) error {
	ran := false
	err := usercode.Func{Name: "redlockgocron: a job"}.Call(func() (err error) {
		ran, err = r.runTick(ctx)
		return err
	})
	switch fault := usercode.FaultOf(err); {
	case fault != nil && fault.Value != nil:
		panic(fault.Value) // for the listener with which gocron recovers
	case fault != nil:
		return fmt.Errorf("%w: %w", gocron.ErrPanicRecovered, err)
	case ran:
		return err
	}
	if !errors.Is(err, redlock.ErrHeld) && ctx.Err() == nil { // gocron itself drops errors unless the job has a listener
		usercode.Logger(nil).Warn("redlockgocron: this process has skipped a run", "job", r.job.Name, "err", err)
	}
	return fmt.Errorf("%w: %w", ErrSkipped, err)
}

// runTick runs the job for a tick that is due, unless another process has that tick. It reports whether it has called Run.
func (r *runner) runTick(ctx context.Context) (ran bool, err error) {
	tick, found := r.ticks.take(time.Now())
	if found {
		if err := clock.Sleep(ctx, time.Until(tick)); err != nil {
			return false, err
		}
	}
	left := time.Until(tick.Add(r.job.MaxDelay))
	if !found || left <= 0 {
		return false, fmt.Errorf("no tick of the last %v (MaxDelay) is left to run: the run has waited too long in gocron's queue, "+
			"or was not started by the schedule", r.job.MaxDelay)
	}
	options, latest := layer.OwnLease(ctx, redlock.WithOutageWait(left)), r.job.MaxDelay+lastAttemptDelay
	if r.job.NoOutageWait {
		latest = r.job.MaxDelay
		options = layer.OwnLease(ctx, redlock.WithMaxWait(left), redlock.WithTTL(layer.LongestTTL(r.locker)))
	}
	options = append(options, redlock.WithRenewedHold(left+r.job.MaxSkew+lastAttemptTime))
	name := r.job.Name + ":" + tick.UTC().Format(time.RFC3339Nano)
	err = r.locker.TryDo(ctx, name, func(ctx context.Context, _ *redlock.Lease) error {
		if late := time.Since(tick); late > latest {
			return fmt.Errorf("the lock was acquired %v after the tick, which is over MaxDelay: the process was paused, or the lock "+
				"servers were slow", late.Round(time.Millisecond))
		}
		ran = true
		return r.job.Run(ctx, tick)
	}, options...)
	return ran, err
}
