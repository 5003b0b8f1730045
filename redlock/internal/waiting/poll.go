package waiting

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

// Polls are only a fallback for releases that no node has announced. If a Locker waits for very many keys, polls would
// still keep the Locker and the nodes busy. In that case polls are therefore batched, and become less frequent.
const (
	// batchPollKeys is the number of keys at which polls begin to be batched. They are then aligned to multiples of
	// pollTick, because a batch of polls costs little more than a single poll.
	batchPollKeys = 32
	pollTick      = 50 * time.Millisecond
	// slowPollKeys is the number of keys above which polls become less frequent. Each further key lengthens the poll
	// interval by delayPerKey, which keeps the total poll rate from growing. The interval is capped at longestPoll, so that
	// the waiter's entry on the nodes does not expire between polls.
	slowPollKeys = 1000
	delayPerKey  = 750 * time.Microsecond
	longestPoll  = quorum.WaiterTTL * 4 / 5
)

// pollAt returns when c polls next. delay is the interval that would apply if the Locker waited for only one key. pollAt
// aligns or lengthens the interval only if the lock is held and c is subscribed to the nodes' announcements.
func (q *Queues) pollAt(now clock.Instant, c *Call, failure *quorum.MissError, w *watch, delay time.Duration) clock.Instant {
	q.mu.Lock()
	keys := len(q.keys)
	q.mu.Unlock()
	ends := quorum.NoExpiry // the time until the holder's lock expires
	if failure != nil && failure.RetryAfter > 0 {
		ends = failure.RetryAfter
	}
	isHeld := w.listens() && (failure == nil || failure.Cause() == quorum.Held)
	if !isHeld || keys < batchPollKeys || delay < 4*pollTick || delay >= ends {
		return now.Add(delay)
	}
	if keys > slowPollKeys && w.listensToHome() && (failure == nil || q.Announces(failure.Holder)) {
		more := time.Duration(keys-slowPollKeys) * delayPerKey
		delay = max(delay, min(delay+more, longestPoll, c.Params.TTL/2))
	}
	if delay >= ends {
		return now.Add(ends + holdBackMin)
	}
	at := now.Add(delay)
	return at.Add(-(time.Duration(at) + q.phase) % pollTick)
}
