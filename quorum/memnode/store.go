package memnode

import (
	"maps"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/rules"
)

// A store is the node's memory. It has no clock of its own: callers pass the node's time.
//
// Invariant: an entry whose until is not after now counts as absent, even if it is still in the map.
type store struct {
	entries map[string]entry
	// sweepAt is the number of entries at which sweep next removes the expired ones.
	sweepAt  int
	audit    func(Change)
	counters counters
	waiters  waiters
	guard    guard
	pending  []announcement
}

// An entry is the value of a key.
type entry struct {
	value string
	// until is the expiry on the node's clock, or Forever for a key without a TTL.
	until clock.Instant
	// readers holds the expiry of each reader, by its value. It is nil unless a shared grant has created the entry.
	readers map[string]clock.Instant
}

// remaining returns the entry's TTL, or quorum.NoExpiry if it has none.
func (e entry) remaining(now clock.Instant) time.Duration {
	if e.until == clock.Forever {
		return quorum.NoExpiry
	}
	return e.until.Sub(now)
}

func (s *store) get(key string, now clock.Instant) (entry, bool) {
	e, found := s.entries[key]
	return e, found && now.Before(e.until)
}

// put stores an entry on behalf of op.
func (s *store) put(op quorum.Op, e entry, now clock.Instant) {
	s.sweep(now)
	s.report(op, now, e.until, e.value)
	s.entries[op.Key] = e
}

// drop removes an entry on behalf of op.
func (s *store) drop(op quorum.Op, now clock.Instant) {
	s.report(op, now, clock.Never, "")
	delete(s.entries, op.Key)
}

func (s *store) report(op quorum.Op, now, until clock.Instant, after string) {
	if s.audit == nil {
		return
	}
	change := Change{Op: op, At: time.Duration(now), After: after, Kept: max(until.Sub(now), 0)}
	if before, found := s.get(op.Key, now); found {
		change.Before = before.value
	}
	s.audit(change)
}

// smallStore is the size up to which expired entries are not removed.
const smallStore = 64

// sweep removes expired entries each time the size of the store has doubled. So the store stays small, at a constant
// cost per entry.
func (s *store) sweep(now clock.Instant) {
	if len(s.entries) < s.sweepAt {
		return
	}
	s.expire(now)
	s.sweepAt = max(smallStore, 2*len(s.entries))
}

// expire removes expired entries.
func (s *store) expire(now clock.Instant) {
	maps.DeleteFunc(s.entries, func(_ string, e entry) bool { return !now.Before(e.until) })
	s.counters.expire(now)
	s.waiters.expire(now)
}

// forget removes everything.
func (s *store) forget(now clock.Instant) {
	for _, held := range s.snapshot(now) {
		s.report(quorum.Op{Key: held.Key}, now, clock.Never, "")
	}
	s.entries = make(map[string]entry)
	s.sweepAt = smallStore
	s.counters.forget()
	s.waiters.forget()
	s.guard.forget()
}

// snapshot returns all keys, sorted.
func (s *store) snapshot(now clock.Instant) []Held {
	var list []Held
	for _, key := range slices.Sorted(maps.Keys(s.entries)) {
		if e, found := s.get(key, now); found {
			list = append(list, Held{Key: key, Value: e.value, Remaining: e.remaining(now)})
		}
	}
	return list
}

// apply executes one operation.
func (s *store) apply(c command, now clock.Instant) quorum.Answer {
	if err := c.Validate(); err != nil {
		return quorum.Answer{Err: err}
	}
	answer := s.execute(c, now)
	if !answer.Answered() {
		return answer
	}
	if c.Guard != nil && answer.Guard == nil {
		if !s.guard.greeted[c.Guard] { // simulate the Hello that a real client sends after connecting to a restarted server
			_, _ = s.hello(c.Guard, now)
		}
		answer.Guard = s.guard.last
	}
	s.updateWaiters(c.Op, &answer, now)
	answer.NodeTime = time.Duration(now)
	return answer
}

// execute executes a valid operation.
func (s *store) execute(c command, now clock.Instant) quorum.Answer {
	if c.Kind == quorum.Hello || c.Kind == quorum.Open {
		return s.executeGuardOp(c.Op, now)
	}
	if answer, barred := s.barred(c.Op, now); barred {
		return answer
	}
	switch {
	case c.limit.Before(now):
		return quorum.Answer{Verdict: quorum.Late}
	case c.Kind == quorum.Withdraw:
		return s.withdraw(c.Op, now)
	case c.Shared:
		return s.changeShared(c.Op, now)
	}
	return s.change(c, now)
}

// change executes an operation on a key.
func (s *store) change(c command, now clock.Instant) quorum.Answer {
	e, found := s.get(c.Key, now)
	handed := c.Kind == quorum.HandOver && found && e.value == c.Value
	switch {
	case handed:
	case found && e.value != valueOf(c.Op):
		return quorum.Answer{Verdict: quorum.Other, Holder: e.value, Remaining: e.remaining(now)}
	case !found && !creates(c.Kind):
		return quorum.Answer{Verdict: quorum.Free}
	case c.Kind == quorum.Release:
		return s.release(c.Op, now)
	}
	token, err := s.token(c.Op, found && !handed, now)
	if err != nil {
		return quorum.Answer{Err: err}
	}
	switch {
	case handed:
		e = entry{value: c.Next, until: now.Add(rules.Lifetime(rules.Op{Kind: rules.HandOver, Resumes: c.Resumes}, e.remaining(now), c.TTL))}
		s.put(c.Op, e, now)
	case c.Kind != quorum.Inspect && c.Kind != quorum.Raise:
		e = s.atLeast(c.Op, e, now)
	}
	return quorum.Answer{Verdict: quorum.Mine, Remaining: e.remaining(now), Token: token}
}

// token returns the fencing token for an operation that is about to succeed, or 0 if the operation requests none. kept is
// true if the key already held the value.
func (s *store) token(op quorum.Op, kept bool, now clock.Instant) (uint64, error) {
	switch {
	case op.Kind == quorum.Raise:
		return s.counters.raise(op, now)
	case op.WantsToken():
		return s.counters.grant(op, kept, now)
	}
	return 0, nil
}

// valueOf returns the value that the key holds if the operation succeeds.
func valueOf(op quorum.Op) string {
	if op.Kind == quorum.HandOver {
		return op.Next
	}
	return op.Value
}

// creates reports whether operations of this kind store their value if the key is free.
func creates(k quorum.Kind) bool { return k == quorum.Acquire || k == quorum.Heal }

// atLeast stores the operation's value with its TTL, unless the existing entry e expires later. For a free key, e is the
// zero entry.
func (s *store) atLeast(op quorum.Op, e entry, now clock.Instant) entry {
	if until := now.Add(op.TTL); e.until.Before(until) {
		e = entry{value: valueOf(op), until: until}
		s.put(op, e, now)
	}
	return e
}

func (s *store) release(op quorum.Op, now clock.Instant) quorum.Answer {
	if op.TTL == 0 {
		s.drop(op, now)
	} else {
		s.put(op, entry{value: op.Value, until: now.Add(op.TTL)}, now)
	}
	return quorum.Answer{Verdict: quorum.Mine, Remaining: op.TTL}
}
