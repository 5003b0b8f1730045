package quorum

import (
	"math"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/internal/nodeclock"
)

// A nodeClock is the engine's knowledge of one node's clock. mu is a leaf mutex: no other mutex is locked while mu is held.
type nodeClock struct {
	mu    sync.Mutex
	clock nodeclock.Clock
	// probing is true while a request of Engine.Probe is in flight.
	probing bool

	// steps counts the forward jumps of the clock that have been detected.
	steps uint64
	// reportedAt is when a step was last reported to Observer.Stepped.
	reportedAt clock.Instant
	// reportedStep is the size of the step that was last reported.
	reportedStep time.Duration
	// unreportedSteps is the total size of the steps since reportedAt.
	unreportedSteps time.Duration
}

// MaxUnreportedLoss is the most validity that a claim can lose to node clocks without a call of [Observer.Shortened].
const MaxUnreportedLoss = 2 * time.Millisecond

// stepReportInterval is the minimum time between two calls of Observer.Stepped for one node. A step at least twice as large
// as the last reported step is reported at once.
const stepReportInterval = time.Minute

func newNodeClock(rate float64) nodeClock {
	return nodeClock{clock: nodeclock.New(rate), reportedAt: clock.Never}
}

// updateClock feeds the node time in ans into the model of the node's clock. sent is when the request was sent. Call
// updateClock before using the rest of the reply, so that a clock jump reduces the validity of claims before the reply's
// vote is counted.
func (p *peer) updateClock(ans *Answer, sent clock.Instant) {
	if !ans.Answered() || ans.NodeTime <= 0 {
		return
	}
	c := &p.clock
	sent = max(sent, ans.Asked)
	c.mu.Lock()
	if c.clock.Known(sent, ans.NodeTime) { // most replies of a batch repeat the same time; skip reading the local clock
		c.mu.Unlock()
		return
	}
	now := p.engine.clock.Now()
	news := c.clock.Learn(nodeclock.Sample{Sent: sent, Received: now, Node: ans.NodeTime})
	if news.Lost > 0 {
		p.engine.lossVersion.Add(1)
	}
	lost := c.clock.TakeLoss(MaxUnreportedLoss)
	ahead := time.Duration(0)
	if news.Step != 0 {
		ahead = c.step(now, news.Step)
	}
	c.mu.Unlock()
	if lost > 0 {
		p.notifyShortened(lost, news.Step > 0)
	}
	if ahead > 0 {
		p.notifyStepped(ahead)
	}
}

// step records a clock step of the given size. If a report is due, it returns the total of all steps since the last report,
// and otherwise 0. The caller holds mu.
func (c *nodeClock) step(now clock.Instant, size time.Duration) (ahead time.Duration) {
	c.steps++
	c.unreportedSteps += size
	if now.Before(c.reportedAt.Add(stepReportInterval)) && size < 2*c.reportedStep {
		return 0
	}
	ahead = c.unreportedSteps
	c.reportedAt, c.reportedStep, c.unreportedSteps = now, size, 0
	return ahead
}

// recordPromise registers the node's promise to keep a key until the given instant. The returned promise ends earlier if the
// node's clock is already known to have run ahead.
func (p *peer) recordPromise(sent clock.Instant, node time.Duration, until clock.Instant) promise {
	if node <= 0 {
		return promise{until, nodeclock.Unaffected}
	}
	p.clock.mu.Lock()
	defer p.clock.mu.Unlock()
	v, lost := p.clock.clock.Promise(sent, node, until)
	return promise{until.Add(-lost), v}
}

// A promise is a node's commitment to keep a key. until is when the promise expires, as computed when the reply arrived. If
// the node's clock jumps afterwards, promiseEnd uses the field known to compute how much earlier the promise expires.
type promise struct {
	until clock.Instant
	known nodeclock.Promise
}

// noPromise is the value for a node that has not promised to keep the key.
var noPromise = promise{clock.Never, nodeclock.Unaffected}

// promiseEnd returns when the node's promise to keep a key expires, taking into account everything now known about the
// node's clock.
func (p *peer) promiseEnd(made promise) clock.Instant {
	if made.until == clock.Never {
		return clock.Never
	}
	p.clock.mu.Lock()
	defer p.clock.mu.Unlock()
	return made.until.Add(-p.clock.clock.Lost(made.known))
}

func (p *peer) notifyShortened(by time.Duration, stepped bool) {
	if shortened := p.engine.observer.Shortened; shortened != nil {
		shortened(by)
	}
	if tightened := p.engine.observer.Tightened; tightened != nil {
		tightened(stepped)
	}
}

func (p *peer) notifyStepped(ahead time.Duration) {
	if stepped := p.engine.observer.Stepped; stepped != nil {
		p.engine.notify(func() { stepped(p.node.Name(), ahead) })
	}
}

// A ClockState is what is known about a node's clock from its answers.
type ClockState struct {
	// Known is false until the node has answered. The other fields are then 0, except RateError.
	Known bool
	// Offset is how far the node's clock is ahead of this machine's time of day, and OffsetError its possible error:
	// half of the round trip.
	Offset, OffsetError time.Duration
	// Rate is how much faster the node's clock runs than this machine's, over the last minute or two: 0.01 is one
	// percent. RateError is its possible error, and infinite while too little is known.
	Rate, RateError float64
	// Steps counts the replies whose time had jumped forward by more than the drift allowance permits.
	Steps uint64
	// Age is the time since the newest answer.
	Age time.Duration
}

// state compares the node's clock with this machine's time of day.
func (c *nodeClock) state(clk clock.Clock) ClockState {
	c.mu.Lock()
	defer c.mu.Unlock()
	r, ok := c.clock.Reading()
	if !ok {
		return ClockState{RateError: math.Inf(1)}
	}
	now := clk.Now()
	wall := time.Duration(clock.Wall(clk).UnixNano()) - time.Duration(now)
	return ClockState{
		Known:       true,
		Offset:      r.Offset - wall,
		OffsetError: r.OffsetError,
		Rate:        r.Rate,
		RateError:   r.RateError,
		Steps:       c.steps,
		Age:         now.Sub(r.At),
	}
}

// Probe samples the clock of each node whose last sample is older than the argument every, and returns when to call Probe
// next. It does not wait for the replies. A probe is an Inspect of key, so it needs no permissions beyond those for claims
// on key. An unresponsive node is probed only when its circuit breaker allows a request.
func (e *Engine) Probe(key string, every, timeout time.Duration) (next clock.Instant) {
	if e.begin() != nil {
		return clock.Forever
	}
	defer e.calls.Done()
	now := e.clock.Now()
	next = now.Add(every)
	e.broadcast(timeout, func(i int) (Op, bool) {
		p := e.peers[i]
		if due := p.clock.due(every); now.Before(due) {
			next = min(next, due)
			return Op{}, false
		}
		return e.inspect(key), p.allow(now) && p.clock.begin()
	}, func(i int, _ Answer) { e.peers[i].clock.end() })
	return next
}

// due returns when the node's clock must next be sampled. If the clock has never been sampled, the result is in the past.
func (c *nodeClock) due(every time.Duration) clock.Instant {
	c.mu.Lock()
	defer c.mu.Unlock()
	if newest, ok := c.clock.Newest(); ok {
		return newest.Sent.Add(every)
	}
	return clock.Never
}

// begin marks a probe as in flight. It returns false if another probe already is.
func (c *nodeClock) begin() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	begun := !c.probing
	c.probing = true
	return begun
}

// end marks the probe as answered.
func (c *nodeClock) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.probing = false
}
