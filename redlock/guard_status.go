package redlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/doctor"
)

// A NodeGuard is the state of the restart guard on one node. It has these fields:
//   - Open: whether the node votes;
//   - State: why the node votes or does not vote;
//   - Quarantine: the time until the node votes, negative if the node waits for [Locker.Bootstrap];
//   - RunID and Uptime: the run_id and the uptime of the server's process;
//   - FirstAsked: when the node got its first request after it started or lost its data, by its own clock;
//   - MaxTTL: the largest [WithMaxTTL] that any client has reported to the node;
//   - LoweredTo: the MaxTTL that the command redlock lower-ttl last set, or 0; if MaxTTL is longer, a client has raised it
//     again;
//   - Nodes: the size of the fleet, as the first client reported it to the node;
//   - Err: a [*NodeError] that says why the node has not replied, or does not accept this client.
type NodeGuard = doctor.NodeGuard

// A VotingState says whether a node votes, and if not, why. Its text is "voting", "never-voted", "restarted", "data-lost"
// or "unknown".
type VotingState = doctor.VotingState

const (
	// VotingUnknown means that the node has not replied, or does not accept this client.
	VotingUnknown VotingState = doctor.VotingUnknown
	// Voting means that the node votes.
	Voting VotingState = doctor.Voting
	// NeverVoted means that the node was never opened for votes, as far as is known.
	NeverVoted VotingState = doctor.NeverVoted
	// Restarted means that the node's process has restarted since the node was opened for votes.
	Restarted VotingState = doctor.Restarted
	// DataLost means that the node has lost its data since it was opened, for example by FLUSHALL or because the
	// server was replaced.
	DataLost VotingState = doctor.DataLost
)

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
	return doctor.Guards(states), nil
}

// Ready returns nil if locks can be acquired now: enough nodes reply and are not in quarantine. It is meant for readiness
// probes. It queries every node, and waits for all of them, but at most for a second. A replicated group counts only if
// enough of its replicas are online.
//
// Errors: [*QuarantineError], whose Until is when enough nodes will vote; [ErrNoQuorum]; [*ConfigError] if the nodes
// cannot be used together, since two addresses lead to the same server or one belongs to another fleet; [ErrClosed];
// the error of ctx.
func (l *Locker) Ready(ctx context.Context) error {
	if err := validateContext(ctx); err != nil {
		return err
	}
	states, err := l.engine.Guards(ctx)
	if err != nil {
		return callError("guards", err)
	}
	for i, s := range states {
		states[i].Err = cmp.Or(s.Err, s.Refusal)
	}
	guards := doctor.Guards(states)
	if l.cfg.guard.policy == GuardOff {
		return l.checkReachable(ctx)
	}
	if err := l.engine.Conflict(ctx); err != nil {
		return callError("ready", err)
	}
	left, quarantined, failed := doctor.UntilQuorum(guards, l.engine.Need())
	if len(quarantined) == 0 {
		return l.orNoQuorum(len(guards), failed)
	}
	e := &QuarantineError{Failed: len(failed), onGroups: l.replicated}
	e.Err = quorum.JoinNodeErrors(append(quarantined, failed...)...)
	if left != quorum.NoExpiry {
		e.Until = clock.Wall(l.clock).Add(left)
	}
	return e
}

// checkReachable returns nil if enough nodes reply. It is the whole readiness check under GuardOff, where the nodes have no
// guard state to query.
func (l *Locker) checkReachable(ctx context.Context) error {
	replies, err := l.engine.Inspect(ctx, quorum.ProbeKey, connectTimeout)
	if err != nil {
		return callError("ready", err)
	}
	var failed []error
	for _, reply := range replies {
		node, is := errors.AsType[*NodeError](reply.Err)
		// NOPERM counts as reachable: the server has replied, and the Redis user may have access to other keys.
		if reply.Err != nil && !(is && node.Code == "NOPERM") {
			failed = append(failed, reply.Err)
		}
	}
	return l.orNoQuorum(len(replies), failed)
}

// orNoQuorum returns [ErrNoQuorum] if so many of the nodes have failed that no client can acquire a lock, otherwise nil.
func (l *Locker) orNoQuorum(nodes int, failed []error) error {
	if nodes-len(failed) >= l.engine.Need() {
		return nil
	}
	return fmt.Errorf("%w: %w%s", ErrNoQuorum, quorum.JoinNodeErrors(failed...), outageAdvice(failed))
}
