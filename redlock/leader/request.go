package leader

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/notice"
)

// requestSuffix is appended to the role to form the name of a second lock, which represents a request to resign. The
// requester holds that lock while it waits, and the leader polls the lock. The second lock's holder label is the ID of the
// targeted term, so that the request cannot end a later term. Because the request is a lock, it survives the loss of a
// minority of nodes, needs no extra Redis permissions, and expires one TTL after the requester dies.
const requestSuffix = ":resign"

// RequestResign asks the leader, in this process or another, to resign, and blocks until the leader's term is over: either
// its work has returned and it has given up the role, or it has lost the lease. By then another process may lead, or the
// same process again if there is no other candidate. The call takes about the interval of [WithPoll], plus the time that
// the work needs to return. The leader's context is canceled with the cause [ErrResigned].
//
// The request is withdrawn when ctx is done. A stalled leader does not notice the request, and neither does an application
// that holds the role's lock without an Elector.
//
// Errors: [ErrNoLeader]; the error of ctx, joined with the error of the last attempt to place the request;
// [redlock.ErrNoQuorum] if too few nodes reply to the initial query for the leader; [*redlock.ConfigError];
// [redlock.ErrClosed].
func (e *Elector) RequestResign(ctx context.Context) error {
	leader, err := e.Leader(ctx)
	if err != nil {
		return err
	}
	if leader.Self {
		return e.Resign(ctx)
	}
	r := resignRequest{elector: e, target: leader.ID}
	defer r.withdraw()
	for {
		if err := r.place(ctx); err != nil && isPermanent(err) {
			return err
		}
		r.logNoQuorum()
		if clock.Sleep(ctx, e.cfg.poll/4) != nil {
			return errors.Join(contextError(ctx), r.lastErr)
		}
		now, err := e.Leader(ctx)
		if errors.Is(err, ErrNoLeader) || err == nil && now.ID != r.target {
			return nil
		}
	}
}

// A resignRequest is the state of one call of RequestResign.
type resignRequest struct {
	elector *Elector
	// target is the ID of the term that should end.
	target string
	// lease holds the lock that represents the request, or is nil while the request is not placed.
	lease *redlock.Lease
	// lastErr is the error of the last attempt to place the request, or nil.
	lastErr error
	notice  notice.Notice
}

// logNoQuorum logs a warning if the request could not be placed because too few nodes replied. It logs nothing for other
// errors, such as another requester holding the request's lock.
func (r *resignRequest) logNoQuorum() {
	if errors.Is(r.lastErr, redlock.ErrNoQuorum) {
		r.notice.Warn(fmt.Sprintf("leader: the leader of %q cannot be asked to resign; RequestResign keeps retrying: "+
			"check that the lock servers are reachable", r.elector.role), "err", r.lastErr)
	}
}

// place acquires the lock that represents the request, unless r already holds that lock.
func (r *resignRequest) place(ctx context.Context) error {
	if r.lease != nil && r.lease.Valid() {
		return nil
	}
	r.withdraw()
	e := r.elector
	lease, err := e.locker.TryAcquire(notice.LeaveToCaller(ctx), e.role+requestSuffix,
		layer.OwnLease(ctx, redlock.WithHolder(r.target), redlock.WithoutToken())...)
	if err != nil {
		r.lastErr = fmt.Errorf("leader: asking the leader of %q to resign: %w", e.role, err)
		return err
	}
	r.lease, r.lastErr = lease, nil
	return nil
}

func (r *resignRequest) withdraw() {
	if r.lease != nil {
		_ = r.lease.Release(context.Background()) // if the release fails, the lease expires
		r.lease = nil
	}
}

// watchResignRequests polls for a request to resign that targets t, and cancels the term's context when it finds such a
// request.
func (e *Elector) watchResignRequests(ctx context.Context, t *activeTerm) {
	self := ""
	for clock.Sleep(ctx, e.cfg.poll) == nil {
		if self == "" {
			self = e.ownTermID(ctx, t)
			if self == "" {
				continue
			}
		}
		status, err := e.locker.Status(ctx, e.role+requestSuffix)
		if err == nil && status.Held && status.Holder == self {
			t.cancel(ErrResigned)
			return
		}
	}
}

// ownTermID returns the ID of this Elector's term, or "" if the ID cannot be determined right now.
func (e *Elector) ownTermID(ctx context.Context, t *activeTerm) string {
	status, err := e.locker.Status(ctx, e.role)
	if err != nil || !status.Held || !t.lease().Valid() {
		return "" // only a valid lease proves that the holder in status is this Elector
	}
	return termID(status)
}

// termID returns the ID of the term that status describes. The ID is a hash of the lease's ticket (the secret that
// identifies its holder), because the ticket itself would let anyone who reads it take over the lease with Locker.Resume.
func termID(status redlock.Status) string {
	sum := sha256.Sum256([]byte(status.Ticket))
	return hex.EncodeToString(sum[:12])
}
