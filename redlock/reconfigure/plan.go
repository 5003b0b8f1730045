package reconfigure

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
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
	for _, n := range f {
		if n.old {
			before++
		}
		if n.new {
			after++
		}
	}
	return before, after
}

// refusal returns why the change cannot be made, or nil.
//
// All new nodes must answer, and so many old ones that the others are not a majority.
func (f fleet) refusal() error {
	var faults []error
	before, after := f.sizes()
	silent := 0
	for _, n := range f {
		switch {
		case n.err != nil && n.new:
			faults = append(faults, fmt.Errorf("node %s of the new list is unavailable: %w", n.node, n.err))
		case n.err != nil:
			silent++
		default:
			faults = append(faults, n.wrongFleet(before, after))
		}
	}
	if silent >= quorum.Majority(before) {
		faults = append(faults, fmt.Errorf(
			"%d of %d old nodes are unavailable: they are a majority and might still grant locks, so restore some of them first", silent, before))
	}
	return errors.Join(faults...)
}

// wrongFleet returns why the node cannot take part in this change, or nil.
func (n nodeState) wrongFleet(before, after int) error {
	for _, field := range slices.Sorted(maps.Keys(n.Sizes)) {
		if size := n.Sizes[field]; size != 0 && size != before && size != after {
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

// done reports whether all nodes of the new list were opened in this change.
func (f fleet) done() bool {
	return !slices.ContainsFunc(f, func(n nodeState) bool { return n.new && n.Phase != redisnode.ReconfigureDone })
}

// undrained returns the nodes that still have to be drained. Nodes are opened only after all were drained. So if there
// is a node on which the change has not started, those that are done were opened by an earlier change, and have to be
// drained, too.
func (f fleet) undrained() (nodes []int) {
	untouched := slices.ContainsFunc(f, func(n nodeState) bool {
		return n.err == nil && n.Phase == redisnode.ReconfigureNotStarted
	})
	for i, n := range f {
		if n.err == nil && (n.Phase < redisnode.ReconfigureWaiting || untouched && n.Phase == redisnode.ReconfigureDone) {
			nodes = append(nodes, i)
		}
	}
	return nodes
}

// wait returns how long the old fleet must have been unable to extend leases before the new fleet is opened. longest is
// the largest MaxTTL that the caller knows of.
func (f fleet) wait(longest time.Duration, drift clock.Drift) time.Duration {
	for _, n := range f {
		longest = max(longest, n.MaxTTL)
	}
	return drift.Quarantine(longest)
}

// left returns how much of that time is left.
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
