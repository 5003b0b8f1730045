package waiting

import (
	crand "crypto/rand"
	"encoding/binary"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/internal/backoff"
	"github.com/quorumlock/quorumlock/quorum"
)

// scheduleRetry schedules the next attempt of c, the first call of its queue, and returns the queue's watch. An
// announcement may move the attempt earlier. failure is why the last attempt failed, or nil if c has made no attempt since
// it became the first.
func (q *Queues) scheduleRetry(c *Call, failure *quorum.MissError) *watch {
	now, rtt, random := q.Clock.Now(), q.Engine.Latency(), q.random.next()
	w, cooldown, heldLocally := q.resume(c)
	if failure == nil {
		w.setHeadStart(false) // only the previous first call can have earned it
	}
	listens, listed := w.listens(), c.Try.Waiter != nil
	switch {
	case failure == nil && now.Before(cooldown):
		w.yield(cooldown)
	case !heldLocally && (failure == nil || listens && !listed): // try now, to get on the nodes' waiter lists
		w.sleepUntil(now)
	case listens && listed && failure != nil && failure.Cause() == quorum.Held && failure.Unlisted:
		// The key's home (preferred) node granted the attempt although another client holds the lock. So the home node has
		// not put c on its waiter list, and c should retry soon to get on that list. But a home node that has lost the
		// holder's key grants every attempt. To limit the load in that case, only every second delay is short.
		if c.yielded = !c.yielded; c.yielded {
			w.yield(now.Add(holdBack(rtt, random)))
		} else {
			// Under the policy AnyOf, only the home node announces releases. The call is not on that node's waiter list, so
			// it uses the shorter backoff meant for calls that receive no announcements.
			w.yield(now.Add(c.retryDelay(failure, c.Policy != AnyOf, rtt, random)))
		}
	default:
		c.yielded = false
		w.sleepUntil(q.pollAt(now, c, failure, w, c.retryDelay(failure, listens, rtt, random)))
	}
	return w
}

// retryDelay returns how long to wait after a failed attempt. A nil failure means that another call of this Locker holds
// the lock. listens is true if the nodes will announce a release to this Locker.
func (c *Call) retryDelay(failure *quorum.MissError, listens bool, rtt time.Duration, random float64) time.Duration {
	if failure == nil {
		failure = &quorum.MissError{Reason: quorum.Held}
	}
	switch failure.Cause() {
	case quorum.Split:
		return c.backoff.split(rtt, random)
	case quorum.Held:
		retryAfter := failure.RetryAfter
		if retryAfter == quorum.NoExpiry {
			retryAfter = 0
		}
		if listens {
			c.backoff.splits = 0
			return poll(c.Params.TTL, retryAfter, rtt, random)
		}
		return c.backoff.held(retryAfter, rtt, c.Params.TTL, random)
	case quorum.InQuarantine:
		return quarantineBackoff(failure.RetryAfter, random)
	}
	return c.backoff.down(random)
}

// These constants bound the backoff after a split vote, after finding the lock held, and after too few nodes replied.
const (
	splitBackoffMin = 2 * time.Millisecond // used instead of two round trips if these are shorter
	splitBackoffMax = 250 * time.Millisecond
	heldBackoffMin  = 4 * time.Millisecond
	heldBackoffMax  = 100 * time.Millisecond
	downBackoffMin  = 50 * time.Millisecond
	downBackoffMax  = time.Second
)

// delays computes how long a waiting call sleeps after a failed attempt. It counts the failures of each kind, and does
// not read a clock. The argument random of its methods is in [0, 1). The zero value is ready to use.
type delays struct{ splits, helds, downs int }

// split returns the delay after a split vote. The delay has full jitter, so that competing callers do not collide again.
// Its upper bound starts at two round trips and doubles each time.
func (b *delays) split(roundTrip time.Duration, random float64) time.Duration {
	b.splits++
	bound := backoff.After(b.splits, max(2*roundTrip, splitBackoffMin), splitBackoffMax)
	return scale(bound, random)
}

// held returns the delay after an attempt that found the lock held. The delay grows exponentially, so that a long-held lock
// gets fewer requests. It is cut short if the lock expires earlier: retryAfter is the time until the lock expires, or 0 if
// unknown.
func (b *delays) held(retryAfter, roundTrip, ttl time.Duration, random float64) time.Duration {
	b.splits = 0
	b.helds++
	limit := min(heldBackoffMax, ttl/2)
	bound := backoff.After(b.helds, max(2*roundTrip, heldBackoffMin), limit)
	delay := bound/2 + scale(bound/2, random)
	if retryAfter > 0 && retryAfter < delay {
		return retryAfter + scale(max(2*roundTrip, splitBackoffMin), random)
	}
	return delay
}

// down returns the delay after an attempt to which too few nodes replied. An immediate retry would only add load.
func (b *delays) down(random float64) time.Duration {
	b.downs++
	bound := backoff.After(b.downs, downBackoffMin, downBackoffMax)
	return bound/2 + scale(bound/2, random)
}

// quarantineBackoff returns the delay after an attempt that failed because nodes are in quarantine. left is the remaining
// quarantine. The delay is capped near pollMax, because a call of Bootstrap can end the quarantine earlier.
func quarantineBackoff(left time.Duration, random float64) time.Duration {
	return min(left, pollMax) + scale(splitBackoffMax, random)
}

func scale(d time.Duration, random float64) time.Duration {
	return time.Duration(float64(d) * random)
}

// jitter is the source of random numbers for backoffs. All calls of a Locker share it.
type jitter struct {
	mu  sync.Mutex
	rng *rand.Rand
}

func newJitter() *jitter {
	var seed [16]byte
	_, _ = crand.Read(seed[:]) // never returns an error: it crashes the process instead
	return &jitter{rng: rand.New(rand.NewPCG(
		binary.LittleEndian.Uint64(seed[:8]), binary.LittleEndian.Uint64(seed[8:])))}
}

func (j *jitter) next() float64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.rng.Float64()
}

// Shuffle puts numbers, such as the slots of free permits, in random order.
func (q *Queues) Shuffle(numbers []int) {
	for i := len(numbers) - 1; i > 0; i-- {
		j := int(q.random.next() * float64(i+1))
		numbers[i], numbers[j] = numbers[j], numbers[i]
	}
}

const (
	// pollMax is the longest interval between two polls of a held lock. pollAt may exceed it if the Locker waits for very
	// many keys.
	pollMax = time.Second
	// holdBackMin is the shortest time for which a waiter lets another waiter, the one that the nodes have chosen, try
	// first.
	holdBackMin = 4 * time.Millisecond
	holdBackMax = 250 * time.Millisecond
	// handOverCheck is how often a call checks whether a hand-over to that call is still in progress.
	handOverCheck = time.Second
)

// holdBack returns how long a waiter stands back after a release, so that the waiter that the nodes have chosen can try
// first. That is two round trips, one for the announcement and one for the attempt, plus jitter. The jitter keeps the
// remaining waiters from all trying at once if the chosen waiter has died.
func holdBack(rtt time.Duration, random float64) time.Duration {
	least := min(max(2*rtt, holdBackMin), holdBackMax)
	return least + scale(least, random)
}

// poll returns the poll interval of a call that has found the lock held and is subscribed to announcements. retryAfter is
// the time until the lock expires, or 0 if unknown.
func poll(ttl, retryAfter, rtt time.Duration, random float64) time.Duration {
	limit := min(ttl/2, pollMax)
	delay := limit/2 + scale(limit/2, random)
	if retryAfter > 0 {
		return min(delay, retryAfter+scale(holdBack(rtt, 0), random))
	}
	return delay
}

// TriesWhileBusy is the maximum number of tries for a request that keeps failing with quorum.Busy, which means that this
// process is too busy to send the request or to read the replies in time.
const TriesWhileBusy = 4
