package quorum

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/internal/rules"
)

// A guardMonitor opens nodes (lets them vote again) when their quarantine is over, and detects conflicts in the node
// configuration. Its goroutine runs only while a node is in quarantine. Each pass of that goroutine over the nodes is
// called a check.
type guardMonitor struct {
	rules *GuardRules // nil if the restart guard is off
	drift clock.Drift

	// conflict holds the error that Engine.conflict returns, or nil.
	conflict atomic.Pointer[error]
	// checks counts the completed passes of the monitor's goroutine over the nodes.
	checks atomic.Uint64

	mu    sync.Mutex
	nodes []guardedNode // indexed by node
	// lastRecheck is when recheckConflict last queried the nodes.
	lastRecheck clock.Instant
	// serving is true while the monitor's goroutine runs.
	serving bool
	// reportedShared is true once Observer.SharedServer has been called.
	reportedShared bool
	// changed is true if another node was found in quarantine while a check was running. That check must then be repeated.
	changed bool
	// settled is true if the last check confirmed that every quarantined node has to stay in quarantine for now.
	settled bool
	// check is closed when the pending or running check completes. It is nil if no check is pending or running.
	check chan struct{}
	// wake makes the goroutine start its next check at once. Its capacity is 1.
	wake chan struct{}
}

// A guardedNode is what the monitor knows about a node.
type guardedNode struct {
	state *GuardState
	// runSeen is when the engine first saw the server process that state describes.
	runSeen clock.Instant
	// maxTTL is the largest MaxTTL that the node has reported since it was last seen open. The monitor keeps its own copy,
	// because a restart can make the node forget the value.
	maxTTL      time.Duration
	quarantined bool
	// until is the earliest end of the node's quarantine, or Forever if only an operator can end it.
	until clock.Instant
	// reported is true once Observer.Quarantined has been called for the current quarantine.
	reported bool
	// fleetErr is the FleetError with which the node refuses this client, or nil.
	fleetErr error
}

const (
	// guardTimeout is the timeout of Hello and Open requests. It can be generous, because no lease's validity depends on
	// them.
	guardTimeout = time.Second
	// maxCheckInterval is the longest time between two checks. Checks continue throughout a quarantine, because another
	// client may open the node early.
	maxCheckInterval = time.Second
	// minCheckInterval is the shortest time between two checks.
	minCheckInterval = 10 * time.Millisecond
)

func newGuardMonitor(policy *GuardRules, drift clock.Drift, size int) *guardMonitor {
	return &guardMonitor{
		rules: policy, drift: drift, nodes: make([]guardedNode, size), lastRecheck: clock.Never, wake: make(chan struct{}, 1),
	}
}

// Conflict returns the configuration error that makes all acquires fail, or nil: two nodes are the same server
// ([*SameServerError]), or a node belongs to a fleet of a different size ([*FleetError]). It may also return [ErrClosed] or
// ctx's error.
func (e *Engine) Conflict(ctx context.Context) error {
	if err := e.begin(); err != nil {
		return err
	}
	defer e.calls.Done()
	return e.recheckConflict(ctx)
}

// recheckConflict returns the current conflict, or ctx's error. If a conflict is on record, it first queries all nodes
// again, at most once per maxCheckInterval, because an address may point to another server by now, or an operator may have
// fixed the fleet.
func (e *Engine) recheckConflict(ctx context.Context) error {
	if err := e.conflict(); err == nil || !e.monitor.mayRecheck(e.clock.Now()) {
		return err
	}
	found, _, err := e.hello(ctx)
	if err != nil {
		return err
	}
	m := e.monitor
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, f := range found {
		if at := &m.nodes[i]; !f.known && at.fleetErr == nil {
			at.state = nil // unknown until the node answers again
			e.peers[i].guard.Store(nil)
		}
	}
	e.findConflicts()
	return e.conflict()
}

// mayRecheck rate-limits recheckConflict. It returns true, and records now, at most once per maxCheckInterval.
func (m *guardMonitor) mayRecheck(now clock.Instant) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lastRecheck != clock.Never && now.Sub(m.lastRecheck) < maxCheckInterval {
		return false
	}
	m.lastRecheck = now
	return true
}

// updateGuard records the guard state that ans carries. If the verdict is Quarantined, it also sets ans.Remaining and
// ans.Err to describe the remaining quarantine.
func (p *peer) updateGuard(ans *Answer) {
	s := ans.Guard
	p.guard.Store(s)
	m := p.engine.monitor
	m.mu.Lock()
	defer m.mu.Unlock()
	p.updateGuardState(s)
	if ans.Verdict == Quarantined {
		now := p.engine.clock.Now()
		if !m.nodes[p.index].quarantined {
			p.recordQuarantine(now.Add(max(m.quarantine()-(ans.NodeTime-s.FirstAsked), 0)))
		}
		ans.Remaining = m.left(p.index, now)
		ans.Err = &NodeError{Node: p.node.Name(), Code: quarantineCode, Err: s.QuarantineError(ans.Remaining)}
	}
}

// ExplainQuarantine returns the error for a quarantine of the named node that lasts for left, with the reason that the node has
// reported last. It does no I/O.
func (e *Engine) ExplainQuarantine(node string, left time.Duration) *QuarantineError {
	for _, p := range e.peers {
		if s := p.guard.Load(); s != nil && p.node.Name() == node {
			return s.QuarantineError(left)
		}
	}
	return &QuarantineError{Left: left}
}

// quarantineCode is the NodeError.Code for a node in quarantine.
const quarantineCode = "QUARANTINE"

// reportSharedServer notifies the observer, once, if node i and an earlier node are different hash tags on the same server.
// The caller holds guardMonitor.mu.
func (e *Engine) reportSharedServer(i int) {
	m, shared := e.monitor, e.observer.SharedServer
	s := m.nodes[i].state
	other := slices.IndexFunc(m.nodes[:i], func(at guardedNode) bool { return at.state != nil && at.state.RunID == s.RunID })
	if other >= 0 && shared != nil && !m.reportedShared {
		m.reportedShared = true
		e.notify(func() { shared(e.peers[i].node.Name(), e.peers[other].node.Name()) })
	}
}

// recordFleetError records a conflict if err says that the node refuses this client's fleet size. It ignores other errors.
func (p *peer) recordFleetError(err *NodeError) {
	var fleet *FleetError
	if !err.Permanent || !errors.As(err, &fleet) {
		return
	}
	m := p.engine.monitor
	m.mu.Lock()
	defer m.mu.Unlock()
	m.nodes[p.index].fleetErr = err
	p.engine.findConflicts()
}

// recordQuarantine records that the node was found in quarantine, and triggers a check at once. The caller holds
// guardMonitor.mu.
func (p *peer) recordQuarantine(until clock.Instant) {
	m := p.engine.monitor
	at := &m.nodes[p.index]
	at.quarantined, at.until, m.settled = true, until, false
	if m.check == nil {
		m.check = make(chan struct{})
	} else {
		m.changed = true
	}
	if !m.serving {
		m.serving = true
		p.engine.spawn(p.engine.monitorNodes)
		return
	}
	signal(m.wake)
}

// noticeQuarantine starts the monitor for a quarantine that the node has reported by itself. The monitor's first check finds
// out how much of the quarantine is left.
func (p *peer) noticeQuarantine() {
	e := p.engine
	if e.begin() != nil {
		return
	}
	defer e.calls.Done()
	m := e.monitor
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.nodes[p.index].quarantined {
		p.recordQuarantine(e.clock.Now().Add(m.quarantine()))
	}
}

// left returns the node's remaining quarantine, or NoExpiry if only an operator can end it. The caller holds mu.
func (m *guardMonitor) left(node int, now clock.Instant) time.Duration {
	if until := m.nodes[node].until; until != clock.Forever {
		return max(until.Sub(now), 0)
	}
	return NoExpiry
}

// monitorNodes is the monitor's goroutine. It opens each node when its quarantine is over, and exits when no node is in
// quarantine.
func (e *Engine) monitorNodes() {
	for {
		next := e.openDue()
		if !e.monitor.waitForNext(e.clock, next, e.closing) {
			return
		}
	}
}

// waitForNext marks the current check as complete, and sleeps until the next check is due: for the duration next (at least
// minCheckInterval, at most maxCheckInterval), or until m.wake is signaled. It returns false if no node is in quarantine any
// more, or if the engine closes.
func (m *guardMonitor) waitForNext(clk clock.Clock, next time.Duration, closing <-chan struct{}) bool {
	m.mu.Lock()
	if m.changed {
		m.changed = false
		m.mu.Unlock()
		return true
	}
	m.checks.Add(1)
	m.settled = !slices.ContainsFunc(m.nodes, func(at guardedNode) bool { return at.quarantined && !at.reported })
	close(m.check)
	m.check = nil
	m.serving = m.inQuarantine() > 0
	serving := m.serving
	m.mu.Unlock()
	if !serving {
		return false
	}
	timer := clk.NewTimer(min(max(next, minCheckInterval), maxCheckInterval))
	defer timer.Stop()
	select {
	case <-timer.C():
	case <-m.wake:
	case <-closing:
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.check == nil {
		m.check = make(chan struct{})
	}
	return true
}

// quarantined reports whether a node is known to be in quarantine.
func (m *guardMonitor) quarantined(node int) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.nodes[node].quarantined
}

func (m *guardMonitor) inQuarantine() (n int) {
	for _, at := range m.nodes {
		if at.quarantined {
			n++
		}
	}
	return n
}

// recordDecision stores r as the node's quarantine status, and notifies the observer of a new quarantine. The caller holds
// guardMonitor.mu.
func (p *peer) recordDecision(r rules.Opening, now clock.Instant) {
	at := &p.engine.monitor.nodes[p.index]
	at.quarantined, at.until = r.Quarantined, clock.Forever
	if r.Left != NoExpiry {
		at.until = now.Add(r.Left)
	}
	switch {
	case !r.Quarantined:
		at.reported = false
	case !r.Due() && !at.reported:
		at.reported = true
		if report := p.engine.observer.Quarantined; report != nil {
			p.engine.notify(func() { report(p.node.Name(), r.Left) })
		}
	}
}

// AwaitOpening waits for the engine to open the nodes whose quarantine is over, such as those of a new fleet. Call it after
// [Engine.Acquire] has failed with the reason [InQuarantine], and pass that error as failure. AwaitOpening reports whether a
// retry could have a different result. It does not wait if the quarantine is already known to continue. Opening a node takes
// up to three round trips, so a deadline of ctx should allow for these.
func (e *Engine) AwaitOpening(ctx context.Context, failure *MissError) bool {
	m := e.monitor
	m.mu.Lock()
	check, open, goesOn := m.check, len(m.nodes)-m.inQuarantine(), failure.RetryAfter > maxCheckInterval && m.settled
	m.mu.Unlock()
	if check == nil {
		return open >= e.need || m.checks.Load() != failure.checks
	}
	if goesOn {
		// If a check has completed since the failed attempt began, a retry can report the remaining quarantine accurately.
		return m.checks.Load() != failure.checks
	}
	select {
	case <-check:
		return true
	case <-ctx.Done():
	case <-e.closing:
	}
	return false
}

func (p *peer) notifyOpened(byClock bool) {
	if opened := p.engine.observer.Opened; opened != nil {
		p.engine.notify(func() { opened(p.node.Name(), byClock) })
	}
}

// ErrGuardUnsupported matches the permanent error of a node on which the restart guard cannot work, because the server lacks
// a command that the guard needs, or does not allow this client to use it.
var ErrGuardUnsupported = errors.New("the server does not support the restart guard")

// An unguardedFailure is a node's failure with [ErrGuardUnsupported], and when it was received.
type unguardedFailure struct {
	err *NodeError
	at  clock.Instant
	// report is shared by consecutive failures, so that Observer.GuardUnsupported is called for only one of them.
	report *sync.Once
}

// Unguarded returns the errors of the nodes that have failed with [ErrGuardUnsupported] at or after since, and have not
// recovered. A [MissError] may lack some of them, because an attempt does not wait for the replies that cannot change its
// result.
func (e *Engine) Unguarded(since clock.Instant) []*NodeError {
	var errs []*NodeError
	for _, p := range e.peers {
		if f := p.unguarded.Load(); f != nil && !f.at.Before(since) {
			errs = append(errs, f.err)
		}
	}
	return errs
}

// reportUnguarded notifies the observer, once, that the node does not support the restart guard. It does nothing if too
// few other nodes remain for a quorum, because every acquire then returns the node's error.
func (p *peer) reportUnguarded() {
	e, report := p.engine, p.engine.observer.GuardUnsupported
	if report == nil || len(e.Unguarded(clock.Never)) > len(e.peers)-e.need {
		return
	}
	if f := p.unguarded.Load(); f != nil {
		f.report.Do(func() { e.notify(func() { report(f.err) }) })
	}
}
