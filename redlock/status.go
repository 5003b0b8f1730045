package redlock

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/plurality"
	"github.com/quorumlock/quorumlock/quorum"
)

// A Status is what the nodes say about a lock. It may be out of date as soon as you read it: use it to show who holds
// a lock, not to decide anything.
type Status struct {
	Name string
	// Held reports whether a majority of the nodes holds the lock, either for one owner or for readers.
	Held bool
	// Shared reports whether the lock is held by readers; see [WithShared]. Holder is then "shared", Ticket is empty, and
	// Remaining is the time until the last reader's lease expires.
	Shared bool
	// Holder is the label of the owner with the majority, or the raw lock value if another library wrote it.
	Holder string
	// Ticket can be passed to [Locker.Resume] to take over the owner's lease. It is empty if the lock is not held. Anyone
	// who can read the nodes, or sees the ticket, can take the lock over.
	Ticket string
	// Remaining is how long the owner keeps its majority if it does not extend the lock. It is negative if the keys have no
	// TTL, so that the lock never expires.
	Remaining time.Duration
	// Nodes has the reply of each node.
	Nodes []NodeStatus
}

// A NodeStatus is what one node says about a lock.
type NodeStatus struct {
	Node string
	// Held reports whether the node has the key.
	Held bool
	// Holder is the label of the key's owner, or the raw lock value if another library wrote it.
	Holder string
	// Value is the value of the lock's key on the node.
	Value string
	// Remaining is how long the node keeps the key. It is negative if the key has no TTL.
	Remaining time.Duration
	// Err is why the node did not reply. It is a [*NodeError].
	Err error
}

// Status queries every node for the holder of the lock called name. Once enough nodes have replied, it waits a few more
// round trips for the remaining nodes. If a majority has replied but the result depends on another node, Status waits until
// that node has been silent for about 200 ms, or for two of its round trips if that is longer.
//
// If Held is false and the error is nil, the lock was not held. Proving that takes a second round trip, because a node in
// quarantine may have forgotten the lock. Status counts such a node, and a node that does not reply, as if it had the key.
// If any holder could then have a majority, Status returns [ErrNoQuorum] together with the partial status. The error is a
// [*QuarantineError] if the end of a quarantine will settle the question.
func (l *Locker) Status(ctx context.Context, name string) (Status, error) {
	cfg, err := l.validateCall(ctx, name, nil)
	if err != nil {
		return Status{}, err
	}
	replies, err := l.engine.InspectSoon(ctx, l.keyOf(name), l.cfg.nodeTimeout(cfg.ttl))
	if err != nil {
		return Status{}, l.fromEngine(name, err)
	}
	status := l.statusOf(name, replies)
	if noQuorum := noQuorumError(replies); noQuorum != nil {
		return status, fmt.Errorf("%w for %q: %w", ErrNoQuorum, name, noQuorum)
	}
	if status.Held {
		return status, nil
	}
	// Values are grouped by label, because an unfinished Recover leaves several values of one holder.
	if err := l.engine.RuleOut(ctx, l.keyOf(name), l.cfg.nodeTimeout(cfg.ttl), replies, ownerOf); err != nil {
		return status, l.fromEngine(name, err)
	}
	return status, nil
}

// ownerOf is the [quorum.OwnerFunc] for which every value has an owner, even an empty value of another library.
func ownerOf(value string) string { return "holder " + holderLabel(value) }

// noQuorumError returns an error that joins the nodes' errors if fewer than a majority of the nodes have replied, otherwise
// nil.
func noQuorumError(replies []quorum.NodeAnswer) error {
	var failed []error
	for _, reply := range replies {
		if reply.Err != nil {
			failed = append(failed, reply.Err)
		}
	}
	answered, need := len(replies)-len(failed), quorum.Majority(len(replies))
	if answered >= need {
		return nil
	}
	return fmt.Errorf("%d of %d nodes failed, and the quorum is %d; %w%s",
		len(failed), len(replies), need, quorum.JoinNodeErrors(failed...), outageAdvice(failed))
}

func nodeStatus(reply quorum.NodeAnswer) NodeStatus {
	node := NodeStatus{Node: reply.Node}
	switch reply.Verdict {
	case quorum.Other, quorum.Mine:
		node.Held = true
		node.Value = reply.Holder
		node.Holder = holderLabel(reply.Holder)
		node.Remaining = publicDuration(reply.Remaining)
	case quorum.Failed:
		node.Err = reply.Err
	}
	return node
}

// statusOf returns the status that the replies show. The lock is held if one lock value is on a majority of the nodes.
func (l *Locker) statusOf(name string, replies []quorum.NodeAnswer) Status {
	status := Status{Name: strings.Clone(name)}
	for _, reply := range replies {
		status.Nodes = append(status.Nodes, nodeStatus(reply))
	}
	q := quorum.Majority(len(status.Nodes))
	first, nodes := plurality.Of(status.Nodes, func(node NodeStatus) (string, bool) { return node.Value, node.Held })
	if nodes < q {
		return status
	}
	status.Held, status.Holder = true, first.Holder
	if status.Shared = first.Value == quorum.SharedValue; !status.Shared {
		status.Ticket = newTicket(0, l.keyOf(name), first.Value)
	}
	var times []time.Duration
	for _, node := range status.Nodes {
		if node.Held && node.Value == first.Value {
			times = append(times, node.Remaining)
		}
	}
	// The holder needs q keys for a majority, so it loses the majority when its q-th longest-lived key expires. Sort in
	// descending order; as an unsigned number, the -1 of a key without TTL sorts first.
	slices.SortFunc(times, func(a, b time.Duration) int { return cmp.Compare(uint64(b), uint64(a)) })
	status.Remaining = times[q-1]
	return status
}
