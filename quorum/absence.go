package quorum

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/internal/plurality"
	"github.com/quorumlock/quorumlock/quorum/internal/rules"
)

// An OwnerFunc groups lock values for [Engine.RuleOut]. It returns the same owner for values that can be parts of one lease,
// such as the old and the new value of an unfinished [Engine.TakeOver]. It returns "" for a value whose owner is of no
// interest to the caller.
type OwnerFunc func(value string) (owner string)

// RuleOut returns nil if it can prove that no owner holds key. replies is the result of an earlier Inspect of key.
//
// A node is a witness if it has replied and is not in quarantine. Any other node may have granted the lock to any owner,
// whatever it stores now. So an owner is ruled out only if the witnesses that have its values, together with all nodes that
// are not witnesses, are fewer than a majority. A replicated group is a witness only if its replicas confirm that the server
// is still their primary, and no term is pending.
//
// RuleOut takes one more round trip, because a plain Inspect does not reveal a quarantine. It opens no node, but accepts a
// node whose quarantine is over as a witness. The error is ctx's error, [ErrClosed], or a [*MissError] whose Reason is
// InQuarantine if the proof lacks only nodes in quarantine, and otherwise Inconclusive.
func (e *Engine) RuleOut(ctx context.Context, key string, timeout time.Duration, replies []NodeAnswer, ownerOf OwnerFunc) error {
	if err := e.begin(); err != nil {
		return err
	}
	defer e.calls.Done()
	a := newAbsence(replies, ownerOf)
	if e.guard != nil {
		if err := e.findWitnesses(ctx, key, timeout, a); err != nil {
			return err
		}
	}
	if !a.proven() && slices.ContainsFunc(a.nodes, testimony.quarantined) {
		if err := e.readQuarantines(ctx, timeout, a); err != nil {
			return err
		}
	}
	if a.proven() {
		return nil
	}
	return a.failure()
}

// findWitnesses sends a guarded Inspect to all nodes, and waits until the proof is complete, but only briefly for a minority.
// The earlier replies keep their values if they can: a lock that was acquired in between must not spoil the proof that it was
// free before.
func (e *Engine) findWitnesses(ctx context.Context, key string, timeout time.Duration, a *absence) error {
	op := e.inspect(key)
	op.Guarded = true
	for i := range a.nodes {
		a.nodes[i].witness = false
	}
	_, err := e.queryPatiently(ctx, timeout, func(int) (Op, bool) { return op, true }, func(i int, ans Answer) bool {
		t := &a.nodes[i]
		switch ans.Verdict {
		case Failed:
			t.err = ans.Err
		case Quarantined:
			t.err, t.wait = nil, NoExpiry
		default:
			if t.witness, t.err = true, nil; !t.isConfirmedBy(ans) {
				t.reply = ans
			}
		}
		return a.proven()
	}, briefly)
	return err
}

// readQuarantines finds out how long the nodes in quarantine remain there. A node stays closed after its quarantine until a
// client requests its vote, but every lock that it may have forgotten has expired, so it becomes a witness.
//
// readQuarantines waits for every node, because a slow one may be the only one that knows of a greater MaxTTL.
func (e *Engine) readQuarantines(ctx context.Context, timeout time.Duration, a *absence) error {
	hello := e.confirmedHello()
	answers, err := e.query(ctx, timeout, func(int) (Op, bool) { return hello, true }, nil)
	if err != nil {
		return err
	}
	found := guardReports(answers)
	e.monitor.mu.Lock()
	policy, length := *e.monitor.rules, e.monitor.quarantine()
	e.monitor.mu.Unlock()
	policy.StrictTokens = false // lost tokens keep a node from voting, but do not hide a lock
	for i, decision := range policy.decide(found, length) {
		switch t := &a.nodes[i]; {
		case !t.quarantined():
		case !found[i].known || found[i].Refusal != nil:
			t.wait, t.err = 0, cmp.Or(answers[i].Err, found[i].Refusal)
		case decision.Left > 0:
			t.wait, t.guard = decision.Left, found[i].GuardState
		case t.reply.Answered() && !t.isConfirmedBy(answers[i]):
			t.wait, t.err = 0, errTermChanged
		default:
			t.wait, t.witness = 0, t.reply.Answered()
		}
	}
	return nil
}

var errTermChanged = errors.New("the group's primary or replicas changed between two requests")

// An absence collects the evidence that no owner holds a key. It does no I/O and reads no clock.
type absence struct {
	nodes   []testimony
	ownerOf OwnerFunc
}

// A testimony is what one node contributes to an absence.
type testimony struct {
	node  string
	reply Answer
	// witness is true if reply counts; see [Engine.RuleOut].
	witness bool
	// wait is the node's remaining quarantine, or 0 if it is not in quarantine.
	wait time.Duration
	// guard is the state of a node in quarantine, which has the reason.
	guard GuardState
	// err is why the node did not reply.
	err error
}

func (t testimony) quarantined() bool { return t.wait > 0 }

// owner returns the owner of the value on the node, or "".
func (t testimony) owner(of OwnerFunc) string {
	if t.reply.Verdict != Other {
		return ""
	}
	return of(t.reply.Holder)
}

// isConfirmedBy reports whether t.reply counts because the later answer does. No replica has confirmed t.reply itself, so it may
// come from a deposed primary unless both answers are from the same term.
func (t testimony) isConfirmedBy(later Answer) bool {
	return t.reply.Answered() && termID(t.reply) == termID(later)
}

func termID(ans Answer) string {
	if ans.Guard == nil {
		return ""
	}
	return ans.Guard.Term.ID
}

// newAbsence returns an absence in which every node that has replied is a witness.
func newAbsence(replies []NodeAnswer, ownerOf OwnerFunc) *absence {
	a := &absence{ownerOf: ownerOf}
	for _, r := range replies {
		a.nodes = append(a.nodes, testimony{node: r.Node, reply: r.Answer, witness: r.Answered(), err: r.Err})
	}
	return a
}

// proven reports whether the witnesses rule out every owner.
func (a *absence) proven() bool { return a.provenAfter(0) }

// provenAfter reports whether the proof would be complete if the nodes whose quarantine ends within wait were witnesses.
func (a *absence) provenAfter(wait time.Duration) bool {
	var owners []string // of the nodes that are, or would be, witnesses
	for _, t := range a.nodes {
		if t.witness || t.quarantined() && t.wait <= wait {
			owners = append(owners, t.owner(a.ownerOf))
		}
	}
	_, most := plurality.Of(owners, func(owner string) (string, bool) { return owner, owner != "" })
	return !rules.MayHaveMajority(most, len(a.nodes)-len(owners), len(a.nodes))
}

// failure returns the error for a proof that is incomplete.
func (a *absence) failure() *MissError {
	size := len(a.nodes)
	e := &MissError{Reason: Inconclusive, RetryAfter: NoExpiry, Size: size, Need: Majority(size)}
	for _, t := range a.nodes {
		switch {
		case t.err != nil:
			e.Nodes = append(e.Nodes, nodeError(t.node, t.err))
		case t.quarantined():
			e.Nodes = append(e.Nodes, &NodeError{Node: t.node, Code: quarantineCode, Err: t.guard.QuarantineError(t.wait)})
			if t.wait < e.RetryAfter && a.provenAfter(t.wait) {
				e.Reason, e.RetryAfter = InQuarantine, t.wait
			}
		}
	}
	return e
}
