package exceptions

import (
	"maps"
	"slices"
	"time"
)

// A promise is what an owner may conclude from the replies that it has got.
type promise struct {
	owner string
	// keys has the key of the lock or permit. If the owner does not know its slot, keys has those of all permits.
	keys  []string
	until time.Time
	// by is the call that has made the promise.
	by string
	// broken is true once a violation was reported for this promise.
	broken bool
}

func (p *promise) running() bool { return time.Now().Before(p.until) }

// promised checks a promise, which replaces the owner's earlier one. permits is how many owners may hold the lock.
func (j *judge) promised(p promise, permits int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.log("%s holds %v until %v, by %s", p.owner, p.keys, j.at(p.until), p.by)
	j.report.Counts["promises"]++
	if !j.hasMajority(func(n *nodeView) bool { return n.open }) {
		j.report.Counts["promises in quarantine"]++
	}
	if old := j.promises[p.owner]; old != nil && old.running() && !slices.Equal(old.keys, p.keys) {
		j.violate(TruePromise, "%s has moved %s from %v to %v", p.by, p.owner, old.keys, p.keys)
	}
	j.promises[p.owner] = &p
	stored := slices.ContainsFunc(p.keys, func(key string) bool {
		return j.hasMajority(func(n *nodeView) bool { return !n.longest[ownedKey{key, p.owner}].Before(p.until) })
	})
	if !stored && p.running() {
		p.broken = true
		j.violate(TruePromise, "%s has promised %v to %s until %v, which no majority has stored", p.by, p.keys, p.owner, j.at(p.until))
	}
	j.checkPromises(TruePromise)
	j.checkExclusion(&p, permits)
}

// shortened brings the deadline of an owner's promise forward, before the owner asks to release or shorten its lock.
func (j *judge) shortened(owner string, until time.Time) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.log("%s relies on its lock until %v at most", owner, j.at(until))
	if p := j.promises[owner]; p != nil && until.Before(p.until) {
		p.until = until
	}
}

// runningPromises returns the promises whose deadline has not passed. The caller holds mu.
func (j *judge) runningPromises() (running []*promise) {
	for _, owner := range slices.Sorted(maps.Keys(j.promises)) {
		if p := j.promises[owner]; p.running() {
			running = append(running, p)
		}
	}
	return running
}

// checkPromises reports each promise whose lock a majority could grant to another owner before the deadline. Nodes that
// are not open grant nothing, so the check is repeated when one opens. The caller holds mu.
func (j *judge) checkPromises(rule Rule) {
	for _, p := range j.runningPromises() {
		protected := slices.ContainsFunc(p.keys, func(key string) bool {
			return !j.hasMajority(func(n *nodeView) bool { return n.open && !n.keeps(ownedKey{key, p.owner}, p.until) })
		})
		if !protected && !p.broken {
			p.broken = true
			j.violate(rule, "a majority could grant %v, which %s has promised to %s until %v", p.keys, p.by, p.owner, j.at(p.until))
		}
	}
	j.checkCapacity(rule)
}

// checkCapacity reports a promise without a slot if a majority could grant more permits before its deadline than the owners
// leave free. That happens if two promises rest on the same slot. The caller holds mu.
func (j *judge) checkCapacity(rule Rule) {
	running := j.runningPromises()
	slices.SortStableFunc(running, func(a, b *promise) int { return b.until.Compare(a.until) })
	i := slices.IndexFunc(running, func(p *promise) bool { return len(p.keys) > 1 })
	if i < 0 || slices.ContainsFunc(running, func(p *promise) bool { return p.broken }) {
		return
	}
	unknown := running[i]
	for ; i < len(running); i++ {
		holders, until := i+1, running[i].until
		free := slices.DeleteFunc(slices.Clone(unknown.keys), func(key string) bool {
			return !j.hasMajority(func(n *nodeView) bool { return n.open && expiryOf(n.keys[key]).Before(until) })
		})
		if holders+len(free) > len(unknown.keys) {
			unknown.broken = true
			j.violate(rule, "after %s, %d owners have a permit until %v, and a majority could grant %v", unknown.by, holders, j.at(until), free)
			return
		}
	}
}

// checkExclusion compares a new promise with the others. All promises of a run are for one lock. The caller holds mu.
func (j *judge) checkExclusion(p *promise, permits int) {
	if !p.running() {
		return
	}
	running := j.runningPromises()
	if len(running) > permits {
		j.violate(Exclusion, "after %s, %d owners hold a lock with %d permits", p.by, len(running), permits)
		return
	}
	for _, other := range running {
		if other != p && len(p.keys) == 1 && slices.Equal(other.keys, p.keys) {
			j.violate(Exclusion, "after %s, both %s and %s hold %v", p.by, other.owner, p.owner, p.keys)
		}
	}
}

// A hold is the time after a grant in which the lock must not be granted again.
type hold struct {
	owner, by string
	until     time.Time
	// mayEnd is true for a hold that needs renewals, and may therefore be lost after the first TTL, which ends at certain.
	mayEnd  bool
	certain time.Time
	// ended is true once the holder knows the outcome, and lost is that outcome.
	ended, lost bool
	// regranted is the time of the first later grant within the hold.
	regranted time.Time
}

// holdBegan checks a grant against the lock's previous hold.
func (j *judge) holdBegan(key string, h *hold) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.log("%s runs the job with %s until %v", h.owner, h.by, j.at(h.until))
	j.report.Counts["holds"]++
	if earlier := j.holds[key]; earlier != nil && time.Now().Before(earlier.until) {
		earlier.regranted = time.Now()
		j.checkHold(earlier)
	}
	j.holds[key] = h
}

// holdEnded records whether the holder was told that it has lost the lock.
func (j *judge) holdEnded(h *hold, lost bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	h.ended, h.lost = true, lost
	j.checkHold(h)
}

// checkHold judges a hold as soon as both a later grant and the hold's outcome are known. The caller holds mu.
func (j *judge) checkHold(h *hold) {
	if !h.ended || h.regranted.IsZero() || h.mayEnd && h.lost && !h.regranted.Before(h.certain) {
		return
	}
	j.violate(KeepsHold, "the lock was granted at %v, within the %s of %s until %v (lease lost: %t)", j.at(h.regranted), h.by, h.owner, j.at(h.until), h.lost)
}
