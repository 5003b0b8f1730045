package rules

import "time"

// A Kind is a kind of operation. quorum.Kind has the same values, and describes what a node does for each.
type Kind uint8

// The kinds of operation.
const (
	Acquire Kind = iota + 1
	Extend
	Heal
	Release
	Inspect
	HandOver
	Raise
	Hello
	Open
	Withdraw
)

// MaxTimeout is the longest time from sending an operation to its deadline.
const MaxTimeout = time.Second

// Needs are the conditions under which a node's reply to an operation counts.
type Needs struct {
	// OpenNode means that a node in quarantine must refuse the operation. Such a node may have forgotten a key, so it must not
	// store a new value. It may also have a stale copy of a released key, so it must not vouch for a key either.
	OpenNode bool
	// Replicas means that a primary may reply only after its replicas have confirmed. Otherwise a failover could undo what the
	// client relies on, or the reply could come from a primary that has been replaced.
	Replicas bool
	// Deadline means that the node must refuse the operation once its timeout has passed. Every operation that can
	// store a value needs a deadline, or it could bring the value back after its release.
	Deadline bool
}

// operations is the table of operations. Op.Needs has the variants of these operations.
var operations = [...]*Needs{
	Acquire:  {OpenNode: true, Replicas: true, Deadline: true},
	Heal:     {OpenNode: true, Replicas: true, Deadline: true},
	HandOver: {OpenNode: true, Replicas: true, Deadline: true},
	Extend:   {Replicas: true}, // the holder knows that its key is not stale, so a quarantine does not end its lease
	Raise:    {Replicas: true},
	Release:  {}, // if a release is lost, the key expires
	Inspect:  {},
	Hello:    {},
	Open:     {},
	Withdraw: {},
}

// An Op has the fields of a quorum.Op that determine its [Needs].
type Op struct {
	Kind Kind
	// Keeps is true for a Release that sets the key's expiry instead of deleting the key.
	Keeps bool
	// Guarded is true for an Inspect, and Confirmed for a Hello, whose reply serves as a proof.
	Guarded, Confirmed bool
	// Resumes is true if the client takes over a value that it does not hold yet. With StillHeld, the client asserts that the
	// value has neither been released nor expired.
	Resumes, StillHeld bool
}

// IsKnown reports whether the table of operations has a row for the kind. Nodes execute no other operations.
func (k Kind) IsKnown() bool {
	return int(k) < len(operations) && operations[k] != nil
}

// Needs returns the conditions under which the reply to op counts. An unknown kind gets all conditions.
func (op Op) Needs() Needs {
	if !op.Kind.IsKnown() {
		return Needs{OpenNode: true, Replicas: true, Deadline: true}
	}
	n := *operations[op.Kind]
	if op.Keeps || op.Confirmed {
		n.Replicas = true
	}
	if op.Guarded {
		n.OpenNode, n.Replicas = true, true
	}
	if op.Resumes {
		n.OpenNode, n.Replicas = !op.StillHeld, true
	}
	return n
}
