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
	if silent >= quorum.Majority(before) {
		faults = append(faults, fmt.Errorf(
			"%d of %d old nodes are unavailable: they are a majority and might still grant locks, so restore some of them first", silent, before))
	}
	return errors.Join(faults...)
}

// wrongFleet returns why the node cannot take part in this change, or nil. Until the change has begun, an old node
// that has the new size belongs to a list that the operator does not know of.
func (n nodeState) wrongFleet(before, after int, begun bool) error {
	for _, field := range slices.Sorted(maps.Keys(n.Sizes)) {
		if size := n.Sizes[field]; size != 0 && size != before && (size != after || n.old && !begun) {
			return fmt.Errorf("node %s is in use as one of %d nodes (%s), but the lists have %d and %d: use the clients' current list as the old list",
				n.node, size, field, before, after)
		}
	}
	if !n.old && n.Open && n.Phase != redisnode.ReconfigureDone {
		return fmt.Errorf("node %s is only on the new list, but already grants locks with other nodes: remove it from their list first",
			n.node)
	}
	return nil
}

// count returns the number of nodes for which is returns true.
func (f fleet) count(is func(nodeState) bool) (n int) {
	for _, node := range f {
		if is(node) {
			n++
		}
	}
	return n
}

// untouched reports whether the node has answered, and has no record of this change.
func (n nodeState) untouched() bool {
	return n.err == nil && n.Phase == redisnode.ReconfigureNotStarted
}

// recorded reports whether all nodes of the new list have a record of being opened in this change.
func (f fleet) recorded() bool {
	return !slices.ContainsFunc(f, func(n nodeState) bool { return n.new && n.Phase != redisnode.ReconfigureDone })
}

// opened reports whether the new list is in effect, so that its nodes need not be drained again.
//
// A node that has restarted may have loaded its record from a snapshot, although a later change has gone back to the old list. So
// unless the new list grants locks now, the removed nodes must be unable to have granted a lock that is still held.
func (f fleet) opened() bool {
	before, after := f.sizes()
	votes := func(n nodeState) bool { return n.new && n.Open }
	mayHaveGranted := func(n nodeState) bool {
		return !n.new && (n.Phase != redisnode.ReconfigureWaiting || n.Passed < n.MaxTTL)
	}
	return f.recorded() && (f.count(votes) >= quorum.Majority(after) || f.count(mayHaveGranted) < quorum.Majority(before))
}

// done reports whether the new list is open, and the locks of every removed node that answers have expired.
func (f fleet) done(wait time.Duration) bool {
	return f.opened() && len(f.undrained()) == 0 && f.left(wait) == 0
}

// undrained returns the nodes that still have to be drained. Nodes are opened only after all were drained. So if there
// is a node on which the change has not started, those that are done may have been opened by an earlier change, and have to be
// drained, too.
func (f fleet) undrained() (nodes []int) {
	again := !f.opened() && (f.recorded() || slices.ContainsFunc(f, nodeState.untouched))
	for i, n := range f {
		if n.err == nil && (n.Phase < redisnode.ReconfigureWaiting || again && n.Phase == redisnode.ReconfigureDone) {
			nodes = append(nodes, i)
		}
	}
	return nodes
}

// relapses returns an error for each removed node that has forgotten the change after the new list was opened.
func (f fleet) relapses() error {
	var errs []error
	for _, n := range f {
		if n.untouched() && f.opened() {
			errs = append(errs, fmt.Errorf("node %s had forgotten that it was removed, and may have granted locks to clients with the old list; "+
				"it is drained again, and the new list keeps working: stop that server, and give all clients the new list", n.node))
		}
	}
	return errors.Join(errs...)
}

// unaware returns the drained nodes that do not know of longest, the longest MaxTTL.
func (f fleet) unaware(longest time.Duration) (nodes []int) {
	for i, n := range f {
		if n.Phase == redisnode.ReconfigureWaiting && n.MaxTTL < longest {
			nodes = append(nodes, i)
		}
	}
	return nodes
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
