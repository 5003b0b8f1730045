package quorum

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/quorum/internal/rules"
)

// A NodeGuard is the guard state of one node.
type NodeGuard struct {
	Node string
	GuardState
	// Left is the remaining time of the node's quarantine, or NoExpiry if only an operator can end the quarantine. If a
	// term is due, its quarantine has yet to begin, and Left is the whole length.
	Left time.Duration
	// Err is why the node did not answer, or why it refuses this client. It is a [*NodeError].
	Err error
}

// Guards asks every node for its guard state. The error is that of ctx, or [ErrClosed]. Without [Config.Guard] it
// returns nil, nil.
func (e *Engine) Guards(ctx context.Context) ([]NodeGuard, error) {
	return e.guards(ctx, e.plainHello(), true)
}

// ConfirmedGuards is like [Engine.Guards], but a replicated group has an Err or a Refusal unless its replicas confirm that the
// server is still their primary. Once a quorum is open, it waits only briefly for the other nodes; see [Engine].
func (e *Engine) ConfirmedGuards(ctx context.Context) ([]NodeGuard, error) {
	return e.guards(ctx, e.confirmedHello(), false)
}

func (e *Engine) guards(ctx context.Context, hello Op, all bool) ([]NodeGuard, error) {
	if err := e.begin(); err != nil {
		return nil, err
	}
	defer e.calls.Done()
	if e.guard == nil {
		return nil, nil
	}
	found, answers, err := e.greet(ctx, hello, all)
	if err != nil {
		return nil, err
	}
	m := e.monitor
	m.mu.Lock()
	length := m.quarantine()
	decisions := m.rules.decide(found, length)
	m.mu.Unlock()
	list := make([]NodeGuard, len(found))
	for i, p := range e.peers {
		list[i] = NodeGuard{Node: p.node.Name(), GuardState: found[i].GuardState, Left: decisions[i].Left}
		if found[i].Term.IsDue() {
			list[i].Left = max(list[i].Left, length)
		}
		if !found[i].known {
			list[i].Err = nodeError(p.node.Name(), answers[i].Err)
		}
	}
	return list, nil
}

// ErrOpened means that Bootstrap refused to open a node (let it vote) because the node may have forgotten locks that are
// still held. Either the node was open before and has since been restarted or replaced, or it is new in a fleet whose other
// nodes are open.
var ErrOpened = errors.New("restarted, flushed or added while the servers were in use, so locks that are still held may be missing")

// Bootstrap ends the quarantine of all nodes immediately. By calling it, the operator asserts that no client holds a lock.
// Nodes that are already open are unaffected.
//
// Unless forced is true, Bootstrap fails with [ErrOpened] if a quarantined node remembers having been open. It also fails if
// a node whose quarantine is not over yet has lost its data, or is new among open nodes. The returned error joins the errors
// of all nodes that could not be opened. If ctx is done while nodes are being opened, the opening continues in the
// background.
func (e *Engine) Bootstrap(ctx context.Context, forced bool) error {
	if err := e.begin(); err != nil {
		return err
	}
	defer e.calls.Done()
	if e.guard == nil {
		return nil
	}
	var found []guardReport
	for retries := 2; ; retries-- {
		reports, answers, err := e.helloPatiently(ctx)
		if err != nil {
			return err
		}
		found, err = reports, JoinNodeErrors(e.mayOpen(reports, answers, forced), e.conflict())
		if err == nil {
			break
		}
		// Retry after ErrOpened: another client may be opening the same new fleet, and have reached only some of the nodes
		// so far.
		if retries == 0 || !errors.Is(err, ErrOpened) {
			return err
		}
	}
	var openErr error
	if err := e.callWithin(ctx, func() { openErr = e.openAll(found) }); err != nil {
		return err
	}
	return openErr
}

// bootstrapPatience is how long Bootstrap waits for a slow node. It equals the default DialTimeout, because Bootstrap is often a
// client's first call, and one guardTimeout is too short to connect on a busy machine or a distant network.
const bootstrapPatience = 5 * time.Second

// helloPatiently repeats hello while a node's request times out, for bootstrapPatience in all.
func (e *Engine) helloPatiently(ctx context.Context) ([]guardReport, []Answer, error) {
	timedOut := func(ans Answer) bool { return errors.Is(ans.Err, context.DeadlineExceeded) }
	for range bootstrapPatience/guardTimeout - 1 {
		found, answers, err := e.hello(ctx)
		if err != nil || !slices.ContainsFunc(answers, timedOut) {
			return found, answers, err
		}
	}
	return e.hello(ctx)
}

// mayOpen returns why Bootstrap must not open the nodes, or nil.
func (e *Engine) mayOpen(found []guardReport, answers []Answer, forced bool) error {
	e.monitor.mu.Lock()
	wait := e.monitor.quarantine()
	e.monitor.mu.Unlock()
	var errs []error
	for i, p := range e.peers {
		switch {
		case !found[i].known:
			errs = append(errs, nodeError(p.node.Name(), answers[i].Err))
		case !forced && rules.NeedsForce(facts(found), i, wait):
			errs = append(errs, &NodeError{Node: p.node.Name(), Err: ErrOpened})
		}
	}
	return JoinNodeErrors(errs...)
}

// markUnconfirmed gives a Refusal to each open, replicated group in found whose replicas do not confirm its term, so that a
// deposed primary does not supply the token floor. Other nodes are not asked: Bootstrap also opens a group that lacks replicas.
func (e *Engine) markUnconfirmed(found []guardReport) error {
	supplies := func(i int) bool { return e.peers[i].replicated && found[i].Open }
	answers, err := e.query(context.Background(), guardTimeout, func(i int) (Op, bool) { return e.confirmedHello(), supplies(i) }, nil)
	for i, later := range guardReports(answers) {
		if f := &found[i]; supplies(i) && (!later.known || later.Refusal != nil || later.Term.ID != f.Term.ID) {
			f.Refusal = cmp.Or(answers[i].Err, later.Refusal, errTermChanged)
		}
	}
	return err
}

// openAll opens every quarantined node immediately, and returns an error for each node that is not open afterwards.
func (e *Engine) openAll(found []guardReport) error {
	if !slices.ContainsFunc(found, func(f guardReport) bool { return !f.Open }) {
		return nil
	}
	if err := e.markUnconfirmed(found); err != nil {
		return err
	}
	free := GuardRules{Guard: e.guard}
	decisions := free.decide(found, 0)
	quarantined := 0
	for i := range decisions {
		if decisions[i].Quarantined {
			quarantined++
			decisions[i].Left, decisions[i].Fresh = 0, true
		}
	}
	if e.open(decisions, found) == quarantined {
		return nil
	}
	found, answers, err := e.helloPatiently(context.Background())
	if err != nil {
		return err
	}
	var errs []error
	for i, p := range e.peers {
		if !found[i].known {
			errs = append(errs, nodeError(p.node.Name(), answers[i].Err))
		} else if !found[i].Open {
			errs = append(errs, &NodeError{Node: p.node.Name(), Err: &QuarantineError{Left: NoExpiry}})
		}
	}
	return JoinNodeErrors(errs...)
}
