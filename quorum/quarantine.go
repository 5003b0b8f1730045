package quorum

import (
	"context"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// updateGuardState records the node's guard state, and looks for conflicts again if the node has restarted or had refused
// this client. The caller holds guardMonitor.mu.
func (p *peer) updateGuardState(s *GuardState) {
	at := &p.engine.monitor.nodes[p.index]
	known := at.state != nil && at.state.RunID == s.RunID
	at.state = s
	if !known {
		at.runSeen = p.engine.clock.Now()
	}
	if s.Open {
		at.maxTTL = 0 // start afresh, because an operator may have lowered the node's MaxTTL
	}
	at.maxTTL = max(at.maxTTL, s.MaxTTL)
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
	type identity struct{ run, tag string }
	first := make(map[identity]int)
	for i, at := range m.nodes {
		if at.fleetErr != nil {
			errs = append(errs, at.fleetErr)
		}
		var other int
		var duplicate bool
		if at.state != nil && at.state.RunID != "" {
			id := identity{at.state.RunID, at.state.Tag}
			if other, duplicate = first[id]; !duplicate {
				first[id] = i
				e.reportSharedServer(i)
			}
		}
		// Set the flag with a single store. Clearing all flags before this loop would briefly let a duplicate node vote.
		e.peers[i].duplicate.Store(duplicate)
		if duplicate {
			errs = append(errs, &SameServerError{
				Node: e.peers[other].node.Name(), Other: e.peers[i].node.Name(), RunID: at.state.RunID,
			})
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
	longest := m.rules.Guard.MaxTTL
	for _, at := range m.nodes {
		longest = max(longest, at.maxTTL)
	}
	return m.drift.Quarantine(longest)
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
		if r.due() && !r.fresh {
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
		if r.quarantined && !r.due() {
			next = min(next, r.left)
		}
	}
	e.open(decisions, found)
	return next
}

// decideOpenings sends hello to all nodes, and decides which may be opened. It returns nil if the engine closes.
//
// A confirmed Hello is the last check before a quarantine ends, so it waits for every node: a slow one may be the only one that
// knows of a greater MaxTTL or fencing counter.
func (e *Engine) decideOpenings(hello Op) ([]openDecision, []guardReport) {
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
	answers, err := e.queryPatiently(ctx, guardTimeout, func(int) (Op, bool) { return hello, true }, count, func() patience {
		switch {
		case all:
			return untilDeadline
		case open < e.need:
			return untilTimedOut
		case slices.ContainsFunc(e.peers, func(p *peer) bool { return p.guard.Load() == nil }):
			return untilFirstReply // the node's run ID may reveal that two nodes are the same server
		}
		return untilStalled
	})
	if err != nil {
		return nil, nil, err
	}
	return guardReports(answers), answers, nil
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

// open sends an Open to each node whose decision is due, and returns how many nodes were opened. A node whose state has
// changed since its report in found stays in quarantine.
func (e *Engine) open(decisions []openDecision, found []guardReport) (opened int) {
	m := e.monitor
	m.mu.Lock()
	wait := m.quarantine()
	m.mu.Unlock()
	answers, _ := e.query(context.Background(), guardTimeout, func(i int) (Op, bool) {
		r := decisions[i]
		o := Opening{RunID: found[i].RunID, FirstAsked: found[i].FirstAsked, Wait: wait, Floor: r.floor}
		if r.fresh {
			o.Wait = 0
		}
		return Op{Kind: Open, Guard: e.guard, Opening: &o}, r.due()
	}, nil)
	for i, ans := range answers {
		if ans.Verdict != Mine {
			continue
		}
		opened++
		m.mu.Lock()
		m.nodes[i].quarantined, m.nodes[i].reported = false, false
		m.mu.Unlock()
		e.peers[i].notifyOpened(decisions[i].floorByClock)
	}
	return opened
}
