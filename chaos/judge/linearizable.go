package judge

import (
	"fmt"
	"hash/maphash"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/anishathalye/porcupine"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// Linearizable holds if the starts and ends of the leases on each name can be put in an order that a correct lock
// allows: it is free whenever it is acquired, and tokens increase. Each operation must take place between its
// invocation and its return. Failed attempts are ignored, because a lock may always refuse.
//
// It checks the same as [MutualExclusion] and the order of tokens, with another algorithm (porcupine). search limits
// the time per name; a search that does not finish is a violation.
func Linearizable(search time.Duration) experiment.Invariant {
	return newInvariant("linearizable", "the history is linearizable with respect to a correct lock", perName(inOrder(1, search)))
}

// Semaphore holds if the starts and ends of all leases on the permits of a name can be put in an order that a correct
// semaphore allows: it never has more holders than permits, and only a holder gives a permit back. Each lease starts
// between the begin of its call and its end.
//
// It checks the same as [LeasesWithinPermits] with the algorithm of [Linearizable].
func Semaphore(permits int, search time.Duration) experiment.Invariant {
	return newInvariant("semaphore", fmt.Sprintf("the history is linearizable with respect to a semaphore with %s", count(permits, "permit")),
		perPool(inOrder(permits, search)))
}

// inOrder returns a check that the leases fit into an order that a correct lock with so many permits allows.
func inOrder(permits int, search time.Duration) func(name string, leases []*attempt, report reporter) {
	return func(name string, leases []*attempt, report reporter) {
		model, operations := lockModel(permits), operationsOf(leases)
		switch porcupine.CheckOperationsTimeout(model, operations, search) {
		case porcupine.Illegal:
			_, info := porcupine.CheckOperationsVerbose(model, operations, search)
			first := firstUnplaced(leases, info)
			report(first.granted.At, fmt.Sprintf("%q: no valid order includes %v with token %d, granted at %v",
				name, first.id, first.granted.Token, first.granted.At), *first.granted, *first.last)
		case porcupine.Unknown:
			report(leases[0].granted.At, fmt.Sprintf("%q: no verdict on %s within %v", name, count(len(leases), "lease"), search))
		}
	}
}

// firstUnplaced returns the first lease that is missing from the longest valid order.
func firstUnplaced(leases []*attempt, info porcupine.LinearizationInfo) *attempt {
	var longest []porcupine.Operation
	for _, order := range slices.Concat(info.PartialLinearizationsOperations()...) {
		if len(order) > len(longest) {
			longest = order
		}
	}
	placed := make(map[*attempt]bool)
	for _, o := range longest {
		placed[o.Input.(lockOp).lease] = true
	}
	return leases[max(0, slices.IndexFunc(leases, func(l *attempt) bool { return !placed[l] }))]
}

// A lockOp is one operation on a lock: a lease starts or ends.
type lockOp struct {
	lease *attempt
	sign  rune // identifies the lease in a lockState
	ends  bool
}

// A lockState is the state of a lock between two operations.
type lockState struct {
	holders string // the signs of the leases that are valid, in order
	readers string // the signs of the shared leases that are valid, in order; they are not in holders
	token   uint64 // the greatest so far
}

var stateSeed = maphash.MakeSeed()

// lockModel is a correct lock that several leases may hold at once. If it is only one, their tokens increase.
func lockModel(permits int) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return lockState{} },
		Step: func(state, input, _ any) (bool, any) {
			s, op := state.(lockState), input.(lockOp)
			if op.lease.granted.Shared {
				return s.read(op)
			}
			if op.ends {
				return strings.ContainsRune(s.holders, op.sign), lockState{holders: strings.ReplaceAll(s.holders, string(op.sign), ""), token: s.token}
			}
			token := op.lease.granted.Token
			legal := s.readers == "" && utf8.RuneCountInString(s.holders) < permits && (permits > 1 || token == 0 || token > s.token)
			holders := append([]rune(s.holders), op.sign)
			slices.Sort(holders)
			return legal, lockState{holders: string(holders), token: max(s.token, token)}
		},
		Hash:              func(state any) uint64 { return maphash.Comparable(stateSeed, state.(lockState)) },
		DescribeOperation: func(input, _ any) string { return input.(lockOp).String() },
		DescribeState:     func(state any) string { return state.(lockState).String() },
	}
}

// String describes the operation for the visualization.
func (op lockOp) String() string {
	switch {
	case op.ends:
		return fmt.Sprintf("%v ends", op.lease.id)
	case op.lease.granted.Token == 0:
		return fmt.Sprintf("%v acquires", op.lease.id)
	}
	return fmt.Sprintf("%v acquires with token %d", op.lease.id, op.lease.granted.Token)
}

// String describes the state for the visualization.
func (s lockState) String() string {
	if s.readers != "" {
		return fmt.Sprintf("%s, last token %d", count(utf8.RuneCountInString(s.readers), "reader"), s.token)
	}
	if s.holders == "" {
		return fmt.Sprintf("free, last token %d", s.token)
	}
	return fmt.Sprintf("held, token %d", s.token)
}

// operationsOf returns two operations for each lease: it starts between the invocation and the return of the attempt, and
// it ends when it was last seen valid or 1ns later, because an operation needs a duration.
func operationsOf(leases []*attempt) []porcupine.Operation {
	var operations []porcupine.Operation
	clients := make(map[string]int)
	for i, l := range leases {
		client, known := clients[l.id.Client]
		if !known {
			client = len(clients)
			clients[l.id.Client] = client
		}
		sign := firstSign + rune(i) // no history has a million leases on one name
		operations = append(operations,
			porcupine.Operation{ClientId: client, Input: lockOp{lease: l, sign: sign}, Call: int64(l.begin), Return: int64(l.granted.At)},
			porcupine.Operation{ClientId: client, Input: lockOp{lease: l, sign: sign, ends: true}, Call: int64(l.last.At), Return: int64(l.last.At + 1)})
	}
	return operations
}

// firstSign is the rune that identifies the first lease. More than a million valid runes follow it without a gap.
const firstSign = 0x10000

// Visualize writes an HTML page that shows the leases on each name as operations, the longest valid order that was
// found, and the faults.
func Visualize(h experiment.History, w io.Writer) error {
	var parts [][]porcupine.Operation
	perName(func(_ string, leases []*attempt, _ reporter) { parts = append(parts, operationsOf(leases)) })(h, nil)
	model := lockModel(1)
	model.Partition = func([]porcupine.Operation) [][]porcupine.Operation { return parts }
	_, info := porcupine.CheckOperationsVerbose(model, slices.Concat(parts...), time.Minute)
	var bands []porcupine.Annotation
	for _, f := range faultsOf(h) {
		bands = append(bands, porcupine.Annotation{
			Tag: "faults", Start: int64(f.from), End: int64(f.to), Description: fmt.Sprintf("%s %s%s", f.kind, f.node, f.client),
		})
	}
	info.AddAnnotations(bands)
	if err := porcupine.Visualize(model, info, w); err != nil {
		return fmt.Errorf("drawing the history: %w", err)
	}
	return nil
}

// ChecksAgree holds if [MutualExclusion] together with the order of tokens comes to the same verdict as [Linearizable]
// for each name. The two use independent algorithms, so a difference means that one of them has a bug, and that no
// verdict can be trusted. search is as in Linearizable.
func ChecksAgree(search time.Duration) experiment.Invariant {
	return newInvariant("judges-agree", "mutual-exclusion and linearizable reach the same verdict",
		perName(func(name string, leases []*attempt, report reporter) {
			compare(name, leases, fits(leases), porcupine.CheckOperationsTimeout(lockModel(1), operationsOf(leases), search), report)
		}))
}

// compare reports whether the two verdicts on one name differ. A search that did not finish has no verdict.
func compare(name string, leases []*attempt, fits bool, found porcupine.CheckResult, report reporter) {
	if found != porcupine.Unknown && fits != (found == porcupine.Ok) {
		report(leases[0].granted.At, fmt.Sprintf("judges disagree on %q with %s: mutual-exclusion holds: %t, linearizable: %s",
			name, count(len(leases), "lease"), fits, found))
	}
}

// fits reports whether no leases overlap and tokens increase.
func fits(leases []*attempt) bool {
	fit, greatest := true, uint64(0)
	for _, l := range leases {
		fit = fit && (l.granted.Token == 0 || l.granted.Token > greatest)
		greatest = max(greatest, l.granted.Token)
	}
	reportOverlaps("", leases, 1, always, func(time.Duration, string, ...event) { fit = false })
	return fit
}
