package waiting

import (
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

// A retrySchedule decides when a waiting call makes its next attempt. It does no I/O, reads no clock and has no mutex.
//
// Announcements never postpone the next attempt beyond the time in the field poll. So the call retries even if all
// announcements are lost.
type retrySchedule struct {
	// self is this Locker's ID in the nodes' lists of waiters.
	self string
	// rtt is the round-trip time to the nodes.
	rtt time.Duration
	// holdBack is how long this call lets another, notified waiter try first.
	holdBack time.Duration

	// due is when the next attempt is due.
	due clock.Instant
	// poll is the latest time for the next attempt, which applies if nothing is announced.
	poll clock.Instant
	// unlisted is true if this call may be missing from the waiter list of the key's home (preferred) node. The call then
	// retries as soon as another client has taken the lock: that attempt will be refused, but the refusal puts the call on
	// the list.
	unlisted bool
	// wakeUpLost is true if this call was notified but another client was faster, or if it may have been notified before
	// its subscription was active. The nodes remove a notified waiter from their lists, so the call retries at once to get
	// back on them.
	wakeUpLost bool

	// headStart is true if the home node has chosen this call before, but its attempt failed. A Locker that cannot reach
	// the home node of the other Lockers would lose most races against the waiter that they have chosen, because that waiter
	// has one more node to win. With a head start, the call does not wait for its own home node. begin does not reset it.
	headStart bool

	// freed lists the nodes that have announced the current release.
	freed []int
	// first is when the first announcement of the current release arrived.
	first clock.Instant
	// rank is the lowest rank among the nodes in freed, where rank 0 is the key's most preferred node. If the nodes choose
	// different waiters, the choice of the node with this rank counts.
	rank int
	// notifiedID is the waiter that the lowest-ranked node in freed has chosen.
	notifiedID string
	// staleRank is one more than the rank of the node that announced that the lock was taken, or 0 if no node did. If a less
	// preferred node (rank staleRank or greater) then announces a release, that may be late news of the release before the
	// lock was taken.
	staleRank int
}

// begin resets the schedule at the start of an attempt. Announcements that arrive during the attempt are kept, because they
// may be newer than the attempt's result.
func (s *retrySchedule) begin(rtt, holdBack time.Duration) {
	s.rtt, s.holdBack = rtt, holdBack
	s.due, s.poll, s.unlisted = clock.Forever, clock.Forever, false
	s.staleRank, s.wakeUpLost = 0, false
	s.clearRelease()
}

// markWakeUpLost makes the next attempt due now. Later announcements do not postpone it.
func (s *retrySchedule) markWakeUpLost(now clock.Instant) {
	s.wakeUpLost, s.due = true, min(s.due, now)
}

// sleepUntil schedules the next attempt for the time poll at the latest. Any announcement since the last call of begin may
// make it due earlier.
func (s *retrySchedule) sleepUntil(poll clock.Instant) { s.due, s.poll = min(s.due, poll), poll }

// clearRelease forgets what was announced about a release.
func (s *retrySchedule) clearRelease() { s.freed, s.notifiedID, s.rank = s.freed[:0], "", 0 }

// isNotified reports whether the nodes have chosen this Locker to try first after the current release.
func (s *retrySchedule) isNotified() bool { return len(s.freed) > 0 && s.notifiedID == s.self }

// homeFreed reports whether the key's home (preferred) node has announced a release since the last attempt.
func (s *retrySchedule) homeFreed() bool { return len(s.freed) > 0 && s.rank == 0 }

// handle processes an announcement from a node. rank is the node's position in the key's order of preference.
func (s *retrySchedule) handle(now clock.Instant, node, rank int, a quorum.Announcement) {
	switch a.Kind {
	case quorum.Listening: // the node has reconnected: announcements may have been lost, even a notification of this call
		s.due, s.unlisted = min(s.due, now.Add(s.holdBack)), true
	case quorum.Taken:
		s.handleTaken(now, rank, a.Waiter)
	case quorum.Freed:
		s.handleFreed(now, node, rank, a.Waiter)
	}
	if s.wakeUpLost {
		s.due = min(s.due, now)
	}
}

// handleTaken processes the announcement that a waiter has taken the lock. It ignores an announcement that names this
// Locker. Had this Locker won, it would no longer be listening. So only the key's home (preferred) node granted its attempt,
// another client won, and the call has to wait for that client's release.
func (s *retrySchedule) handleTaken(now clock.Instant, rank int, waiter string) {
	if waiter == s.self {
		return
	}
	s.endRelease()
	s.due, s.staleRank = s.poll, rank+1
	if s.unlisted {
		s.due = min(s.poll, now)
	}
}

// endRelease is called when another client has taken the lock after a release. If the nodes had chosen this call to try
// first, the call has lost that chance, and wakeUpLost is set.
func (s *retrySchedule) endRelease() {
	s.wakeUpLost = s.wakeUpLost || s.isNotified()
	s.clearRelease()
}

// handleFreed schedules the next attempt after a node has announced a release and chosen waiter to try first:
//   - if the key's home (preferred) node chose this Locker, the call tries at once;
//   - if another node chose this Locker, the call first gives the home node one round trip to choose a different waiter,
//     unless the call has a headStart;
//   - if a different waiter was chosen, the call holds back, and tries only if that waiter has not taken the lock by then;
//   - the call also holds back if the announcement may refer to either the previous release or a new one; see staleRank.
func (s *retrySchedule) handleFreed(now clock.Instant, node, rank int, waiter string) {
	if s.staleRank > 0 && rank >= s.staleRank {
		s.due = min(s.due, s.poll, now.Add(s.rtt+s.holdBack))
		return
	}
	s.staleRank = 0
	if rank == s.rank && waiter != s.notifiedID && slices.Contains(s.freed, node) {
		s.endRelease() // a second release on the same node: a client took the lock in between, unannounced
	}
	if len(s.freed) == 0 {
		s.first = now
	}
	if len(s.freed) == 0 || rank < s.rank {
		s.rank, s.notifiedID = rank, waiter
	}
	if !slices.Contains(s.freed, node) {
		s.freed = append(s.freed, node)
	}
	due := s.first.Add(s.rtt)
	switch {
	case s.notifiedID != s.self:
		due = s.first.Add(s.rtt + s.holdBack)
	case s.rank == 0 || s.headStart:
		due = now
	}
	s.due = min(due, s.poll)
}
