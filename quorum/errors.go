package quorum

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

var (
	// ErrClosed means that the engine was closed before or during the call. Its text says "redlock" because package redlock
	// returns this error to users who never see package quorum.
	ErrClosed = errors.New("redlock: closed")
	// ErrSuspended means that no request was sent to the node, because it has failed to reply several times in a row.
	ErrSuspended = errors.New("skipped after repeated failures")
	// ErrUnsent means that the operation was certainly not sent to the node, or that the server has rejected it without storing
	// its value. So nothing has to be undone there. ErrUnsent is wrapped in the Err of an [Answer].
	ErrUnsent = errors.New("not sent")
	// ErrBusy means that this process is overloaded or short of CPU time: it did not send the operation in time (the error
	// then also matches [ErrUnsent]), or did not read the reply in time. ErrBusy says nothing about the node's health.
	ErrBusy = errors.New("this process is too busy")
)

// A NodeError is the failure of a request to one node, which either did not reply or replied with an error. It is always
// a pointer.
type NodeError struct {
	// Node is the node's name.
	Node string
	// Code is the server's error code, such as NOAUTH or LOADING, and empty if the error does not come from the
	// server.
	Code string
	// Permanent means that retries are useless until an operator changes something: a password, an access right, a
	// setting or a key.
	Permanent bool
	// Err is the underlying error. Advice, if not empty, tells the operator what to do; the text of Err already ends with
	// the advice in brackets.
	Err    error
	Advice string
}

// Error names the node and the failure. It never contains a password.
func (e *NodeError) Error() string { return fmt.Sprintf("node %s: %v", e.Node, e.Err) }

// Unwrap returns the failure.
func (e *NodeError) Unwrap() error { return e.Err }

// nodeError returns err as a [*NodeError], wrapping it with the node's name if it is not one already.
func nodeError(name string, err error) *NodeError {
	if known, ok := errors.AsType[*NodeError](err); ok {
		return known
	}
	return &NodeError{Node: name, Err: err}
}

// ContextError returns ctx.Err() of a context that is done. If the context has a different cause, the result wraps both.
func ContextError(ctx context.Context) error {
	if cause := context.Cause(ctx); !errors.Is(ctx.Err(), cause) {
		return fmt.Errorf("%w: %w", ctx.Err(), cause)
	}
	return ctx.Err()
}

// A MissError says why a round did not get the votes that it needed. It is always a pointer.
type MissError struct {
	// Reason is what the nodes' replies showed. Callers should use [MissError.Cause], which also takes Contended into
	// account.
	Reason MissReason
	// Holder is the value that a majority of the nodes holds. It is set if Reason is Held.
	Holder string
	// Suspects are the values that may have a majority, depending on the nodes that did not reply or are in quarantine. They
	// are set only after a split vote. The values of competing attempts are removed at once, so a suspect that stays on the
	// nodes probably belongs to a holder. If Contended is true, every competing value is a suspect.
	Suspects []string
	// Suspect is the element of Suspects that the most nodes hold, or empty if there is none.
	//
	// Deprecated: use Suspects.
	Suspect string
	// AtHome is true if Reason is Held on the evidence of a single node: the key's preferred node, or the node that stands
	// in for it, holds Holder. The other nodes were not contacted, and may hold nothing.
	AtHome bool
	// Unlisted is true if the caller is missing from the wait list of the key's preferred node, because that node granted
	// the acquire or has not replied yet. No announcement will wake this waiter.
	Unlisted bool
	// Contended is true if an acquire has failed with the Reason InQuarantine, although enough nodes vote: some of them hold
	// another value. Such an attempt is a split vote.
	Contended bool
	// Undecided is true if an attempt with Terms.Yield has given up early. The other fields then describe only the nodes that had
	// replied. Retry with this error as Terms.Yielded.
	Undecided bool
	// Readers is true if a node refused with [SharedValue]: the key has readers there, or is reserved for a writer.
	Readers bool
	// Replaced is true if a hand-over reached its quorum and failed only afterwards, because too little validity was left
	// (Slow) or no fencing token could be determined.
	Replaced bool
	// Denied is the number of nodes that certainly did not hold the claim's value. In a hand-over, Denied refers to the old
	// claim's value.
	Denied int
	// RetryAfter estimates from the replies when enough nodes will be free, assuming that the holder neither extends nor
	// releases. It is NoExpiry if the keys do not expire or too few nodes replied. If Reason is InQuarantine, it is the
	// time until enough nodes vote again.
	RetryAfter time.Duration
	// Late is the number of nodes that refused the request because it arrived after its NotAfter.
	Late int
	// Left is the validity that remained. It is set if Reason is Slow.
	Left time.Duration
	// Size is the number of nodes, Need the number of votes that were needed.
	Size, Need int
	// Nodes holds the errors of the nodes that failed or are in quarantine, in the engine's order.
	Nodes []*NodeError

	// checks is the value of guardMonitor.checks when the attempt began. AwaitOpening uses it to detect later checks.
	checks uint64
	// splits is set if Undecided is true.
	splits *splitHistory
}

// Cause classifies a failed acquire by what a retry has to wait for. It equals Reason, except that a split vote is [Split]
// even if nodes in quarantine could have decided it: the other nodes suffice for one of the competing clients to win, so a
// short backoff helps, and nobody has to wait for the quarantine.
func (e *MissError) Cause() MissReason {
	if e.Contended {
		return Split
	}
	return e.Reason
}

// MissReason says why an attempt failed.
type MissReason uint8

const (
	// NoQuorum: too few nodes answered to decide.
	NoQuorum MissReason = iota + 1
	// Held: another value is on a majority of the nodes.
	Held
	// Split: enough nodes answered, but no value has a majority, usually since several clients tried at once.
	Split
	// Slow: enough nodes agreed, but too late: too little validity was left.
	Slow
	// Gone: enough nodes answered, but too few of them still hold the value.
	Gone
	// InQuarantine: there was no quorum, but the nodes that are in quarantine could have completed one.
	InQuarantine
	// Busy: too few nodes replied, but there might have been a quorum if this process had not been overloaded; see
	// [ErrBusy].
	Busy
	// Inconclusive: the replies neither show a holder nor rule one out; see [Engine.RuleOut].
	Inconclusive
)

// Error describes the reason, followed by the errors of the failed nodes. Nodes with the same cause are listed together.
func (e *MissError) Error() string {
	nodes := JoinNodeErrors(e.Unwrap()...)
	switch {
	case nodes == nil:
		return e.summary()
	case e.Reason == InQuarantine, e.Reason == NoQuorum && e.Size == 1: // the summary would only repeat the nodes' errors
		return nodes.Error()
	}
	return e.summary() + "; " + nodes.Error()
}

func (e *MissError) summary() string {
	switch e.Reason {
	case Held:
		if e.AtHome {
			return "another owner holds the lock on the first node that was queried"
		}
		return "another owner holds the lock on a majority of the nodes"
	case Split:
		return "no owner holds the lock on a majority of the nodes"
	case Inconclusive:
		return "the replies do not show whether the lock is held"
	case Slow:
		return fmt.Sprintf("the nodes granted the lock too late, with %v of validity left (use a longer TTL)", e.Left)
	case Gone:
		return "too few nodes still hold the lock"
	case InQuarantine:
		return "too many nodes are in quarantine"
	case Busy:
		return fmt.Sprintf("too few of %d nodes were queried in time", e.Size)
	}
	return fmt.Sprintf("%d of %d nodes failed, and the quorum is %d", len(e.Nodes), e.Size, e.Need)
}

// Unwrap returns the errors of the nodes.
func (e *MissError) Unwrap() []error {
	errs := make([]error, len(e.Nodes))
	for i, node := range e.Nodes {
		errs[i] = node
	}
	return errs
}

// Permanent reports whether a retry is useless until an operator acts: too many nodes failed with permanent errors.
func (e *MissError) Permanent() bool {
	n := 0
	for _, node := range e.Nodes {
		if node.Permanent {
			n++
		}
	}
	return n > e.Size-e.Need
}

// JoinNodeErrors is like [errors.Join], but the text of the result is one line, in which [*NodeError] values that have the
// same cause are listed together:
//
//	nodes a:6379, b:6379: dial tcp: connect: connection refused; node c:6379: LOADING Redis is loading the dataset in memory
func JoinNodeErrors(errs ...error) error {
	errs = slices.DeleteFunc(slices.Clone(errs), func(err error) bool { return err == nil })
	if len(errs) == 0 {
		return nil
	}
	return &nodeListError{errs}
}

type nodeListError struct{ errs []error }

func (e *nodeListError) Unwrap() []error { return e.errs }

func (e *nodeListError) Error() string {
	var parts []string
	nodes := make(map[string][]string) // by cause
	position := make(map[string]int)   // in parts, by cause
	for _, err := range e.errs {
		node, is := err.(*NodeError) //nolint:errorlint // the text of a wrapper around a NodeError must not get lost
		if !is || node.Err == nil {
			parts = append(parts, err.Error())
			continue
		}
		cause := sharedCause(node.Err)
		if nodes[cause] = append(nodes[cause], node.Node); len(nodes[cause]) == 1 {
			position[cause] = len(parts)
			parts = append(parts, node.Error())
			continue
		}
		parts[position[cause]] = "nodes " + strings.Join(nodes[cause], ", ") + ": " + cause
	}
	return strings.Join(parts, "; ")
}

// nodeDetails matches the parts of an error that differ between nodes with the same problem: the addresses in an error of
// package net, and the time that a connection attempt has taken so far.
var nodeDetails = regexp.MustCompile(`\b((?:dial|read|write) (?:tcp|unix))[46]? \S+(:)|(has not finished) after \S+(,)`)

// sharedCause returns the text of a node's error without the details that are specific to that node.
func sharedCause(err error) string {
	text := strings.TrimPrefix(err.Error(), ErrSuspended.Error()+": ")
	return nodeDetails.ReplaceAllString(text, "$1$2$3$4")
}
