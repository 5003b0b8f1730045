package reconfigure

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// A nodeState is the answer of one server, or the reason why there is none.
type nodeState struct {
	node     string
	old, new bool // the node is on the old list, on the new list
	redisnode.ReconfigureState
	err error
}

// A fleet has the states of all nodes on both lists. Its methods decide what to do, without I/O or a clock.
type fleet []nodeState

// sizes returns the lengths of the old and the new list.
func (f fleet) sizes() (before, after int) {
	return f.count(func(n nodeState) bool { return n.old }), f.count(func(n nodeState) bool { return n.new })
}

// refusal returns why the change cannot be made, or nil.
//
// All new nodes must answer, and so many old ones that the others are not a majority.
func (f fleet) refusal() error {
	var faults []error
	before, after := f.sizes()
	silent, begun := 0, slices.ContainsFunc(f, func(n nodeState) bool { return n.Phase != redisnode.ReconfigureNotStarted })
	for _, n := range f {
		switch {
		case n.err != nil && n.new:
			faults = append(faults, fmt.Errorf("node %s of the new list is unavailable: %w", n.node, n.err))
		case n.err != nil:
			silent++
		default:
			faults = append(faults, n.wrongFleet(before, after, begun))
		}
	}
	if f.wasReplaced(silent) {
		faults = append(faults, errors.New("another change has drained most nodes of the old list, while others are in use: "+
			"use the clients' current list as the old list, or finish that change first"))
	}
	if silent >= quorum.Majority(before) {
		faults = append(faults, fmt.Errorf(
			"%d of %d old nodes are unavailable: they are a majority and might still grant locks, so restore some of them first", silent, before))
	}
	return errors.Join(faults...)
}

// wasReplaced reports whether another change seems to have removed a majority of the old list, and kept a node. silent is the
// number of old nodes that do not reply, which the operator may have shut down after their removal.
func (f fleet) wasReplaced(silent int) bool {
	before, _ := f.sizes()
	removed := f.count(func(n nodeState) bool { size, has := n.Sizes["cfg"]; return n.old && n.untouched() && has && size == 0 })
	inUse := f.count(func(n nodeState) bool { return n.old && n.untouched() && (n.Open || n.Sizes["cfg"] != 0) })
	return removed > 0 && removed+silent >= quorum.Majority(before) && inUse > 0
}

// wrongFleet returns why the node cannot take part in this change, or nil. An old node has the new size only if this change has
// opened it, or if it has lost its data since the change began. Otherwise it belongs to a list that the operator does not know of.
func (n nodeState) wrongFleet(before, after int, begun bool) error {
	mayHaveNewSize := !n.old || n.Phase == redisnode.ReconfigureDone || begun && !n.Open
	for _, field := range slices.Sorted(maps.Keys(n.Sizes)) {
		if size := n.Sizes[field]; size != 0 && size != before && (size != after || !mayHaveNewSize) {
			return fmt.Errorf("node %s is in use as one of %d nodes (%s), but the old list has %d: use the clients' current list as the old list",
				n.node, size, field, before)
		}
	}
	if !n.old && n.Open && n.Phase != redisnode.ReconfigureDone {
		return fmt.Errorf("node %s is only on the new list, but already grants locks with other nodes: remove it from their list first",
			n.node)
	}
	return nil
}

// indexes returns the indexes of the nodes for which is returns true.
func (f fleet) indexes(is func(nodeState) bool) (nodes []int) {
	for i, n := range f {
		if is(n) {
			nodes = append(nodes, i)
		}
	}
	return nodes
}

func (f fleet) count(is func(nodeState) bool) int { return len(f.indexes(is)) }

// untouched reports whether the node has answered, and has no record of this change.
func (n nodeState) untouched() bool {
	return n.err == nil && n.Phase == redisnode.ReconfigureNotStarted
}

// awaitsOpening reports whether the node is on the new list, and has no record of being opened in this change.
func (n nodeState) awaitsOpening() bool { return n.new && n.Phase != redisnode.ReconfigureDone }

// opened reports whether the new list is in effect, so that its nodes need not be drained again.
//
// A node that has restarted may have loaded its record from a snapshot, although a later change has gone back to the old list. So
// unless the new list grants locks now, the old nodes must be unable to have granted a lock that is still held.
func (f fleet) opened() bool {
	before, after := f.sizes()
	votes := func(n nodeState) bool { return n.new && n.Open }
	mayHaveGranted := func(n nodeState) bool {
		return n.old && (n.Phase != redisnode.ReconfigureWaiting || n.Passed < n.MaxTTL)
	}
	return f.count(nodeState.awaitsOpening) == 0 &&
		(f.count(votes) >= quorum.Majority(after) || f.count(mayHaveGranted) < quorum.Majority(before))
}

// done reports whether the new list is open, and the locks of every removed node that answers have expired.
func (f fleet) done(wait time.Duration) bool {
	return f.opened() && len(f.undrained()) == 0 && f.left(wait) == 0
}

// undrained returns the nodes that still have to be drained. Nodes are opened only after all were drained. So if there
// is a node on which the change has not started, those that are done may have been opened by an earlier change, and have to be
// drained, too.
func (f fleet) undrained() []int {
	again := !f.opened() && (f.count(nodeState.awaitsOpening) == 0 || f.count(nodeState.untouched) > 0)
	return f.indexes(func(n nodeState) bool {
		return n.err == nil && (n.Phase < redisnode.ReconfigureWaiting || again && n.Phase == redisnode.ReconfigureDone)
	})
}

// relapses returns an error for each removed node that has no record of the change although the new list is in effect.
func (f fleet) relapses() error {
	var errs []error
	for _, n := range f {
		if n.untouched() && f.opened() {
			errs = append(errs, fmt.Errorf("node %s has no record of its removal, and may have granted locks to clients with the old list; "+
				"it is drained now, and the new list keeps working: stop that server, and give all clients the new list", n.node))
		}
	}
	return errors.Join(errs...)
}

// left returns how much is left of wait, the time for which the old fleet must have been unable to extend leases.
func (f fleet) left(wait time.Duration) (left time.Duration) {
	for _, n := range f {
		if n.err == nil && n.Phase == redisnode.ReconfigureWaiting {
			left = max(left, wait-n.Passed)
		}
	}
	return left
}

// opening returns the settings with which the nodes are opened. Their fencing tokens start above Floor, which no
// earlier token exceeds, even if nodes have forgotten some.
func (f fleet) opening(wait time.Duration) redisnode.NewFleet {
	_, after := f.sizes()
	s := redisnode.NewFleet{Size: after, Fields: []string{"cfg"}, Wait: wait}
	for _, n := range f {
		s.Floor = max(s.Floor, n.Top, uint64(max(n.Time+quorum.MaxTokenLead, 0)/time.Microsecond))
		if n.old {
			s.Fields = slices.AppendSeq(s.Fields, maps.Keys(n.Sizes))
		}
	}
	slices.Sort(s.Fields)
	s.Fields = slices.Compact(s.Fields)
	s.Floor = min(s.Floor, quorum.MaxToken-1)
	return s
}
