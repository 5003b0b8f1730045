package waiting

import (
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

// A watch decides when the first call of a queue makes its next attempt, from its schedule and the nodes' announcements.
// One goroutine at a time sleeps on a watch; other goroutines deliver the announcements. Only tryBy may be called on a nil
// watch.
type watch struct {
	clock clock.Clock
	// need is the number of nodes that must confirm the subscription before the watch relies on announcements.
	need int
	// rank returns a node's position in the key's order of preference. The most preferred node, the home node, has rank 0.
	rank func(node int) int
	// stop cancels the subscriptions.
	stop func()
	// anyOf is true if the calls accept any one of several locks. Announcements of the kind quorum.Taken are then ignored:
	// they concern only the one lock whose waiter list the calls share, and the other locks may still be free.
	anyOf bool
	// rtt returns the current round-trip time to the nodes. random returns a random number in [0, 1).
	rtt    func() time.Duration
	random func() float64

	mu       sync.Mutex
	schedule retrySchedule
	// tryOnceListening is true if the call should retry as soon as enough nodes have confirmed the subscription.
	tryOnceListening bool
	// listening is the set of nodes that have confirmed the subscription.
	listening map[int]bool
	// tried is true once an attempt has begun. From then on this Locker may be on the waiter lists, and nodes may notify
	// it.
	tried bool
	// wakeUp is true if the last attempt was made because the nodes notified this Locker.
	wakeUp bool
	// awake signals the sleeping call that its next attempt may be due earlier. It has a buffer of one.
	awake chan struct{}
}

// newWatch subscribes to the nodes' announcements for the calls of a queue.
func (q *Queues) newWatch(kq *queue) *watch {
	key, self := kq.list, kq.policy.waiterID(q.ID)
	w := &watch{
		clock:     q.Clock,
		need:      q.Engine.Need(),
		rank:      func(node int) int { return q.rank(key, node) },
		listening: make(map[int]bool),
		anyOf:     kq.policy == AnyOf,
		awake:     make(chan struct{}, 1),
		rtt:       q.Engine.Latency,
		random:    q.random.next,
		schedule:  retrySchedule{self: self},
	}
	w.restart()
	_, w.stop = q.Engine.Listen(key, self, w.handle)
	return w
}

// rank returns 0 for the key's current home, and a greater number for a less preferred node.
func (q *Queues) rank(key string, node int) int {
	size := q.Engine.Size()
	return (q.Engine.Rank(key, node) - q.Engine.Rank(key, q.Engine.Home(key)) + size) % size
}

// listens reports whether enough nodes have confirmed the subscription.
func (w *watch) listens() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.listening) >= w.need
}

// listensToHome reports whether the key's home (preferred) node has confirmed the subscription.
func (w *watch) listensToHome() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for node := range w.listening {
		if w.rank(node) == 0 {
			return true
		}
	}
	return false
}

// handle processes an announcement of a node.
func (w *watch) handle(node int, a quorum.Announcement) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if a.Kind == quorum.Listening && !w.listening[node] {
		w.listening[node] = true
		switch {
		case len(w.listening) == w.need:
			w.confirm()
		// The key's home (preferred) node has confirmed late. Retry now, because that node may have notified this Locker
		// before the subscription was active.
		case len(w.listening) > w.need && w.tried && w.rank(node) == 0:
			w.schedule.markWakeUpLost(w.clock.Now())
			w.wake()
		}
		return
	}
	if a.Kind == quorum.Taken && w.anyOf {
		return
	}
	before := w.schedule.due
	w.schedule.handle(w.clock.Now(), node, w.rank(node), a)
	if w.schedule.due.Before(before) || w.schedule.isNotified() { // forwardWakeUps must see every notification
		w.wake()
	}
}

// confirm is called once enough nodes have confirmed the subscription. Announcements before that may have been missed, so
// the call retries at once if it went to sleep before the confirmation, or has already made an attempt. The caller holds
// mu.
func (w *watch) confirm() {
	if w.tryOnceListening || w.tried {
		w.tryOnceListening = false
		w.schedule.markWakeUpLost(w.clock.Now())
		w.wake()
	}
}

// wake signals the sleeping goroutine to read its schedule again. It does not block.
func (w *watch) wake() {
	select {
	case w.awake <- struct{}{}:
	default:
	}
}

// tryBy makes the next attempt due no later than the given time, or now if that time has passed. If another client takes the
// lock before then, the regular poll time applies again. tryBy does nothing on a nil watch.
func (w *watch) tryBy(at clock.Instant) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.schedule.due = min(w.schedule.due, max(at, w.clock.Now()))
	w.wake()
}

// setHeadStart sets retrySchedule.headStart.
func (w *watch) setHeadStart(on bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.schedule.headStart = on
}

// sleepUntil schedules the next attempt for the time poll at the latest. Announcements received since the last call of
// begin may make the attempt due earlier.
func (w *watch) sleepUntil(poll clock.Instant) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.schedule.sleepUntil(poll)
	w.tryOnceListening = len(w.listening) < w.need
}

// yield leaves the lock to other Lockers. It schedules the next attempt for the time until, or for the moment when another
// Locker takes the lock. In the second case the attempt serves to put this Locker on the nodes' waiter lists.
func (w *watch) yield(until clock.Instant) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.schedule.sleepUntil(until)
	w.schedule.unlisted = true
}

// begin starts an attempt. It reports whether the nodes have notified this Locker to try before all other waiters, and
// whether the key's home node has announced a release.
func (w *watch) begin() (notified, homeFreed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tried = true
	notified, homeFreed = w.schedule.isNotified(), w.schedule.homeFreed()
	w.wakeUp = notified
	w.restart()
	return notified, homeFreed
}

// restart resets the schedule for the next attempt. It reads the round-trip time again, because a queue that never empties
// keeps the same watch while the latency changes. The caller holds mu.
func (w *watch) restart() {
	rtt := w.rtt()
	w.schedule.begin(rtt, holdBack(rtt, w.random()))
}

// takeWakeUp reports whether the nodes have notified this Locker to try first, and clears that notification. won is true if
// the Locker has acquired the lock. A new notification then counts only if it comes from the key's home (preferred) node,
// because other nodes may still be announcing the previous release.
func (w *watch) takeWakeUp(won bool) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	notified := w.wakeUp || w.schedule.isNotified() && (!won || w.schedule.homeFreed())
	w.wakeUp = false
	w.restart()
	return notified
}

// due returns when the next attempt is due.
func (w *watch) due() clock.Instant {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.schedule.due
}
