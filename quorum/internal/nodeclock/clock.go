// Package nodeclock watches one node's clock, and computes how much earlier the node's keys expire if that clock runs ahead.
// A promise is a node's commitment to keep a key until some instant. The package does no I/O and reads no clock.
//
// # Example
//
// At 12:00:00 by our clock, a node that shows the same time promises to keep a key for 10 s. One second later the node
// shows 12:00:06: its clock has jumped. As it removes the key at 12:00:10 by its own clock, 4 s are left instead of 9.
//
// # Guarantee
//
// A node makes a promise at node time n, in answer to a request sent at s: it keeps a key for a lifetime L. As far as
// is known then, the promise holds until
//
//	s + L*(1 - delta) - step - granularity                       (clock.Drift.Deadline)
//
// The node keeps the key until its own clock shows n + L. So if it shows n' in answer to a later request, sent at s',
// the promise ends no later than
//
//	s' + (n + L - n')*(1 - delta) - step - granularity
//
// Let the phase of a promise or a sample be a(s, n) = s - n*(1 - delta). Then the second instant is earlier by
// a(s, n) - a(s', n'). So whatever L is, a promise ends earlier by
//
//	max(0, a(promise) - the least phase of the samples that count)
//
// Samples count if they were taken after the promise. The newest one known when the promise arrives counts as well, if
// its node time is later: its answer has overtaken the promise. [Clock.Lost] returns that time, or up to [Grain] more.
//
// The phases of a node whose clock is right or slow rise by delta a second. So only few samples have to be remembered: those
// whose phase is lower than that of every later sample.
//
// A sample shows a step if the node's clock has advanced more since an earlier sample than the time between them
// allows:
//
//	n' - n > (r' - s)*(1 + delta) + granularity
//
// Here r' is when the sample was received. Each new sample is compared with the newest earlier sample, and with a sample up
// to [Memory] old. The second comparison also finds clocks that gain time slowly.
//
// # Limits
//
// If two answers arrive in the wrong order while the node's clock is set back, promises may be shortened more than
// necessary.
package nodeclock

import (
	"math"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

const (
	// Grain is the resolution of [Clock.Lost]. A promise may be shortened by up to Grain more than necessary, which keeps
	// the number of stored samples small.
	Grain = time.Millisecond
	// Memory is how long an older sample is kept as a second baseline for detecting steps, in addition to the newest
	// sample.
	Memory = 10 * time.Second
)

// A Sample is one reading of a node's clock: it showed Node, the time since the Unix epoch, at some instant between
// Sent and Received.
type Sample struct {
	Sent, Received clock.Instant
	Node           time.Duration
}

// A Promise is the handle with which [Clock.Lost] computes how much a node's promise to keep a key has been shortened.
// Callers that keep many handles may store the fields separately.
type Promise struct {
	Phase Phase
	// Since is the sequence number of the first stored sample that came after the promise.
	Since uint32
}

// Unaffected is a Promise for which [Clock.Lost] always returns 0, whatever the node's clock does.
var Unaffected = Promise{Phase: math.MinInt64}

// News is what [Clock.Learn] has concluded from a sample.
type News struct {
	// Lost is the most by which any key expires earlier than was known before this sample, or 0 if no key does.
	Lost time.Duration
	// Step is the approximate size of the clock's step forward, or 0 if ordinary drift can explain the sample.
	Step time.Duration
}

// A Phase is the client's time minus the time that has certainly passed according to the node's clock, in nanoseconds; see
// the package documentation. A falling phase means that the node's clock is running ahead.
type Phase int64

// A Clock models one node's clock. Create one with [New]. It is not safe for concurrent use.
//
// Invariant: the fields number, phase and until increase strictly from each entry of lows to the next.
type Clock struct {
	rate float64
	// origin is the first node time seen. Phases are computed relative to it, to avoid floating-point rounding errors.
	origin    time.Duration
	hasOrigin bool
	hasSample bool
	newest    Sample
	// older is the second baseline for detecting steps. It is replaced when it is Memory old, or when the clock jumps.
	older Sample
	lows  []low
	// number is the sequence number for the next entry of lows.
	number uint32
	// high is the highest phase of any promise, after shortening. Only a sample with a lower phase can shorten a promise.
	high Phase
	// peak is the highest value of high since TakeLoss last returned a loss.
	peak Phase
	// latest is the latest key expiry that was registered with the method Promise.
	latest    clock.Instant
	rateMeter rateMeter
}

// A low is a stored sample whose phase is lower than the phases of all later samples.
type low struct {
	number uint32
	phase  Phase
	// until is when the last promise that this sample affects expires. The sample can be dropped afterwards.
	until clock.Instant
}

// New returns a clock about which nothing is known. rate is the relative error delta of the client's clock
// against the node's, as in [clock.Drift].
func New(rate float64) Clock {
	return Clock{rate: rate, high: math.MinInt64, peak: math.MinInt64, latest: clock.Never}
}

// Known reports whether a sample with these times can be skipped, because it is no newer than the newest sample.
func (c *Clock) Known(sent clock.Instant, node time.Duration) bool {
	return c.hasSample && node <= c.newest.Node && sent <= c.newest.Received
}

// Newest is the newest sample, if there is one.
func (c *Clock) Newest() (s Sample, ok bool) { return c.newest, c.hasSample }

// Learn adds a sample, and returns what it reveals. A sample for which Known is true is ignored.
func (c *Clock) Learn(s Sample) News {
	if !c.hasSample {
		c.hasSample, c.newest, c.older = true, s, s
		c.rateMeter.begin(s)
		return News{}
	}
	if c.Known(s.Sent, s.Node) {
		return News{}
	}
	news := News{Step: max(c.ahead(c.newest, s), c.ahead(c.older, s)), Lost: c.lower(s)}
	switch {
	case news.Step > 0 || c.wentBack(s):
		c.older = s
	case s.Received.Sub(c.older.Received) >= Memory:
		c.older = c.newest
	}
	if s.Received.Sub(c.rateMeter.last.Received) >= rateSampleInterval {
		c.rateMeter.learn(s)
	}
	c.newest = s
	return news
}

// ahead returns how far the node's clock jumped forward between the samples before and s, or 0 if the drift allowance
// explains its progress.
func (c *Clock) ahead(before, s Sample) time.Duration {
	moved := sub(s.Node, before.Node)
	most := s.Received.Sub(before.Sent)
	if moved <= add(scaled(most, 1+c.rate), clock.Granularity) {
		return 0
	}
	return max(sub(moved, middle(s).Sub(middle(before))), 1)
}

// wentBack reports whether the node's clock has advanced less since the newest sample than the drift allowance permits.
func (c *Clock) wentBack(s Sample) bool {
	least := s.Sent.Sub(c.newest.Received)
	return sub(s.Node, c.newest.Node) < sub(scaled(least, 1-c.rate), clock.Granularity)
}

// lower stores s in lows if s shortens any promise, and returns the largest amount by which it shortens one.
func (c *Clock) lower(s Sample) time.Duration {
	p := c.phase(s.Sent, s.Node)
	if p >= c.high {
		return 0
	}
	for len(c.lows) > 0 && c.lows[0].until.Before(s.Sent) {
		c.lows = c.lows[1:]
	}
	for len(c.lows) > 0 && c.lows[len(c.lows)-1].phase >= p {
		c.lows = c.lows[:len(c.lows)-1]
	}
	if last := len(c.lows) - 1; last >= 0 && p.sub(c.lows[last].phase) < Grain {
		p = c.lows[last].phase
		c.lows = c.lows[:last]
	}
	c.lows = append(c.lows, low{c.number, p, c.latest})
	c.number++
	lost := c.high.sub(p)
	c.high = p
	return lost
}

// Promise registers a node's promise to keep a key. sent is when the request was sent, node is the node time in the reply,
// and until is the expiry computed from that reply alone. Promise returns the handle for [Clock.Lost], and the amount by
// which the promise is already shortened. That amount is 0 unless a later reply has overtaken this reply.
func (c *Clock) Promise(sent clock.Instant, node time.Duration, until clock.Instant) (v Promise, lost time.Duration) {
	v = Promise{Phase: c.phase(sent, node), Since: c.number}
	if c.hasSample && c.newest.Node > node {
		if p := c.phase(c.newest.Sent, c.newest.Node); p < v.Phase {
			v.Phase, lost = p, v.Phase.sub(p)
		}
	}
	c.high = max(c.high, v.Phase)
	c.peak = max(c.peak, c.high)
	c.latest = max(c.latest, until)
	return v, lost
}

// Lost returns by how much the node's clock has shortened the promise v (to keep a key) since [Clock.Promise] returned it.
func (c *Clock) Lost(v Promise) time.Duration {
	for _, l := range c.lows { // phases increase along lows, so the first entry after the promise has the lowest
		if int32(l.number-v.Since) >= 0 { // numbers wrap around, but promises end long before
			return max(v.Phase.sub(l.phase), 0)
		}
	}
	return 0
}

// TakeLoss returns the most by which any promise has been shortened since TakeLoss last returned a loss, or 0 if that is no
// more than tolerance. Call it after each [Clock.Learn].
//
// The result can be much less than the sum of [News.Lost]. Every slow reply shortens the promises that were made just before
// it, but these losses do not add up, because they hit different promises.
func (c *Clock) TakeLoss(tolerance time.Duration) time.Duration {
	lost := c.peak.sub(c.high)
	if lost <= tolerance {
		return 0
	}
	c.peak = c.high
	return lost
}

// phase returns the phase of a sample or a promise.
func (c *Clock) phase(sent clock.Instant, node time.Duration) Phase {
	if !c.hasOrigin {
		c.origin, c.hasOrigin = node, true
	}
	passed := sub(node, c.origin)
	return Phase(sub(time.Duration(sent), sub(passed, scaled(passed, c.rate))))
}

// sub returns p-q, saturating on overflow.
func (p Phase) sub(q Phase) time.Duration { return sub(time.Duration(p), time.Duration(q)) }

// add returns a+b, and sub returns a-b. Both saturate instead of overflowing, because a node may report any time.
func add(a, b time.Duration) time.Duration {
	sum := a + b
	switch {
	case b > 0 && sum < a:
		return math.MaxInt64
	case b < 0 && sum > a:
		return math.MinInt64
	}
	return sum
}

func sub(a, b time.Duration) time.Duration {
	if b == math.MinInt64 {
		return add(add(a, math.MaxInt64), 1)
	}
	return add(a, -b)
}

// scaled returns d times factor, saturating on overflow. factor must be in [0, 2).
func scaled(d time.Duration, factor float64) time.Duration {
	x := float64(d) * factor
	switch {
	case x >= math.MaxInt64:
		return math.MaxInt64
	case x <= math.MinInt64:
		return math.MinInt64
	}
	return time.Duration(x)
}
