// Package clock measures how long a lease may be trusted.
//
// It provides a clock that keeps running while the machine is suspended ([Clock], [System]). It also computes how long a
// lease is safe, from the time at which a request was sent and the TTL in that request ([Drift]). [Sleep] and
// [SleepOn] are sleeps that a context can interrupt.
//
// # Guarantee
//
// A lease is a lock that is held for a limited time, and a node is a Redis server that stores it. Assume that a node keeps
// a key with the TTL T for at least (T - step)/(1 + rateNode) of real time after the request was sent, and that this
// clock's rate is wrong by at most rateClient. Then the node still has the key of a lease of length L at every instant
// before
//
//	sent + L*(1 - Rate) - Step - Granularity
//
// provided Rate >= 1 - (1 - rateClient)/(1 + rateNode) and L <= T. That instant is
// [Drift.Deadline].
//
// # Limits
//
// A process may stall between reading the clock and acting on the reading, and then acts too late. No clock can prevent
// that. If it matters, the resource has to refuse late writes by their fencing token.
package clock

import "time"

// An Instant is a point on one [Clock]'s own time line, in nanoseconds since an origin that the clock chooses. Instants of
// different clocks, or of different processes, cannot be compared.
//
// Instant is deliberately not a [time.Time], whose arithmetic uses a clock that stops while the machine is suspended. As a
// separate type, it lets the compiler reject code that mixes the two.
type Instant int64

const (
	// Never is earlier than every instant that a clock returns. It serves as the expiry of a lock that was never granted.
	Never Instant = -1 << 63
	// Forever is later than every instant a clock returns.
	Forever Instant = 1<<63 - 1
)

// Add returns t+d, saturating at Never and Forever. If t is Never or Forever, Add returns t unchanged.
func (t Instant) Add(d time.Duration) Instant {
	if t == Never || t == Forever {
		return t
	}
	sum := t + Instant(d)
	switch {
	case d > 0 && sum < t:
		return Forever
	case d < 0 && sum > t:
		return Never
	}
	return sum
}

// Sub returns t-u. The result saturates at the limits of [time.Duration], so that the time left until Forever is the
// largest duration and the time left until Never the smallest.
func (t Instant) Sub(u Instant) time.Duration {
	d := t - u
	switch {
	case t > u && (d < 0 || t == Forever):
		return 1<<63 - 1
	case t < u && (d > 0 || t == Never):
		return -1 << 63
	}
	return time.Duration(d)
}

// Before reports whether t is earlier than u.
func (t Instant) Before(u Instant) bool { return t < u }

// A Clock measures the time elapsed since some fixed origin, and creates timers.
//
// Now never goes backwards, and includes the time during which the machine was suspended. Otherwise a lease would seem
// valid for longer than it is. Timers may fire late, even by the whole length of a suspend. So code that waits for an
// instant has to limit each wait, and to check Now when it wakes. All methods may be called from several goroutines.
type Clock interface {
	Now() Instant
	// NewTimer returns a timer that fires once, d after the call or later. The caller must stop the timer.
	NewTimer(d time.Duration) Timer
}

// A Timer fires once. Its methods follow [time.Timer]: after Stop or Reset returns, C delivers no stale value. A Timer is
// not safe for concurrent use.
type Timer interface {
	C() <-chan time.Time
	Reset(d time.Duration) bool
	Stop() bool
}

// Process returns a clock that reads Go's monotonic time, counted from the call. That time stops while the machine is
// suspended, so leases are not safe with it. Use it for tests and simulations that need a clock which starts at zero, and
// [System] for everything else.
func Process() Clock { return process{origin: time.Now()} }

type process struct{ origin time.Time }

func (p process) Now() Instant                   { return Instant(time.Since(p.origin)) }
func (p process) NewTimer(d time.Duration) Timer { return goTimer{time.NewTimer(d)} }

// goTimer adapts a [time.Timer] to the Timer interface.
type goTimer struct{ *time.Timer }

func (t goTimer) C() <-chan time.Time { return t.Timer.C }

// A WallClock is a Clock that also knows the time of day. It is optional: for other clocks, [Wall] uses [time.Now]. No
// lock depends on the time of day.
type WallClock interface {
	Wall() time.Time
}

// Waller is the former name of [WallClock].
//
// Deprecated: use WallClock.
type Waller = WallClock

// Wall returns the time of day from c if c is a [WallClock], and otherwise [time.Now].
func Wall(c Clock) time.Time {
	if w, ok := c.(WallClock); ok {
		return w.Wall()
	}
	return time.Now()
}
