package grouprules

import (
	"errors"
	"fmt"

	"github.com/quorumlock/quorumlock/internal/advice"
	"github.com/quorumlock/quorumlock/quorum"
)

// A Problem is a reason why a group cannot confirm a batch.
type Problem uint8

// The problems.
const (
	TooFewOnline Problem = iota
	TooFewConfirmed
	TooManyOnline
	SharedAddress
)

// A ReplicasError says that a group has the wrong number of working replicas. Have is the number that is online, and Want
// the number that is needed. With TooManyOnline, Want is the number that the client has declared. With SharedAddress, Have
// counts each address once.
type ReplicasError struct {
	Problem    Problem
	Have, Want int
}

// TooFewOnline returns the error for a check that lacks replicas.
func (c Check) TooFewOnline() error {
	if c.Duplicates > 0 {
		return &ReplicasError{Problem: SharedAddress, Have: c.Online, Want: c.Needed}
	}
	return &ReplicasError{Problem: TooFewOnline, Have: c.Online, Want: c.Needed}
}

func (e *ReplicasError) Error() string {
	switch e.Problem {
	case TooManyOnline:
		return fmt.Sprintf("the primary has more replicas (%d) than are declared (replicas=%d), so it grants and renews no locks",
			e.Have, e.Want)
	case TooFewConfirmed:
		return fmt.Sprintf("too few replicas have confirmed in time (%d needed): the group grants and renews no locks "+
			"while its replicas hang, load a snapshot or lag behind", e.Want)
	case SharedAddress:
		return fmt.Sprintf("too few replicas are online (%d, and %d needed), because replicas that share an address count as one",
			e.Have, e.Want)
	}
	return fmt.Sprintf("too few replicas are online (%d, and %d needed): the group grants and renews no locks "+
		"while its replicas are away", e.Have, e.Want)
}

// Advice returns the remedy for a client that has declared that many replicas.
func (e *ReplicasError) Advice(declared int) string {
	switch e.Problem {
	case TooManyOnline:
		return advice.ExtraReplicas(e.Have)
	case SharedAddress:
		return advice.SharedAddress
	}
	return advice.MissingReplicas(declared)
}

// ErrNewTerm is the error of a request that was executed just when the group began a new term, as after a failover.
var ErrNewTerm error = reply("TERM the group has begun a new term, and grants no locks until its quarantine is over")

// ErrNoTimeLeft is the cause of a timeout during a WAIT that has not failed: the request has spent its time behind others.
var ErrNoTimeLeft = errors.New("no time was left to wait for a confirmation")

// ErrRefusedAgain is the error of a request that may have stored its value, was resent because the server had rejected another
// request, and was then too late or met a quarantine.
var ErrRefusedAgain error = reply("RESENT the request had to be sent again, and was then too late or met a quarantine")

// A PendingError says that a group cannot vouch for an answer, because it may have to begin a new term first.
type PendingError struct{ Term quorum.Term }

func (e *PendingError) Error() string {
	if e.Term.Avoidable {
		return "a replica has connected, and the group grants no locks until a client that takes locks has verified that the " +
			"other replicas stayed attached; it probably needs no quarantine"
	}
	return "the next client that takes locks starts a quarantine, because " + quorum.GuardState{Term: e.Term}.QuarantineReason()
}

// A reply is an error that stands in for a reply of the server. It begins with an error code.
type reply string

func (e reply) Error() string { return string(e) }

// RedisError marks the error as a reply, for go-redis.
func (reply) RedisError() {}
