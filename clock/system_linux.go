package clock

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// System returns the clock of this machine, which includes the time spent suspended.
//
// On Linux it is CLOCK_BOOTTIME, which counts from the boot of the machine, is slewed but never stepped, and keeps running
// during a suspend. Reading it takes a system call, so each reading is reused for 10 ms and advanced with Go's monotonic
// clock. The result is accurate to a few microseconds. A suspend is noticed at once, because it moves the wall clock
// relative to the monotonic clock. If the wall clock was also set back by the length of the suspend, the suspend is noticed
// up to 10 ms later. On other platforms System uses the larger of monotonic and wall time elapsed.
//
// While a host pauses a virtual machine, all clocks of that machine stand still.
//
// Called in a [testing/synctest] bubble, System returns a clock that follows the bubble's virtual time.
func System() Clock {
	if isVirtual(time.Now()) {
		return virtualClock
	}
	var ts unix.Timespec
	if unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts) != nil {
		return processClock()
	}
	return machineClock()
}

var machineClock = sync.OnceValue(func() Clock { return newAnchored(time.Now, boottime) })

func boottime() Instant {
	var ts unix.Timespec
	// The call cannot fail: System has checked that this kernel supports CLOCK_BOOTTIME.
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts)
	return Instant(ts.Nano())
}

const (
	// anchorAge is how long an anchor (one measurement of the offsets between the clocks) is used. A suspend that is hidden
	// because the wall clock was set back by the same amount goes unnoticed for at most anchorAge.
	anchorAge = 10 * time.Millisecond
	// anchorWidth is the time within which the clock readings for one anchor should be taken. The thread may be preempted
	// between the readings, so measure tries up to anchorTries times.
	anchorWidth = 20 * time.Microsecond
	anchorTries = 8
)

// anchored is a fast approximation of source, a clock that keeps running during a suspend but needs a system call. anchored
// reads Go's monotonic clock instead, and adds the last measured offset of source. Only a suspend changes that offset. A
// suspend also moves the wall clock ahead of the monotonic clock, and time.Now reads both, so Now detects the suspend and
// measures the offset again.
type anchored struct {
	// read is time.Now, except in tests. Its result has both a monotonic and a wall clock reading.
	read   func() time.Time
	source func() Instant
	origin time.Time
	anchor atomic.Pointer[anchor]
}

// An anchor is one measurement of the offsets of source and of the wall clock from the monotonic clock.
type anchor struct {
	// mono is the monotonic time of the measurement.
	mono time.Duration
	// ahead is a lower bound on how far source is ahead of the monotonic clock.
	ahead time.Duration
	// wall is how far the wall clock was ahead of the monotonic clock.
	wall time.Duration
}

func newAnchored(read func() time.Time, source func() Instant) *anchored {
	return &anchored{read: read, source: source, origin: read()}
}

func (c *anchored) Now() Instant {
	for {
		mono, wall := c.readings()
		a := c.anchor.Load()
		// Measure the clock offsets again if there is no measurement yet, the last one is too old, or the machine may have
		// been suspended.
		if a == nil || mono-a.mono >= anchorAge || (wall-mono-a.wall).Abs() >= ratchetStep {
			next := c.measure(a)
			if !c.anchor.CompareAndSwap(a, next) {
				continue // use the anchor that another goroutine has stored, so that the clock never goes backwards
			}
			mono, a = next.mono, next
		}
		return Instant(mono + a.ahead)
	}
}

// measure returns a new anchor. It reads source before the monotonic clock, so ahead is never too large. It also never
// lowers ahead below its value in the old anchor, so that this clock does not go backwards.
func (c *anchored) measure(old *anchor) *anchor {
	next := &anchor{ahead: math.MinInt64}
	if old != nil {
		next.ahead = old.ahead
	}
	for range anchorTries {
		before, _ := c.readings()
		now := c.source()
		mono, wall := c.readings()
		next.mono, next.wall = mono, wall-mono
		next.ahead = max(next.ahead, time.Duration(now)-mono)
		if mono-before <= anchorWidth {
			break
		}
	}
	return next
}

func (c *anchored) readings() (mono, wall time.Duration) {
	now := c.read()
	return now.Sub(c.origin), time.Duration(now.UnixNano() - c.origin.UnixNano()) // UnixNano is the wall reading
}

func (c *anchored) NewTimer(d time.Duration) Timer { return goTimer{time.NewTimer(d)} }
