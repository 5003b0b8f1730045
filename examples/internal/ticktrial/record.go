package ticktrial

import (
	"slices"
	"sync"
	"time"
)

// A record holds what has happened to each tick, by its Unix time.
type record struct {
	period, reportDelay time.Duration

	mu sync.Mutex
	// runs has the times at which the job has started, and losses those at which a holder has reported the loss of its lock.
	runs, losses map[int64][]time.Time
	// closed is true once the machines are about to be stopped, which ends their holds.
	closed bool
}

func newRecord(period, reportDelay time.Duration) *record {
	return &record{period: period, reportDelay: reportDelay, runs: make(map[int64][]time.Time), losses: make(map[int64][]time.Time)}
}

// Ran records that the job has started for a tick.
func (r *record) Ran(tick time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.closed {
		r.runs[tick.Unix()] = append(r.runs[tick.Unix()], time.Now())
	}
}

// Lost records that a holder has lost the lock of a tick.
func (r *record) Lost(tick time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.losses[tick.Unix()] = append(r.losses[tick.Unix()], time.Now())
}

func (r *record) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
}

// counts classifies the ticks of a period.
type counts struct {
	missed, lost int
	// repeatedAfterLoss counts the documented case, in which each further run began after the previous holder had lost the lock.
	// repeated counts the other ticks that have run more than once.
	repeatedAfterLoss, repeated int
}

// count classifies n ticks, starting with first.
func (r *record) count(first time.Time, n int) (c counts) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range n {
		tick := first.Add(time.Duration(i) * r.period).Unix()
		runs, losses := r.runs[tick], r.losses[tick]
		c.lost += min(len(losses), 1)
		switch {
		case len(runs) == 0:
			c.missed++
		case len(runs) == 1:
		case slices.EqualFunc(runs[1:], losses[:min(len(losses), len(runs)-1)], r.followsLoss):
			c.repeatedAfterLoss++
		default:
			c.repeated++
		}
	}
	return c
}

func (r *record) followsLoss(run, reported time.Time) bool {
	return reported.Before(run.Add(r.reportDelay))
}
