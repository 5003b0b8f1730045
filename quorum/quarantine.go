package quorum

import (
	"context"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/internal/liveness"
	"github.com/quorumlock/quorumlock/quorum/internal/rules"
)

// This file decides which nodes may vote. It collects the nodes' guard states, passes them to package rules, and opens the nodes
// whose quarantine is over. guard_monitor.go only determines when that happens.

// updateGuardState records the node's guard state, and looks for conflicts again if the node has restarted or had refused
// this client. The caller holds guardMonitor.mu.
func (p *peer) updateGuardState(s *GuardState) {
	at := &p.engine.monitor.nodes[p.index]
	known := at.state != nil && at.state.RunID == s.RunID
	at.state = s
	if !known {
		at.runSeen = p.engine.clock.Now()
	}
	at.maxTTL = rules.RememberMaxTTL(at.maxTTL, s.MaxTTL, s.Open)
	if !known || at.fleetErr != nil {
		at.fleetErr = nil
		p.engine.findConflicts()
	}
}

// findConflicts recomputes guardMonitor.conflict. There is a conflict if two nodes share a run ID and a hash tag, and so are
// the same node, or if a node refuses this client's fleet size. The caller holds guardMonitor.mu.
func (e *Engine) findConflicts() {
	m := e.monitor
	var errs []error
	ids := make([]rules.Identity, len(m.nodes))
	for i, at := range m.nodes {
		errs = append(errs, at.fleetErr)
		if at.state != nil {
			ids[i] = rules.Identity{Run: at.state.RunID, Tag: at.state.Tag}
		}
		other := rules.SameNode(ids, i)
		// Set the flag with a single store. Clearing all flags before this loop would briefly let a duplicate node vote.
		e.peers[i].duplicate.Store(other >= 0)
		if other >= 0 {
			errs = append(errs, &SameServerError{Node: e.peers[other].node.Name(), Other: e.peers[i].node.Name(), RunID: ids[i].Run})
		} else if ids[i].Run != "" {
			e.reportSharedServer(i)
		}
	}
	if err := JoinNodeErrors(errs...); err != nil {
		m.conflict.Store(&err)
	} else {
		m.conflict.Store(nil)
	}
}

// quarantine returns how long a node that has forgotten its grants must not vote. The caller holds mu.
func (m *guardMonitor) quarantine() time.Duration {
	maxTTLs := []time.Duration{m.rules.Guard.MaxTTL}
	for _, at := range m.nodes {
		maxTTLs = append(maxTTLs, at.maxTTL)
	}
	return rules.QuarantineLength(m.drift, maxTTLs)
}

// sameRunSince reports whether the node has been the same server process since t. Without the restart guard it is always true.
func (m *guardMonitor) sameRunSince(node int, t clock.Instant) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.rules == nil || !t.Before(m.nodes[node].runSeen)
}

// openDue opens the nodes whose quarantine is over, and returns the time until the next check is needed.
func (e *Engine) openDue() time.Duration {
	decisions, found := e.decideOpenings(e.plainHello())
	for _, r := range decisions {
		if r.Due() && !r.Fresh {
			// Read the fencing counters again now that the quarantine is over. Until this point, a grant from before the
			// quarantine could still have raised them. A deposed primary must not supply them.
			decisions, found = e.decideOpenings(e.confirmedHello())
			break
		}
	}
	if decisions == nil {
		return maxCheckInterval
	}
	next := maxCheckInterval
	for _, r := range decisions {
		if r.Quarantined && !r.Due() {
			next = min(next, r.Left)
		}
	}
	e.open(decisions, found)
	return next
}

// decideOpenings sends hello to all nodes, and decides which may be opened. It returns nil if the engine closes.
//
// A confirmed Hello is the last check before a quarantine ends, so it waits for every node: a slow one may be the only one that
// knows of a greater MaxTTL or fencing counter.
func (e *Engine) decideOpenings(hello Op) ([]rules.Opening, []guardReport) {
	found, _, err := e.greet(context.Background(), hello, hello.Confirmed)
	if err != nil { // the engine is closing
		return nil, nil
	}
	m, now := e.monitor, e.clock.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	decisions := m.rules.decide(found, m.quarantine())
	for i, f := range found {
		if f.known {
			e.peers[i].recordDecision(decisions[i], now)
		}
	}
	return decisions, found
}

func (e *Engine) plainHello() Op     { return Op{Kind: Hello, Guard: e.guard} }
func (e *Engine) confirmedHello() Op { return Op{Kind: Hello, Guard: e.guard, Confirmed: true} }

// hello greets every node with a Hello that no replica has to confirm, and waits for all replies.
func (e *Engine) hello(ctx context.Context) ([]guardReport, []Answer, error) {
	return e.greet(ctx, e.plainHello(), true)
}

// greet sends hello to every node, and waits for the replies. Unless all is true, it waits only briefly once a quorum is open,
// and does not wait again for a minority that has been silent for a whole timeout. The error is ctx's error or [ErrClosed].
func (e *Engine) greet(ctx context.Context, hello Op, all bool) ([]guardReport, []Answer, error) {
	open := 0
	count := func(_ int, ans Answer) bool {
		if s := ans.Guard; ans.Answered() && s != nil && s.Open && s.Refusal == nil {
			open++
		}
		return false
	}
	answers, err := e.queryPatiently(ctx, guardTimeout, func(int) (Op, bool) { return hello, true }, count, func() liveness.Patience {
		switch {
		case all:
			return liveness.UntilDeadline
		case open < e.need:
			return liveness.UntilTimedOut
		case slices.ContainsFunc(e.peers, func(p *peer) bool { return p.guard.Load() == nil }):
			return liveness.UntilFirstReply // the node's run ID may reveal that two nodes are the same server
		}
		return liveness.UntilStalled
	})
	if err != nil {
		return nil, nil, err
	}
	return guardReports(answers), answers, nil
}

// A guardReport is one node's reply to a Hello that was sent to all nodes.
type guardReport struct {
	// known is false if the node did not reply; the other fields are then zero.
	known bool
	GuardState
	// now is the node's clock at the time of the reply.
	now time.Duration
}

// guardReports converts the replies to a Hello.
func guardReports(answers []Answer) []guardReport {
	found := make([]guardReport, len(answers))
	for i, ans := range answers {
		if ans.Answered() && ans.Guard != nil {
			found[i] = guardReport{known: true, GuardState: *ans.Guard, now: ans.NodeTime}
		}
	}
	return found
}

// facts returns what package rules needs to know of the reports.
func facts(found []guardReport) []rules.Report {
	reports := make([]rules.Report, len(found))
	for i, f := range found {
		reports[i] = rules.Report{
			Known: f.known, Open: f.Open, Opened: f.Opened, Forgot: f.Forgot, Unconfirmed: f.Refusal != nil,
			MaxCounter: f.MaxCounter, Now: f.now, FirstAsked: f.FirstAsked, Uptime: f.Uptime,
		}
	}
	return reports
}

// decide returns for each node whether and when it may be opened. length is the length of a quarantine.
func (g *GuardRules) decide(found []guardReport, length time.Duration) []rules.Opening {
	return rules.Policy{Strict: g.Strict, StrictTokens: g.StrictTokens}.Decide(facts(found), length)
}

// open sends an Open to each node whose decision is due, and returns how many nodes were opened. A node whose state has
// changed since its report in found stays in quarantine.
func (e *Engine) open(decisions []rules.Opening, found []guardReport) (opened int) {
	m := e.monitor
	m.mu.Lock()
	wait := m.quarantine()
	m.mu.Unlock()
	answers, _ := e.query(context.Background(), guardTimeout, func(i int) (Op, bool) {
		r := decisions[i]
		o := Opening{RunID: found[i].RunID, FirstAsked: found[i].FirstAsked, Wait: wait, Floor: r.Floor}
		if r.Fresh {
			o.Wait = 0
		}
		return Op{Kind: Open, Guard: e.guard, Opening: &o}, r.Due()
	}, nil)
	for i, ans := range answers {
		if ans.Verdict != Mine {
			continue
		}
		opened++
		m.mu.Lock()
		m.nodes[i].quarantined, m.nodes[i].reported = false, false
		m.mu.Unlock()
		e.peers[i].notifyOpened(decisions[i].FloorByClock)
	}
	return opened
}
