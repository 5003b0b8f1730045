// Package redlockgocron runs a gocron job once per tick, however many processes schedule it. A tick is one of the times that
// the job's cron expression names.
//
// Call [NewJob] in every process, in place of the scheduler's own NewJob:
//
//	job := redlockgocron.Job{Name: "report", Schedule: "0 3 * * *", Run: report}
//	_, err := redlockgocron.NewJob(scheduler, locker, job)
//
// Each tick has its own lock, called NAME:TICK. The process that acquires it runs the job, and keeps the lock until no other
// process may start that tick. Processes wait through an outage or a quarantine of the lock servers. All durations are
// independent of MaxTTL. To shut down, call the scheduler's Shutdown, then [redlock.Locker.AwaitHolds], then Close.
//
// The package does not implement gocron.Locker. That interface does not say which tick is due, and cannot cancel a job whose
// lock is lost.
//
// # Limits
//
//   - A tick can run twice if its holder dies or loses the lock while another process may still start the tick; see
//     [Job.MaxDelay]. A run that fails is not retried.
//   - gocron's singleton mode and concurrency limit apply to each process separately, and count a run that waits for the lock
//     servers as running. So with LimitModeReschedule, gocron drops the ticks that pass during an outage. With LimitModeWait it
//     queues them, and the newest tick of a job runs first.
//   - gocron counts a run that this process skips as a failed run, whose error is [ErrSkipped]. The run also counts toward
//     gocron.WithLimitedRuns.
//   - A run that the schedule has not started, such as one from RunNow, never adds to the ticks. It is skipped, unless it can
//     take a tick that is due, or is less than MaxSkew and a tenth of the period away. DaylightSavingsTimeRunAfterTransition
//     therefore has no effect.
//   - When daylight saving time ends, a time such as 02:30 occurs twice. A process that starts between the two runs the job
//     again, as a separate tick. A scheduler in UTC has no such times.
//   - All processes need the same time zone. The package uses the real clock, so test it with testing/synctest instead of
//     gocron.WithClock.
//
// "Arguments and callbacks" in package [redlock] says what happens if a job panics.
//
// This package is a separate module, so that applications without it do not depend on gocron.
package redlockgocron
