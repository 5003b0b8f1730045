package redlock

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/survey"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
	"github.com/quorumlock/quorumlock/redlock/internal/doctor"
)

// A NodeGuard is the state of the restart guard on one node. A node votes, that is, grants locks, unless it is in
// quarantine because it may have lost locks; see [GuardPolicy].
type NodeGuard struct {
	// Node is the node's name, usually its address.
	Node string
	// RunID is the run_id of the server's process, which changes with every restart.
	RunID string
	// FirstAsked is when the node received its first request after it started or lost its data, by its own clock.
	FirstAsked time.Time
	// Uptime is how long the server's process has been running.
	Uptime time.Duration
	// Open reports whether the node can grant locks.
	Open bool
	// State says why the node can or cannot grant locks.
	State VotingState
	// Quarantine is the time until the node can grant locks. It is negative if the node waits for [Locker.Bootstrap].
	Quarantine time.Duration
	// Reason is the recorded reason for the quarantine, such as "the server has restarted (cause: restarted)". It says so if the cause keeps
	// recurring. It is empty if the node can grant locks, or has no record of ever having been initialized.
	Reason string
	// Cause is why the latest quarantine of a replicated group began, or why the pending one will: "first-use", "new-primary",
	// "eviction", "reconnection", "statistics-reset", "slot-migration" or "unknown". It is empty for other nodes. A later event
	// restarts a running quarantine, but does not change its Cause.
	Cause string
	// Recurring is true if the same event has started or restarted a quarantine of a replicated group at least three times in a
	// row, each within ten minutes of the next, and last within the past ten minutes. Reason names that event.
	Recurring bool
	// Pending is true if the next client that takes locks will start a quarantine on a replicated group. Quarantine is then its
	// whole length. Only a Locker whose nodes merely observe, as in redlock doctor, sees that.
	Pending bool
	// Unconfirmed is true if a replica has connected to a group, which will probably need no quarantine. The next client that
	// takes locks finds out.
	Unconfirmed bool
	// MaxTTL is the largest [WithMaxTTL] that any client has reported to the node.
	MaxTTL time.Duration
	// LoweredTo is the MaxTTL that the command redlock lower-ttl last set, or 0. If MaxTTL is longer, a client has raised
	// it again.
	LoweredTo time.Duration
	// Nodes is the total number of nodes, as the first client reported it to this node.
	Nodes int
	// Err is a [*NodeError] that says why the node has not replied or does not accept this client, or nil.
	Err error
}

func newNodeGuard(from doctor.NodeGuard) NodeGuard {
	g := NodeGuard{
		Node: from.Node, RunID: from.RunID, Uptime: from.Uptime, Open: from.State == doctor.Voting, State: VotingState(from.State),
		Quarantine: publicDuration(from.Left), MaxTTL: from.MaxTTL, LoweredTo: from.Lowered, Nodes: from.Size, Err: from.Err,
		Recurring: from.Term.Recurs(), Pending: from.Term.IsDue(), Unconfirmed: from.Term.Avoidable,
	}
	if g.State == VotingUnknown {
		return g
	}
	g.FirstAsked = time.Unix(0, int64(from.FirstAsked))
	if !g.Open {
		g.Reason = from.QuarantineReason()
	}
	switch {
	case from.Term.ID == "": // not a replicated group
	case g.Pending:
		g.Cause = from.Term.Pending.String()
	default:
		g.Cause = from.Term.Cause.String()
	}
	return g
}

// publicDuration replaces [quorum.NoExpiry] by the negative duration with which this package reports an endless time.
func publicDuration(left time.Duration) time.Duration {
	if left == quorum.NoExpiry {
		return -1
	}
	return left
}

// A VotingState says whether a node can grant locks, and if not, why.
type VotingState uint8

const (
	// VotingUnknown means that the node has not replied, or does not accept this client.
	VotingUnknown VotingState = VotingState(doctor.VotingUnknown)
	// Voting means that the node can grant locks.
	Voting VotingState = VotingState(doctor.Voting)
	// NeverVoted means that the node has no record of ever having been initialized. It is new, or it has restarted
	// without persistence.
	NeverVoted VotingState = VotingState(doctor.NeverVoted)
	// Restarted means that the node's process has restarted since the node was initialized. On a replicated group it stands
	// for every cause of a quarantine; see [NodeGuard.Cause].
	Restarted VotingState = VotingState(doctor.Restarted)
	// DataLost means that the node has lost its data since it was initialized, for example by FLUSHALL or because the
	// server was replaced.
	DataLost VotingState = VotingState(doctor.DataLost)
)

// String returns "voting", "never-voted", "restarted", "data-lost" or "unknown".
func (s VotingState) String() string {
	names := map[VotingState]string{Voting: "voting", NeverVoted: "never-voted", Restarted: "restarted", DataLost: "data-lost"}
	return cmp.Or(names[s], "unknown")
}

// Guards returns the state of the restart guard on every node: whether the node votes, and if not, why. It waits for all
// nodes, but at most for a second. With [GuardOff] the result is empty.
//
// Errors: [ErrClosed]; the error of ctx. The failure of a single node is in its NodeGuard.
func (l *Locker) Guards(ctx context.Context) ([]NodeGuard, error) {
	if err := validateContext(ctx); err != nil {
		return nil, err
	}
	states, err := l.engine.Guards(ctx)
	if err != nil {
		return nil, callError("guards", err)
	}
	guards := make([]NodeGuard, 0, len(states))
	for _, g := range doctor.Guards(states) {
		guards = append(guards, newNodeGuard(g))
	}
	return guards, nil
}

// Ready returns nil if locks can be acquired now: enough nodes reply, are not in quarantine, and accept writes. It is meant for
// readiness probes. It queries every node, and then acquires, renews and releases the reserved key redlock:probe, without a
// fencing token.
// Each of the two steps takes at most a second. A replicated group counts only if enough of its replicas confirm a write in that time.
// Once a quorum is ready, Ready does not wait for a node that has been silent for about 200 ms, or 500 ms if it has never
// replied.
//
// Errors: [*QuarantineError], whose Until is when enough nodes will vote; [ErrNoQuorum]; [*ConfigError] if the nodes
// cannot be used together, since two addresses lead to the same server or one belongs to another fleet; [ErrClosed];
// the error of ctx.
func (l *Locker) Ready(ctx context.Context) error {
	if err := validateContext(ctx); err != nil {
		return err
	}
	states, err := l.engine.ConfirmedGuards(ctx)
	if err != nil {
		return callError("guards", err)
	}
	if err := l.engine.Conflict(ctx); err != nil {
		return callError("ready", err)
	}
	refusals, renewing, err := l.tryLocks(ctx, states)
	if err != nil {
		return callError("ready", err)
	}
	if l.cfg.guard.policy == GuardOff { // the nodes have no guard state
		return l.orNoQuorum(len(refusals), renewing, slices.DeleteFunc(refusals, func(err error) bool { return err == nil }))
	}
	for i, s := range states {
		states[i].Err = cmp.Or(s.Err, s.Refusal, refusals[i])
	}
	guards := doctor.Guards(states)
	left, quarantined, failed := doctor.UntilQuorum(guards, l.engine.Need())
	if len(quarantined) == 0 {
		return l.orNoQuorum(len(guards), renewing, failed)
	}
	e := &QuarantineError{Failed: len(failed), advice: doctor.QuarantineAdvice{OnGroups: l.replicated, NeedsForce: !doctor.AllNew(guards)}}
	e.Err = quorum.JoinNodeErrors(append(quarantined, failed...)...)
	if left != quorum.NoExpiry {
		e.Until = clock.Wall(l.clock).Add(left)
	}
	return e
}

// tryLocks makes a trial on each node that states would let grant a lock, or on all nodes if states is empty. If those nodes are no
// quorum, it also tries the others that may still renew locks. It returns for each node why the trial has failed, or nil, and the
// number of nodes that renew locks.
func (l *Locker) tryLocks(ctx context.Context, states []quorum.NodeGuard) (refusals []error, renewing int, err error) {
	prospects, granting := doctor.Prospects(states, l.engine.Size())
	isTried := func(i int) bool { return prospects[i].MayGrant || prospects[i].MayRenew && granting < l.engine.Need() }
	if survey.ChecksTokens(ctx) && (!l.cfg.lease.token || len(states) > 0) { // the restart guard has needed the same permissions
		ctx = survey.WithTokenCheck(ctx, false)
	}
	refusals, err = l.engine.TryLocks(ctx, connectTimeout, isTried)
	for i, refusal := range refusals {
		// A denied key does not count, because the Redis user may have access to other keys.
		if refusal != nil && !prospects[i].Objects && redisnode.DeniesKey(refusal.Error()) {
			refusals[i] = nil
		}
		if (isTried(i) || !prospects[i].Objects) && (refusals[i] == nil || survey.StillRenews(refusal)) {
			renewing++
			if !prospects[i].MayGrant {
				refusals[i] = nil // the node's guard state says why it grants nothing
			}
		}
	}
	return refusals, renewing, err
}

// orNoQuorum returns [ErrNoQuorum] if so many of the nodes have failed that no client can acquire a lock, otherwise nil. renewing
// is the number of nodes that renew locks.
func (l *Locker) orNoQuorum(nodes, renewing int, failed []error) error {
	if nodes-len(failed) >= l.engine.Need() {
		return nil
	}
	err := fmt.Errorf("%w: %w%s", ErrNoQuorum, quorum.JoinNodeErrors(failed...), outageAdvice(failed))
	return &survey.TrialError{Err: err, Renews: renewing >= l.engine.Need()}
}
