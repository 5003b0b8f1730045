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

// step records a clock step of the given size, unless that is 0. If a report is due, it returns the total of all steps since
// the last report, and otherwise 0. The caller holds mu.
func (c *nodeClock) step(now clock.Instant, size time.Duration) (ahead time.Duration) {
	if size == 0 {
		return 0
	}
	c.steps++
	c.unreportedSteps += size
	if now.Before(c.reportedAt.Add(stepReportInterval)) && size < 2*c.reportedStep {
		return 0
	}
	ahead = c.unreportedSteps
	c.reportedAt, c.reportedStep, c.unreportedSteps = now, size, 0
	return ahead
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
		return e.inspect(key), p.health.AllowsOptional(now) && !p.probing.Swap(true)
	}, func(i int, _ Answer) { e.peers[i].probing.Store(false) })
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

// Pause detection. When a hypervisor pauses a virtual machine, all of the machine's clocks stop, while the nodes' clocks keep
// running. The nodes' next replies then show that their clocks have jumped ahead, which shortens the validity of all claims.
// If no reply arrives, the pause shows only in the local wall clock, once the host or a time server has corrected that clock.
//
// A correction of the wall clock alone does not prove a pause. A wall clock that was simply wrong agrees with the last known
// node clocks after the correction. After a pause, the wall clock agrees with them before the correction instead.

const (
	// minPause is the shortest pause that is detected from the wall clock.
	minPause = time.Second
	// maxSampleGap is the longest time between two wall-clock samples that may still be compared.
	maxSampleGap = time.Second
	// maxSampleWidth is the longest time that taking one sample may last. A slower sample is discarded.
	maxSampleWidth = minPause / 10
)

// A pauseDetector holds the latest sample of the wall clock.
type pauseDetector struct {
	mu    sync.Mutex
	known bool
	at    clock.Instant
	// ahead is the wall clock minus the engine's clock when the sample was taken.
	ahead time.Duration
}

// sample reads the engine's clock (at) and the wall clock. The result ahead is the wall clock minus the engine's clock now,
// and the result before is the same difference in the previous sample. The two results are equal if the samples cannot be
// compared, because they are too far apart or one of them took too long.
func (w *pauseDetector) sample(clk clock.Clock) (at clock.Instant, before, ahead time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	at = clk.Now()
	ahead = time.Duration(clock.Wall(clk).UnixNano()) - time.Duration(at)
	before = ahead
	// If this process was descheduled between reading the two clocks, their difference is meaningless.
	prompt := clk.Now().Sub(at) <= maxSampleWidth
	if w.known && prompt && at.Sub(w.at) <= maxSampleGap {
		before = w.ahead
	}
	w.known, w.at, w.ahead = prompt, at, ahead
	return at, before, ahead
}

// NoticePause shortens the validity of all claims if a jump of the wall clock shows that this machine was paused, as
// a virtual machine can be. Call it a few times a second while claims are held.
func (e *Engine) NoticePause() {
	now, before, ahead := e.pauses.sample(e.clock)
	if ahead-before < minPause || e.begin() != nil {
		return
	}
	defer e.calls.Done() // updateClock may start the observer's goroutine, so Close must wait for this call
	for _, p := range e.peers {
		p.clock.mu.Lock()
		node, known := p.clock.clock.Reading()
		p.clock.mu.Unlock()
		pause := ahead - max(before, node.Offset)
		if known && pause >= minPause {
			p.updateClock(&Answer{Verdict: Free, NodeTime: time.Duration(now) + node.Offset + pause}, now)
		}
	}
}
