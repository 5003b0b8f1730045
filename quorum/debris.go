package quorum

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
)

// A debris is a value that this engine is deleting from a node, but that the node may still have: the value of a failed attempt, or
// of a claim whose release has failed. Nobody works under such a value, so it must never count as a holder. An acquire that debris
// refuses hastens its release and then tries that node again, and a scan reports its key as free.
type debris struct {
	subject
	// urgent is true if an acquire waits for the next release, which is then due at once.
	urgent atomic.Bool

	// The debrisSet's mu guards the remaining fields.

	// released is true once the node has confirmed a release. Only a delayed request can have brought the value back since.
	released bool
	// tried is closed when the next release has succeeded or failed. It is nil until it is needed.
	tried chan struct{}
}

// A debrisSet is the debris on one node. It is safe for concurrent use.
type debrisSet struct {
	// size is the number of entries, so that the usual acquire needs no mutex.
	size atomic.Int32

	mu    sync.Mutex
	byKey map[string][]*debris
}

func (s *debrisSet) add(value subject) *debris {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byKey == nil {
		s.byKey = make(map[string][]*debris)
	}
	d := &debris{subject: value}
	s.byKey[d.key] = append(s.byKey[d.key], d)
	s.size.Add(1)
	return d
}

// update records that a release of d has been confirmed or has failed, and removes d unless another release will follow. d may be
// nil.
func (s *debrisSet) update(d *debris, confirmed, remains bool) {
	if d == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	d.urgent.Store(false)
	if d.released = d.released || confirmed; d.tried != nil {
		close(d.tried)
		d.tried = nil
	}
	if remains {
		return
	}
	s.byKey[d.key] = slices.DeleteFunc(s.byKey[d.key], func(other *debris) bool { return other == d })
	if len(s.byKey[d.key]) == 0 {
		delete(s.byKey, d.key)
	}
	s.size.Add(-1)
}

// A debrisView is the state of a debris at one moment.
type debrisView struct {
	entry    *debris
	released bool
	tried    <-chan struct{}
}

// under returns the debris under key. Call it before sending the request whose reply may show the debris, because the reply to the
// release can be handled first.
func (s *debrisSet) under(key string) (views []debrisView) {
	if s.size.Load() == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range s.byKey[key] {
		if d.tried == nil {
			d.tried = make(chan struct{})
		}
		views = append(views, debrisView{d, d.released, d.tried})
	}
	return views
}

// mayCause reports whether d may be the reason for ans. A node reports all readers as SharedValue, so any reader's value may be.
func (d *debris) mayCause(ans Answer) bool {
	return ans.Verdict == Other && (ans.Holder == d.value || d.shared && ans.Holder == SharedValue)
}

// discard runs the release round r for a value that nobody uses any more, and whose removal nobody waits for. The value becomes
// debris on each node that may have it.
func (c *Claim) discard(r *round) {
	c.mu.Lock()
	for i, nc := range c.nodes {
		if nc.busy || nc.mayHold {
			r.requests[i].removes = c.engine.peers[i].debris.add(c.subject())
		}
	}
	c.mu.Unlock()
	c.runRelease(r)
}

// maxSweeps is how often an acquire tries a node again because of debris. A release can fail, and a delayed request can undo one.
const maxSweeps = 2

var errDebris = errors.New("still has the key of an earlier attempt of this client")

// noteDebris records the node's debris before the acquire q is sent. A value that has refused q before stays on record, because it
// cannot have become a holder's.
//
// All readers look alike, so a reader's debris is only a suspect. It never refuses another reader. And a repeated acquire ignores the
// readers that have failed since the first one, or else a steady stream of them would hide the real readers.
func (q *request) noteDebris() {
	c := q.round.claim
	current := slices.DeleteFunc(c.engine.peers[q.node].debris.under(c.key), func(v debrisView) bool {
		isNew := !slices.ContainsFunc(q.debris, func(known debrisView) bool { return known.entry == v.entry })
		return v.entry.shared && (c.params.Shared || q.sweeps > 0 && isNew)
	})
	q.debris = append(slices.DeleteFunc(q.debris, func(v debrisView) bool { return v.entry.shared }), current...)
}

// sweep handles a reply to the acquire q like roundOp.handleReply. If debris may have caused the reply, sweep repeats the acquire after
// the debris's next release. It sends no release itself, because the operations on one value must not overlap.
func (q *request) sweep(ans Answer) (vote Answer, done bool) {
	if ans.Verdict == Other { // a release that was in flight when q was sent may have failed since
		c := q.round.claim
		q.debris = append(q.debris, slices.DeleteFunc(c.engine.peers[q.node].debris.under(c.key), func(v debrisView) bool { return v.entry.shared })...)
	}
	q.debris = slices.DeleteFunc(q.debris, func(v debrisView) bool {
		return !v.entry.mayCause(ans) || v.entry.shared && v.released && q.sweeps > 0 // the remaining readers are real
	})
	switch {
	case len(q.debris) == 0:
		return ans, true
	case q.sweeps == maxSweeps:
		return Answer{Err: errDebris}, true
	}
	q.sweeps++
	e := q.round.engine
	for _, v := range q.debris {
		v.entry.urgent.Store(true)
	}
	signal(e.peers[q.node].undos.wake)
	e.spawn(func() {
		if q.awaitReleases() {
			q.sendNow(q.roundOp) // reusing the value is safe, because the refusal wrote nothing
		} else {
			q.finish(Answer{Err: errDebris})
		}
	})
	return Answer{}, false
}

// awaitReleases reports whether a release of each of q.debris is tried within the node timeout, and before the engine closes.
func (q *request) awaitReleases() bool {
	e := q.round.engine
	timer := e.clock.NewTimer(q.round.claim.timeout())
	defer timer.Stop()
	for _, v := range q.debris {
		select {
		case <-v.tried:
		case <-timer.C():
			return false
		case <-e.closing:
			return false
		}
	}
	return true
}
