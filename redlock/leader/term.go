package leader

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// A Term is one period of leadership, from the election until the work returns. Copies of a Term describe the same term.
// All methods may be called from several goroutines. The zero Term is never valid.
type Term struct {
	// Role is the role of the Elector.
	Role string
	// Token is the fencing token. It is greater than the token of every earlier term of the role, and below 2^53. Pass it
	// to every resource that the leader writes to; see package fence.
	Token uint64
	// Started is when the Elector was elected, by the clock of this machine.
	Started time.Time

	lease *redlock.Lease
}

// Context returns the context that is passed to the work. It carries the values of Run's context. It is canceled when Run's
// context is done, when the lease is lost or released, or when the leader has to step down. [context.Cause] then returns
// the cause of Run's context, [redlock.ErrLost], [redlock.ErrClosed], [ErrResigned], [ErrUnhealthy], [ErrClosed] or, after
// the work has returned, [redlock.ErrReleased]. The context of the zero Term is already canceled.
func (t Term) Context() context.Context {
	if t.lease == nil {
		ctx, cancel := context.WithCancelCause(context.Background())
		cancel(ErrNotLeader)
		return ctx
	}
	return t.lease.Context()
}

// Valid reports whether the term's lease is valid right now, so that no other Elector can lead. It does no I/O. Goroutine
// scheduling can delay the cancellation of the context, but Valid turns false without delay. After the context is canceled,
// Valid stays true while the Elector waits for the work to return and keeps renewing the lease.
func (t Term) Valid() bool { return t.lease != nil && t.lease.Valid() }

// Remaining returns how long the term lasts if the lease is not renewed, and 0 once the term is over.
func (t Term) Remaining() time.Duration {
	if t.lease == nil {
		return 0
	}
	return t.lease.Remaining()
}

// An Ended describes a term that is over; see [WithEnded].
type Ended struct {
	// Term is the term that has ended.
	Term Term
	// Cause is why the term's context was canceled before the work returned; see [Term.Context]. It is nil if the work
	// returned or panicked while the context was still live.
	Cause error
	// Err is what the work returned, or [ErrPanicked].
	Err error
	// Release is the result of releasing the lease: nil if the nodes confirmed that the role is free. Otherwise the role
	// may stay taken for up to the TTL. Release is [redlock.ErrLost] if the lease was lost before the work returned.
	Release error
}

// endReason classifies how the term ended, which determines the backoff before the next campaign.
func (e Ended) endReason() endReason {
	switch {
	case errors.Is(e.Cause, redlock.ErrLost):
		return endLost
	case e.Cause != nil, errors.Is(e.Err, ErrUnhealthy):
		return endYielded
	case e.Err != nil:
		return endFailed
	case errors.Is(e.Release, redlock.ErrLost):
		return endLost
	}
	return endReturned
}

// An activeTerm is the term that an Elector currently serves.
type activeTerm struct {
	term Term
	// cancel cancels the term's context.
	cancel context.CancelCauseFunc
	// done is closed once the role has been given up.
	done chan struct{}

	// releaseErr is the result of releasing the lease. It may be read only after done is closed.
	releaseErr error
	// endedAt is when the term's context was canceled, or zero before that. Elector.mu guards it.
	endedAt time.Time
}

func (t *activeTerm) lease() *redlock.Lease { return t.term.lease }
