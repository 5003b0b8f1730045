package tokenmodel

import (
	"errors"
	"fmt"
	"slices"

	"github.com/quorumlock/quorumlock/quorum/internal/rules"
)

// An Order says which of two grants is the later one, whose token must be larger. In either order
// tokens are unique.
type Order uint8

const (
	// BeginOrder compares two grants if one was returned before the other's client sent anything.
	BeginOrder Order = iota
	// ReturnOrder compares any two grants: the later one is the one that was returned later.
	ReturnOrder
)

// A World configures an exploration: the protocol variant, the failures that can occur, and the property to check. Nodes
// and Clients are required. If all other fields are zero, clocks are not trusted, no node loses data, and the protocol has
// no flaws.
//
// # What may happen
//
// At any moment, in any order:
//
//   - A request, once sent, arrives: at once, late, after its client has given up or died, repeatedly, or never. There
//     is no limit on repetitions. (Raises that are of no more use to their client are left out, see below.)
//   - A reply arrives late or never. A duplicate adds nothing. At most one reply per node and client is in flight, and
//     it may be any of them.
//   - A client gives up or dies. A client that returned releases its keys, or they expire, or they are handed over to
//     another client, one node at a time.
//   - A key expires; with [World.Clocks] only when its client no longer relies on it.
//   - An unused counter expires. By then the floor includes its value, so this changes nothing. That the rotating floor
//     ensures this, whatever the node's clock does, is tested separately.
//   - A node forgets its key, counter and floor: [World.Forgets] times, one node after the other.
//
// A vote may choose any larger number. This covers whatever a client proposes, whether a token it has seen or its
// clock, right or wrong, and counters with any history.
//
// # Why small worlds suffice
//
// Numbers are unbounded: tokens are only compared, so a state stores only their order, and a vote may take any position
// above the node's counter, including between two others. The number of requests is also unbounded. What remains:
//
//   - Clients. Each represents one attempt with its own value. A program that tries ten times is ten clients, and
//     anything that an attempt leaves on a node under an old value, after asking again with a new one, belongs to a
//     client that has ended. The promises are about two grants. To them, a third client can do only two things at a
//     node. Keeping it busy looks like late requests, and increasing its counter while neither of the two has its key
//     there is no more than a higher vote. So worlds with three clients check this argument rather than the protocol.
//   - Nodes. Worlds with three and five are explored. The protocol uses their number only to determine majorities.
//   - Forgetting. Once, in some worlds twice, never two nodes at a time: without a majority of others to ask, the floor
//     comes from a clock, which is not modelled.
//
// These worlds are explored in full, with each late or lost reply as a separate step, where that is feasible. Larger
// ones are [World.Lean], which relies on one argument. Suppose a vote or a raise is executed, and its client does
// something else before it learns of that. On the node, the request blocks other clients and increases the counter.
// Late requests also block others; and with a lower counter the others could still have done everything they did later,
// as a vote may be higher than necessary. So the same outcome is also reached if the request had not arrived, or had
// arrived at the moment when the client learned the node's state. Hence in a lean world each request is executed and
// answered in one step or never, and clients that have ended or returned leave nothing behind. Tests confirm this
// argument: lean worlds also break each of the flawed protocols that it covers.
//
// By the same argument, no world has raises to a token that its client no longer uses, because it has a larger one, has
// ended or has returned. (A release that levels counters is such a raise.)
type World struct {
	Nodes   int // 1 to 5
	Clients int // 1 to 3; each tries once, see "Why small worlds suffice" above

	// Clocks assumes that clock drift stays within the lock's bounds: a key stays on its node for as long as a client that
	// has not returned yet relies on it, and a quarantine outlasts all earlier votes. Without Clocks, a key may vanish at
	// any time.
	Clocks bool

	// Forgets is how many times, from 0 to 2, some node loses all its data. The losses never overlap.
	Forgets int

	// HandOver says that a client that has returned may hand its key on a node over to another one.
	HandOver bool

	// Order selects the ordering that tokens must satisfy.
	Order Order

	// Ceiling, if not 0, is the largest token, at most 30. Votes beyond it are not explored, and the numbers in traces are
	// easy to follow. If Ceiling is 0, tokens are unbounded: only their order is stored, and there is always room for a
	// token between any two.
	Ceiling int

	// Lean omits behavior that adds states but, as the documentation of World argues, no outcomes. A request is answered at
	// once or never arrives, a client's keys vanish when the client ends, and clients may raise counters before a majority
	// has voted for them.
	Lean bool

	// Flaws are the rules that are left out.
	Flaws Flaws

	orders [][]uint8 // all orders of the clients
}

// Flaws select broken variants of the protocol, each of which omits a rule that may look unnecessary.
type Flaws struct {
	// NoWriteBack makes a client return the largest counter that a majority reported, without raising any counter.
	NoWriteBack bool
	// RaiseAnywhere omits rule R1: a raise is executed, and counts, even on a node where the client has no key.
	RaiseAnywhere bool
	// AcceptLarger omits rule R2: a raise counts even on a node whose counter is larger than the token.
	AcceptLarger bool
	// CountExpired lets a node count although its vote has expired, as long as a majority of other votes is still valid.
	CountExpired bool
	// NoQuarantine lets a node that lost its data vote again without waiting for its earlier votes to expire. The node
	// still adopts the floor of the other nodes.
	NoQuarantine bool
	// NoFloor: a node that forgot votes again without the floor of the others.
	NoFloor bool
	// StandStill: a vote may leave the counter as it is.
	StandStill bool
	// LoseFloor: a counter that expired for lack of use starts at zero again.
	LoseFloor bool
}

// validate reports all that is wrong with the world, and prepares it.
func (w *World) validate() error {
	var errs []error
	within := func(what string, n, least, most int) {
		if n < least || n > most {
			errs = append(errs, fmt.Errorf("%s %d is not within %d to %d", what, n, least, most))
		}
	}
	within("Nodes", w.Nodes, 1, maxNodes)
	within("Clients", w.Clients, 1, maxClients)
	within("Forgets", w.Forgets, 0, 2)
	within("Ceiling", w.Ceiling, 0, topValue)
	if f := w.Flaws; w.Lean && (f.NoWriteBack || f.RaiseAnywhere || f.AcceptLarger || f.CountExpired) {
		errs = append(errs, fmt.Errorf("a lean world does not fit flaws %+v: its reasons need R1, R2, and votes counted as designed", f))
	}
	if len(errs) == 0 {
		w.orders = permutations(w.Clients)
	}
	return errors.Join(errs...)
}

// majority returns the smallest number of nodes of which any two such groups share one.
func (w *World) majority() int { return rules.Majority(w.Nodes) }

// permutations returns all orders of 0 to n-1.
func permutations(n int) [][]uint8 {
	if n <= 0 {
		return [][]uint8{nil}
	}
	var all [][]uint8
	for _, shorter := range permutations(n - 1) {
		for at := range n {
			all = append(all, slices.Insert(slices.Clone(shorter), at, uint8(n-1)))
		}
	}
	return all
}
