package pipe

import (
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/grouprules"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// A request is one operation and the state of its delivery. The pipe's mu guards it.
type request struct {
	op       quorum.Op
	deadline time.Time
	// timeout is the time that the request had left when it was queued, at most quorum.MaxTimeout. It is 0 on a single server.
	timeout time.Duration
	// to receives the answer exactly once. It is called with no lock held.
	to quorum.Receiver
	// number is the request's position in the order of sending, or 0 if it was never sent.
	number uint64
	// urgent is true for operations on a lock that is already held. Such requests are sent first when many requests are
	// queued.
	urgent bool
	// ordered is true for the requests of Ask, which promises to execute its operations in order, whatever their keys.
	ordered bool

	// queued is true once the outbox has accepted the request.
	queued bool
	// sent is true once the request has been sent at least once.
	sent bool
	// settled is true once answer is set. The answer may not have been delivered yet.
	settled bool
	// resend is true if the request must be sent again, regardless of its pending reply.
	resend bool
	// mayHaveRun is true if the request is sent again although the script has already processed it; see quorum.Answer.Resent.
	mayHaveRun bool
	// handshakeRetries counts how often the server has refused the request because of an unexpected run_id or lost data.
	handshakeRetries uint8
	// history records the executions whose results did not count.
	history grouprules.History
	// guardClient is a copy of Pipe.guardClient from when the request was queued.
	guardClient wire.GuardClient
	// limit is the server time, in microseconds, after which the script rejects the operation as late; 0 means no limit.
	limit int64
	// slack is the most by which limit can be later than op.NotAfter, given the uncertainty of the server's clock.
	slack time.Duration
	// answer is valid once settled is true.
	answer quorum.Answer
}

// fail settles the request with a failure, which the caller delivers with deliverAnswers.
func (r *request) fail(failure error) *request {
	r.settled = true
	r.answer = quorum.Answer{Err: failure, Slack: r.slack}
	return r
}

// reject is fail for an error reply. If the reply shows that the server has stored nothing, and there was no earlier execution,
// the failure of a grant matches quorum.ErrUnsent, so that no releases follow.
func (r *request) reject(failure error, storedNothing bool) *request {
	if node, is := errors.AsType[*quorum.NodeError](failure); is && storedNothing && !r.mayHaveRun && r.op.Kind.Grants() {
		certain := *node // other requests share failure
		certain.Err = &unsentError{node.Err}
		failure = &certain
	}
	return r.fail(failure)
}

// restartTimeout gives r its whole timeout again. It is called once, when r is first written, so that the time behind other
// requests' confirmations is not taken from its own. Only the deadline moves, by one timeout at most: the server's limit and the
// validity of a grant still count from the original time.
func (r *request) restartTimeout(now time.Time) {
	if left := max(r.deadline.Sub(now), 0); left < r.timeout {
		r.deadline = r.deadline.Add(r.timeout - left)
	}
}

// isUrgent reports whether an operation of this kind extends, releases or hands over a lock.
func isUrgent(kind quorum.Kind) bool {
	return kind != quorum.Acquire && kind != quorum.Inspect && kind != quorum.Withdraw && !kind.ConcernsGuard()
}

// An unsentError is an error that occurred before the request was sent, or before it had any effect. It has the text of the
// wrapped error.
type unsentError struct{ err error }

func (e *unsentError) Error() string        { return e.err.Error() }
func (e *unsentError) Unwrap() error        { return e.err }
func (e *unsentError) Is(target error) bool { return target == quorum.ErrUnsent }
