package memnode

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/needs"
	"github.com/quorumlock/quorumlock/quorum/internal/rules"
)

// A guard simulates the node's side of the restart guard: the identity of the current run of the server process, and the
// stored marker; see [quorum.Guard].
//
// Invariant: the node grants operations that carry a Guard only while open == present.
type guard struct {
	name string
	// runs counts the runs of the server process, including the current run.
	runs int
	// present is the ID of the current run.
	present string
	// since is when the current run started.
	since clock.Instant

	// run is the ID of the run that received the last Hello. It is "" if there was no Hello, or the marker was lost.
	run        string
	firstAsked clock.Instant
	// open is the ID of the last run that was allowed to vote.
	open   string
	forgot bool
	// seenOpen is true once a client has seen the node open. It models the clients' memory, so it survives a loss of data.
	seenOpen bool
	sizes    map[string]int

	// greeted holds the clients that have sent a Hello during the current run.
	greeted map[*quorum.Guard]bool
	// last is the state that the most recent Hello or Open returned.
	last *quorum.GuardState
}

// restart begins a new run.
func (g *guard) restart(now clock.Instant) {
	g.runs++
	g.present = fmt.Sprintf("%s run %d", g.name, g.runs)
	g.since = now
	clear(g.greeted)
}

// forget removes the marker.
func (g *guard) forget() {
	g.run, g.open, g.firstAsked, g.forgot, g.sizes = "", "", clock.Never, false, nil
}

// hello updates the marker, and returns the guard's state.
func (s *store) hello(by *quorum.Guard, now clock.Instant) (*quorum.GuardState, error) {
	g := &s.guard
	if size, known := g.sizes[by.Fleet]; known && size != by.Size {
		return nil, &quorum.NodeError{
			Node: g.name, Code: "FLEET", Permanent: true,
			Err: &quorum.FleetError{Fleet: by.Fleet, Size: size, Mine: by.Size},
		}
	}
	if g.sizes == nil {
		g.sizes = make(map[string]int)
	}
	g.sizes[by.Fleet] = by.Size
	if g.greeted == nil {
		g.greeted = make(map[*quorum.Guard]bool)
	}
	g.greeted[by] = true
	run := g.present
	switch {
	case g.run == run && !now.Before(g.firstAsked):
	case g.run != "" && g.run != run && by.Trust && g.open == g.run:
		g.open = run
	default:
		g.firstAsked = now
	}
	g.run = run
	g.forgot = g.forgot || g.seenOpen && g.open == ""
	g.seenOpen = g.seenOpen || g.open != ""
	s.counters.rotate(by.MaxTTL, now)
	return s.guardState(by, now), nil
}

// guardState builds the current GuardState, and caches it in guard.last.
func (s *store) guardState(by *quorum.Guard, now clock.Instant) *quorum.GuardState {
	g, c := &s.guard, &s.counters
	g.last = &quorum.GuardState{
		RunID: g.run, FirstAsked: time.Duration(g.firstAsked), Uptime: now.Sub(g.since),
		Open: g.open == g.present, Opened: g.open != "", Forgot: g.forgot,
		MaxTTL: c.maxTTL, Size: by.Size, MaxCounter: max(c.cur, c.prev, c.floor),
	}
	return g.last
}

// executeGuardOp executes a Hello or an Open.
func (s *store) executeGuardOp(op quorum.Op, now clock.Instant) quorum.Answer {
	state, err := s.hello(op.Guard, now)
	if err != nil {
		return quorum.Answer{Err: err}
	}
	if o := op.Opening; op.Kind == quorum.Open && !state.Open {
		g := &s.guard
		process := rules.Process{Run: g.run, FirstAsked: state.FirstAsked, Now: time.Duration(now), MaxTTL: s.counters.maxTTL}
		if !rules.MayOpen(false, process, rules.Proof{Run: o.RunID, FirstAsked: o.FirstAsked, Wait: o.Wait}) {
			return quorum.Answer{Verdict: quorum.Quarantined, Guard: state}
		}
		g.open, g.forgot, g.seenOpen = g.run, false, true
		s.counters.floor = max(s.counters.floor, o.Floor)
		state = s.guardState(op.Guard, now)
	}
	return quorum.Answer{Verdict: quorum.Mine, Guard: state}
}

// barred reports whether the restart guard forbids op, and if so returns the reply. A real client sends a Hello to a
// restarted server before it requests a vote; barred simulates that Hello.
func (s *store) barred(op quorum.Op, now clock.Instant) (quorum.Answer, bool) {
	if g := &s.guard; !needs.Of(&op).OpenNode || g.open == g.present && g.greeted[op.Guard] {
		return quorum.Answer{}, false
	}
	state, err := s.hello(op.Guard, now)
	switch {
	case err != nil:
		return quorum.Answer{Err: err}, true
	case state.Open:
		return quorum.Answer{}, false
	}
	return quorum.Answer{Verdict: quorum.Quarantined, Guard: state, NodeTime: time.Duration(now)}, true
}

// Unopened creates a node that has never been allowed to vote, as in a new fleet. up is the uptime of its simulated
// process. Without this option a node votes at once.
func Unopened(up time.Duration) Option {
	return optionFunc(func(n *Node) {
		n.store.guard.forget()
		n.store.guard.seenOpen = false
		n.store.guard.since = n.own.now().Add(-up)
	})
}

// NewRun gives the node a new run ID and keeps its data, as after a restart from a snapshot, or when another server takes
// over the address. Requests in flight arrive at the new run.
func (n *Node) NewRun() {
	n.change(func(*faults) { n.store.guard.restart(n.own.now()) })
}
