package pipe

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/internal/grouprules"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// A batch holds requests that are written together, in order, as script calls of at most maxBatch operations. It has one
// confirmation, one outcome and one list of requests to resend. An empty batch only asks for the server's time.
type batch struct {
	requests []*request
	// number is new each time that the batch is written.
	number wire.BatchNumber
	// bySource is true if the batch is sent with EVAL, because the script is not in the server's cache.
	bySource bool
	// run is the server's run_id, from the guard handshake of the connection.
	run string
	// plan says how the batch is confirmed on a replicated group.
	plan grouprules.Plan
	// sent is the reading of the node's clock just before the write, for sampling the server's clock.
	sent clock.Instant
	// at is the system time just before the write, for detecting a silent server.
	at time.Time
}

// isGuardCall reports whether b is a call of guard.lua, which always has a batch of its own.
func (b *batch) isGuardCall() bool {
	return len(b.requests) == 1 && b.requests[0].op.Kind.ConcernsGuard()
}

// encode returns the commands of b, which are valid until e is used again.
func (b *batch) encode(e *wire.Encoder) []byte {
	if b.isGuardCall() {
		return e.GuardCall(&b.requests[0].op, b.requests[0].guardClient, b.bySource)
	}
	for _, r := range b.requests {
		e.Add(&r.op, r.limit)
	}
	return e.Batch(b.number, b.run, b.bySource)
}

// An outbox decides which requests are sent next. It does no I/O, reads no clock and has no lock.
//
// Requests are sent in arrival order, with two exceptions: urgent requests go first in a backlog, and plain releases go
// first within their script call. If no batch is in flight, or the load is light, all waiting requests are sent at once.
// Otherwise they wait until a batch is full or has its share of the load, a reply arrives or the pacing interval has passed.
//
// If the server rejects a whole batch, its requests are resent before any new request. Later requests for the same keys
// that are already in flight are then resent too. Operations are idempotent, so only the order of their last executions
// matters.
type outbox struct {
	// oneInFlight is true for a replicated group. WAIT blocks the connection, so further batches would only queue up in the
	// server. Requests that wait here instead can join one larger batch.
	oneInFlight bool
	// onlyNode is true if the server is its client's only node. Its load is then divided into at least two batches, so that the
	// server executes one while this process handles the answers to the other. Several nodes overlap in any case.
	onlyNode bool
	// distance is the shortest round-trip time that the current connection has had. Unlike an average, it does not grow
	// with the load.
	distance time.Duration
	// count is the number of requests that have been put into batches so far.
	count uint64
	// waiting holds the requests that have never been sent, in arrival order.
	waiting []*request
	// live is the number of requests in the slice waiting that have no answer yet.
	live int
	// needsReorder is true if an urgent request was queued behind other requests.
	needsReorder bool
	// resend holds the batches that must be sent again, ordered by the number of their first request.
	resend []*batch
	// flight holds the batches that were sent and have no reply yet, oldest first.
	flight []*batch
	// repeatable is the number of batches in flight whose requests may have to be resent. No new request is sent until
	// these batches are answered.
	repeatable int
	// last is when the latest batch was sent.
	last time.Time
	// returning estimates the number of callers that have been given an answer, and are about to send their next request. Each
	// answer adds one and each new request subtracts one. Pipe.joinRequests resets it if no request comes.
	returning int
	// crowded is set to crowdedFor whenever the load is heavy, and counts down with each batch. The load can count as light
	// only at 0.
	crowded int
	// spare is an answered batch that can be reused, or nil.
	spare *batch
	// later is a scratch buffer of putReleasesFirst.
	later []*request
	// free is a pool of unused requests. Without the pool, the request struct would account for most of the memory that an
	// operation allocates.
	free []*request
}

// request returns a zeroed request, from the pool if possible.
func (o *outbox) request() *request {
	last := len(o.free) - 1
	if last < 0 {
		return new(request)
	}
	r := o.free[last]
	o.free = o.free[:last]
	return r
}

// recycle returns requests to the pool. Their answers must have been delivered, and no batch may still use them. Requests
// from Ask are skipped, because Ask still refers to them. So are resent requests, which the old connection's writer may still read.
func (o *outbox) recycle(answered []*request) {
	for _, r := range answered {
		if !r.ordered && !r.mayHaveRun && len(o.free) < maxPooled {
			*r = request{}
			o.free = append(o.free, r)
		}
	}
}

// push queues a request, or returns false if the queue is full. The limit is maxWaiting, and twice that for urgent
// requests.
func (o *outbox) push(r *request) bool {
	if o.live >= maxWaiting && (!r.urgent || o.live >= 2*maxWaiting) {
		return false
	}
	r.queued = true
	o.needsReorder = o.needsReorder || r.urgent && len(o.waiting) > 0
	o.waiting = append(o.waiting, r)
	o.live++
	o.returning = max(o.returning-1, 0)
	return true
}

// putUrgentFirst moves urgent requests to the front of the queue, so that a holder does not lose its lock because many
// other callers are acquiring. An urgent request never overtakes a request with the same lock value.
func (o *outbox) putUrgentFirst() {
	var later []*request
	passed := make(map[string]bool)
	first := o.waiting[:0]
	for _, r := range o.waiting {
		if r.urgent && !passed[r.op.Value] {
			first = append(first, r)
			continue
		}
		later = append(later, r)
		passed[r.op.Value], passed[r.op.Next] = true, true
	}
	first = append(first, later...)
	o.waiting, o.needsReorder = first, false
}

// idle reports whether no batch is in flight.
func (o *outbox) idle() bool { return len(o.flight) == 0 }

// light reports whether the load has not been heavy at any time during the last crowdedFor batches. The socket's buffers
// then have room, so a write does not block.
func (o *outbox) light() bool { return o.crowded == 0 && len(o.resend) == 0 && !o.heavy() }

// heavy reports whether more requests are pending than count as light load at the server's distance.
func (o *outbox) heavy() bool {
	return o.load() > max(lightLoad, int(min(o.distance/lightStep, maxLightLoad)))
}

// hasShare reports whether the waiting requests are a full share of the load, including the callers that are expected to return.
// The load is divided into one batch for each shareStep of a round trip, into at least two for an only node, and not at all on a
// replicated group. The pacing interval alone would leave a distant server's connection idle for much of the time, because the
// timers of an idle process fire up to a millisecond late.
func (o *outbox) hasShare() bool {
	shares := max(int(min(o.distance/shareStep, pacedBatches)), 1)
	if o.oneInFlight {
		shares = 1
	} else if o.onlyNode {
		shares = max(shares, 2)
	}
	return o.live*shares >= o.load()+o.returning
}

// load returns the number of requests that are in flight or wait to be sent for the first time.
func (o *outbox) load() int { return o.live + o.inFlight() }

// inFlight returns the number of requests in flight.
func (o *outbox) inFlight() (n int) {
	for _, b := range o.flight {
		n += len(b.requests)
	}
	return n
}

// flightIsFull reports whether the next batch has to wait for a reply.
func (o *outbox) flightIsFull() bool {
	return len(o.flight) >= maxFlight || o.inFlight() >= maxInFlight || o.oneInFlight && !o.idle()
}

// empty reports whether no request waits to be sent.
func (o *outbox) empty() bool { return len(o.resend)+o.live == 0 }

// expectsMore reports whether it is worth waiting briefly for more requests: callers are returning, and the next batch lacks
// its share.
func (o *outbox) expectsMore() bool { return o.returning > 0 && o.live < maxBatch && !o.hasShare() }

// hasRoom reports whether so little is pending that the socket's buffers have room for the next batch, even if the server has
// stopped reading.
func (o *outbox) hasRoom() bool {
	return o.idle() || o.light() || o.onlyNode && len(o.resend) == 0 && o.load() <= maxBatch && o.pendingBytes() <= maxUnreadBytes
}

// pendingBytes returns the total length of the keys and values of the requests that wait or are in flight.
func (o *outbox) pendingBytes() (n int) {
	add := func(requests []*request) {
		for _, r := range requests {
			n += len(r.op.Key) + len(r.op.Value) + len(r.op.Next)
		}
	}
	add(o.waiting)
	for _, b := range o.flight {
		add(b.requests)
	}
	return n
}

// ready reports whether a batch may be sent now.
func (o *outbox) ready(now time.Time, pace time.Duration) bool {
	switch {
	case o.empty() || o.flightIsFull():
		return false
	case len(o.resend) > 0:
		return true
	case o.repeatable > 0:
		return false
	case o.idle() || o.live >= maxBatch || o.light() || o.hasShare():
		return true
	}
	return now.Sub(o.last) >= pace
}

// due returns when the next batch may be sent. knowable is false if the batch has to wait for a reply instead.
func (o *outbox) due(pace time.Duration) (at time.Time, knowable bool) {
	return o.last.Add(pace), !o.flightIsFull() && o.repeatable == 0
}

// take returns the next batch and marks it as sent. It returns nil if no batch may be sent now; see ready.
func (o *outbox) take(now time.Time, pace time.Duration) *batch {
	for o.ready(now, pace) {
		var b *batch
		if len(o.resend) > 0 {
			b = o.resend[0]
			o.resend = slices.Delete(o.resend, 0, 1)
			b.requests = slices.DeleteFunc(b.requests, func(r *request) bool { return r.settled })
		} else {
			b = o.next()
		}
		if len(b.requests) > 0 {
			o.send(b, now)
			return b
		}
	}
	return nil
}

// limit returns the largest number of requests in a batch.
func (o *outbox) limit() int {
	if o.oneInFlight {
		return maxGroupBatch
	}
	return maxBatch
}

// nextIsLarge reports whether the next batch may need several script calls. Its write can block even on an idle connection.
func (o *outbox) nextIsLarge() bool {
	return o.oneInFlight && (o.live > maxBatch || len(o.resend) > 0 && len(o.resend[0].requests) > maxBatch)
}

// next removes the oldest waiting requests, up to the limit, and returns them as a batch. A call of guard.lua gets a batch of
// its own.
func (o *outbox) next() *batch {
	if o.needsReorder && o.live > backlog {
		o.putUrgentFirst()
	}
	b := o.spare
	o.spare = nil
	if b == nil {
		b = &batch{requests: make([]*request, 0, min(o.live, o.limit()))}
	}
	clear(b.requests)
	list := b.requests[:0]
	*b = batch{}
	scanned := 0
	for _, r := range o.waiting {
		isGuardCall := !r.settled && r.op.Kind.ConcernsGuard()
		if len(list) == o.limit() || isGuardCall && len(list) > 0 {
			break
		}
		scanned++
		if !r.settled {
			list = append(list, r)
		}
		if isGuardCall {
			break
		}
	}
	o.live -= len(list)
	left := copy(o.waiting, o.waiting[scanned:])
	clear(o.waiting[left:])
	o.waiting = o.waiting[:left]
	for start := 0; start < len(list); start += maxBatch {
		o.putReleasesFirst(list[start:min(start+maxBatch, len(list))])
	}
	for _, r := range list {
		o.count++
		r.number = o.count
	}
	b.requests = list
	return b
}

// putReleasesFirst moves plain releases to the front of a script call, where the script executes them together with fewer
// commands. A release never overtakes a request with the same lock value. If the call has a request from Ask, nothing is
// moved, because Ask promises to keep the order.
func (o *outbox) putReleasesFirst(list []*request) {
	for _, r := range list {
		if r.ordered {
			return
		}
	}
	first, later := list[:0], o.later[:0]
	for _, r := range list {
		if wire.IsPlainRelease(&r.op) && !touchesValue(later, r.op.Value) {
			first = append(first, r)
		} else {
			later = append(later, r)
		}
	}
	copy(list[len(first):], later)
	clear(later)
	o.later = later
}

// touchesValue reports whether any of the requests stores or changes the lock value.
func touchesValue(requests []*request, value string) bool {
	for _, r := range requests {
		if r.op.Value == value || r.op.Next == value {
			return true
		}
	}
	return false
}

// send records that a batch is in flight.
func (o *outbox) send(b *batch, now time.Time) {
	b.at, o.last = now, now
	for _, r := range b.requests {
		if !r.sent {
			r.restartTimeout(now)
		}
		r.sent, r.resend = true, false
	}
	o.flight = append(o.flight, b)
	if o.crowded = max(o.crowded-1, 0); o.heavy() {
		o.crowded = crowdedFor
	}
}

// answered removes and returns the oldest batch in flight.
func (o *outbox) answered() *batch {
	b := o.flight[0]
	o.flight = slices.Delete(o.flight, 0, 1)
	o.repeatable = max(o.repeatable-1, 0)
	return b
}

// repeat queues requests to be resent in their original order. Later requests for the same keys that are in flight are
// marked, and are resent once their replies arrive.
func (o *outbox) repeat(requests []*request, bySource bool) {
	if len(requests) == 0 {
		return
	}
	o.repeatable = len(o.flight)
	keys := make(map[string]bool, len(requests))
	for _, r := range requests {
		keys[r.op.Key] = true
	}
	for _, b := range o.flight {
		for _, r := range b.requests {
			r.resend = r.resend || keys[r.op.Key] && r.number > requests[0].number
		}
	}
	b := &batch{requests: requests, bySource: bySource}
	i, _ := slices.BinarySearchFunc(o.resend, b, func(x, y *batch) int {
		return cmp.Compare(x.requests[0].number, y.requests[0].number)
	})
	o.resend = slices.Insert(o.resend, i, b)
}

// halve queues the requests of a batch to be sent again as two batches.
func (o *outbox) halve(b *batch) {
	middle := len(b.requests) / 2
	o.repeat(b.requests[:middle:middle], b.bySource)
	o.repeat(b.requests[middle:], b.bySource)
}

// takeInFlight removes and returns all batches in flight.
func (o *outbox) takeInFlight() []*batch {
	lost := o.flight
	o.flight, o.repeatable = nil, 0
	return lost
}

// takeWaiting removes all requests that wait to be sent, and returns those that are not settled.
func (o *outbox) takeWaiting() []*request {
	var list []*request
	for _, b := range o.resend {
		list = append(list, b.requests...)
	}
	list = append(list, o.waiting...)
	o.waiting, o.resend, o.live = nil, nil, 0
	return slices.DeleteFunc(list, func(r *request) bool { return r.settled })
}

// dropSettled removes the requests that have failed while they waited. next skips them too, but it is not called for as long as
// the node has no connection.
func (o *outbox) dropSettled() {
	o.waiting = slices.DeleteFunc(o.waiting, func(r *request) bool { return r.settled })
}

// overdue returns the unsettled requests whose deadline has passed, and the earliest deadline of the remaining requests, or
// zero if none remain. The deadlines of requests in flight are extended by grace. The caller must fail the overdue
// requests, which ensures that the unsent ones are never sent.
func (o *outbox) overdue(now time.Time, grace time.Duration) (late []*request, next time.Time) {
	collect := func(list []*request, grace time.Duration, waiting bool) {
		for _, r := range list {
			deadline := r.deadline.Add(grace)
			switch {
			case r.settled:
			case !now.Before(deadline):
				late = append(late, r)
				if waiting {
					o.live--
				}
			case next.IsZero() || deadline.Before(next):
				next = deadline
			}
		}
	}
	for _, b := range o.flight {
		collect(b.requests, grace, false)
	}
	for _, b := range o.resend {
		collect(b.requests, 0, false)
	}
	collect(o.waiting, 0, true)
	return late, next
}
