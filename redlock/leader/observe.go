package leader

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// A Leader describes the leader of a role, according to the nodes. It may be outdated as soon as it is returned, so use it
// for display and monitoring, not for decisions that need mutual exclusion.
type Leader struct {
	Role string
	// ID identifies the term. All observers see the same ID for a term, and each term has a different ID.
	ID string
	// Holder is the leader's label; see [redlock.WithHolder].
	Holder string
	// Remaining is how long the leader's lease lasts if it is not renewed. It is negative if another application has set
	// the lock's key without a TTL.
	Remaining time.Duration
	// Self reports whether the Elector that returned this Leader is itself the leader.
	Self bool
	// Token is the term's fencing token if Self is true, and 0 otherwise: the nodes do not reveal other holders' tokens.
	Token uint64
}

// Leader queries the nodes for the current leader. It waits for the nodes as [redlock.Locker.Status] does.
//
// Errors: [ErrNoLeader]; [redlock.ErrNoQuorum] if there may be a leader on nodes that do not reply or are in quarantine;
// [redlock.ErrClosed]; [*redlock.ConfigError]; the error of ctx.
func (e *Elector) Leader(ctx context.Context) (Leader, error) {
	status, err := e.locker.Status(ctx, e.role)
	if err != nil {
		return Leader{}, err
	}
	if !status.Held {
		return Leader{}, fmt.Errorf("%w: role %q", ErrNoLeader, e.role)
	}
	leader := Leader{Role: e.role, ID: termID(status), Holder: status.Holder, Remaining: status.Remaining}
	if term, ok := e.Term(); ok {
		leader.Self, leader.Token = true, term.Token
	}
	return leader, nil
}

// A Change reports a change of leader, as observed by an Elector.
type Change struct {
	// Leader is the new leader. It is the zero value if there is no leader, or if the leader is unknown.
	Leader Leader
	// Err is [ErrNoLeader] if there is no leader, and another error if the leader could not be determined.
	Err error
}

// Observe returns a channel that delivers the current leader first, and then each change. This Elector's own terms are
// reported immediately. Other changes are reported at the next poll (see [WithPoll]), so a short term of another process
// may be missed. A slow reader gets only the latest change. The channel is closed when ctx is done or the Elector is
// closed, and after it has delivered [redlock.ErrClosed] if the Locker is closed. Observe works without Run.
func (e *Elector) Observe(ctx context.Context) <-chan Change {
	changes := make(chan Change)
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed || ctx == nil {
		close(changes)
		return changes
	}
	e.watchers.Go(func() {
		defer close(changes)
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		e.observe(ctx, changes)
	})
	return changes
}

func (e *Elector) observe(ctx context.Context, changes chan<- Change) {
	tick := time.NewTicker(e.cfg.poll)
	defer tick.Stop()
	var last Change
	for {
		_, changed := e.current()
		now := e.leaderNow(ctx)
		if ctx.Err() != nil {
			return
		}
		var out chan<- Change // stays nil, which disables the send below, if there is no change to deliver
		if now.differs(last) {
			out = changes
		}
		for pollNow := false; !pollNow; {
			select {
			case out <- now:
				if last, out = now, nil; errors.Is(now.Err, redlock.ErrClosed) {
					return
				}
			case <-changed:
				pollNow = true
			case <-tick.C:
				pollNow = true
			case <-ctx.Done():
				return
			case <-e.closing:
				return
			}
		}
	}
}

// leaderNow returns the result of Leader as a Change.
func (e *Elector) leaderNow(ctx context.Context) Change {
	leader, err := e.Leader(ctx)
	return Change{Leader: leader, Err: err}
}

// differs reports whether c has to be delivered, given that last was delivered before. If nothing has been delivered yet,
// last is the zero Change and the result is true.
func (c Change) differs(last Change) bool {
	if last == (Change{}) || errors.Is(c.Err, redlock.ErrClosed) {
		return true
	}
	a, b := c.Leader, last.Leader
	return a.ID != b.ID || a.Self != b.Self || errors.Is(c.Err, ErrNoLeader) != errors.Is(last.Err, ErrNoLeader) ||
		(c.Err == nil) != (last.Err == nil)
}
