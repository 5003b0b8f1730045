package redlockgocron

import (
	"sync"
	"time"

	"github.com/go-co-op/gocron/v2"
)

// A tickList assigns a tick to each run of a job, because gocron does not say for which tick it starts a run. It is also the
// job's [gocron.Cron], through which it learns the scheduler's time zone.
//
// gocron starts at most one run per tick. Each run gets the newest due tick that no earlier run has got. So a run that starts
// on time gets its own tick even if gocron has dropped earlier ticks, and queued runs together get all of their ticks.
type tickList struct {
	gocron.Cron
	maxDelay, maxSkew time.Duration

	mu sync.Mutex
	// due has the ticks before next that no run has got, oldest first.
	due []time.Time
	// next is the first tick that has not been added to due, or zero if the schedule has no further tick.
	next time.Time
}

func newTickList(maxDelay, maxSkew time.Duration) *tickList {
	return &tickList{Cron: gocron.NewDefaultCron(true), maxDelay: maxDelay, maxSkew: maxSkew}
}

// IsValid implements [gocron.Cron]. gocron calls it once, before any run.
func (l *tickList) IsValid(crontab string, location *time.Location, now time.Time) error {
	if err := l.Cron.IsValid(crontab, location, now); err != nil {
		return err
	}
	l.next = l.Next(now)
	return nil
}

// take returns the tick for a run that starts now, or false if there is none. The tick may be slightly in the future.
func (l *tickList) take(now time.Time) (tick time.Time, found bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	oldest := now.Add(-l.maxDelay)
	for len(l.due) > 0 && l.due[0].Before(oldest) {
		l.due = l.due[1:]
	}
	if !l.next.IsZero() && l.next.Before(oldest) {
		l.next = l.Next(oldest)
	}
	for !l.next.IsZero() && (!l.next.After(now) || len(l.due) == 0 && l.isImminent(now)) {
		l.due, l.next = append(l.due, l.next), l.Next(l.next)
	}
	if len(l.due) == 0 {
		return time.Time{}, false
	}
	last := len(l.due) - 1
	tick, l.due = l.due[last], l.due[:last]
	return tick, true
}

// isImminent reports whether a run that starts now, before the next tick, belongs to that tick. gocron's timer fires early if
// the wall clock was set back since the timer was set. The caller holds mu.
func (l *tickList) isImminent(now time.Time) bool {
	period := l.Next(l.next).Sub(l.next)
	return l.next.Sub(now) <= min(l.maxSkew, period/10)
}
