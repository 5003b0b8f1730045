package redisnode

import (
	"cmp"
	"slices"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/needs"
)

// An outcome is what a confirmation means for the requests of its batch. The zero value means that their answers count.
type outcome struct {
	// retry is true if the term has changed, or if the confirmation was incomplete but may succeed at once.
	retry bool
	// err is why the requests that need replicas fail.
	err error
	// pending is not nil if the replicas have confirmed the batch, but a term was pending before or after it. Requests that a
	// quarantine would refuse are then sent again, and fail with this error in the end.
	pending error
}

// apply decides what the outcome means for r, which the script has answered with result: r is sent again if again is true,
// and fails if err is not nil. Otherwise result is r's answer. resend holds the earlier requests of the batch that are sent
// again.
func (o outcome) apply(r *request, result result, resend []*request) (again bool, err error) {
	refused := result.what == '-' || result.what == quarantinedSince || result.what == ':' && result.number == replyLate
	switch {
	case refused && r.mayHaveStored && r.op.Kind.Grants() && result.what != '-':
		// A refusal would tell the engine that nothing was written, but it has to undo the first execution.
		if r.termRetries == 0 {
			return false, errRefusedAgain
		}
		return false, errNewTerm
	case refused || o == outcome{}:
		return false, nil
	case !needs.Of(&r.op).Replicas || o.pending != nil && !needs.Of(&r.op).OpenNode:
		// Keep the order of the operations on one value.
		return slices.ContainsFunc(resend, func(earlier *request) bool { return earlier.op.Value == r.op.Value }), nil
	case o.err != nil:
		return false, o.err
	case r.termRetries == maxTermRetries:
		return false, o.refusal()
	}
	r.termRetries++
	r.mayHaveStored = true
	return true, nil
}

// refusal returns why the answers of the batch do not count. o is not the zero outcome.
func (o outcome) refusal() error { return cmp.Or(o.err, o.pending, error(errNewTerm)) }

// retriesGuardCall reports whether r, a call of guard.lua, has to be sent again because its reply may be from an earlier term.
func (o outcome) retriesGuardCall(r *request) bool {
	r.termRetries++
	return (o.retry || o.pending != nil) && r.termRetries <= maxTermRetries
}

// reportRefusal adds to the answer of a call of guard.lua why the group cannot confirm batches, if o has a reason.
func (n *Node) reportRefusal(answer *quorum.Answer, o outcome) {
	if o != (outcome{}) && answer.Guard != nil {
		state := *answer.Guard // the link keeps the original
		state.Refusal, answer.Guard = n.failure(o.refusal()), &state
	}
}
