package taskqueue

import (
	"fmt"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/internal/usercode"
	"github.com/quorumlock/quorumlock/redlock/internal/notice"
	"github.com/quorumlock/quorumlock/redlock/leader"
)

// A tickMemory holds the last tick that a Maintainer has seen of each schedule, in case the server loses its data.
type tickMemory struct {
	mu   sync.Mutex
	last map[string]seenTick
	// steppedDown is when the last term ended because its work had failed, or zero if it ended for another reason.
	steppedDown time.Time
}

// A seenTick is the last tick of a schedule, as far as this process knows. The zero value means that it knows none.
type seenTick struct {
	time time.Time
	// certain is true if no other leader can have added a later tick. Continuing after an uncertain tick could repeat tasks.
	certain bool
}

// maxTermGap is how soon a leader that has stepped down must be elected again to assume that no other process has led meanwhile. It
// covers the default backoff of an Elector.
const maxTermGap = 2 * leader.DefaultBackoff

func (m *tickMemory) get(schedule string) seenTick {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.last[schedule]
}

func (m *tickMemory) set(schedule string, tick seenTick) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last[schedule] = tick
}

// observe records a tick that this process has read as a follower. It keeps a later tick, which this process may have added since.
func (m *tickMemory) observe(schedule string, tick time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if tick.After(m.last[schedule].time) {
		m.last[schedule] = seenTick{time: tick}
	}
}

func (m *tickMemory) stepDown() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.steppedDown = time.Now()
}

// beginTerm makes all ticks uncertain, unless the new term directly follows one that this process has given up during an outage.
func (m *tickMemory) beginTerm() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.steppedDown) > maxTermGap {
		for schedule, tick := range m.last {
			m.last[schedule] = seenTick{time: tick.time}
		}
	}
	m.steppedDown = time.Time{}
}

// The reasons why ticks are dropped.
const (
	droppedLate   = "they are beyond the limit of WithCatchUp, or older than 24 hours"
	droppedAbsent = "the previous leader did not have this schedule"
	droppedLost   = "the Redis server has lost its data, so this leader cannot tell which of them were added"
)

// droppedTicks collects the dropped ticks of a schedule until the next warning is due, so that the log covers all of them.
type droppedTicks struct {
	// from is the first dropped tick that is not logged yet, or zero. No tick after until was dropped.
	from, until time.Time
	// reason is why the tick at from was dropped.
	reason string
	notice notice.Notice
}

// drop records that the ticks after last and up to until will not be added. It reports whether there are any.
func (c *activeSchedule) drop(last, until time.Time, reason string) bool {
	first := nextTick(c.schedule, last)
	if !first.After(last) || first.After(until) {
		return false
	}
	if c.dropped.from.IsZero() {
		c.dropped.from, c.dropped.reason = first, reason
	}
	c.dropped.until = until
	c.logDropped(false)
	return true
}

// skipUntil drops the ticks up to t that have not been added.
func (c *activeSchedule) skipUntil(t time.Time) {
	if c.drop(c.last, t, droppedLate) {
		c.last, c.notBefore = t, t
	}
}

// logDropped logs the dropped ticks that are not logged yet. Unless the term is ending, it does so at most once a minute.
func (c *activeSchedule) logDropped(ending bool) {
	d := &c.dropped
	if d.from.IsZero() || !ending && !d.notice.Due() {
		return
	}
	warn := d.notice.Warn
	if ending {
		warn = usercode.Logger(nil).Warn
	}
	warn(fmt.Sprintf("taskqueue: schedule %s of queue %s has dropped ticks, because %s", c.name, c.queue, d.reason),
		"from", d.from.UTC(), "until", d.until.UTC())
	d.from = time.Time{}
}
