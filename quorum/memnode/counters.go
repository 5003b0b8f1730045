package memnode

import (
	"fmt"
	"maps"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/rules"
)

// counters holds each key's fencing counter, and an upper bound (floor) for the counters that have expired. Callers pass in
// the node's time.
//
// Invariants: a counter whose until is not after now counts as absent, even if it is still in the map. After rotate has
// been called with now, floor is at least every absent counter. This holds because counters live for two periods, and floor
// covers everything stored two or more periods ago.
type counters struct {
	values map[string]counter
	// sweepAt is the number of counters at which sweep next removes the expired ones.
	sweepAt int
	// maxTTL is the largest MaxTTL of any operation so far. Time is divided into periods of this length.
	maxTTL time.Duration
	// period is the number of the current period.
	period int64
	// cur is the largest counter stored in the current period.
	cur uint64
	// prev is the largest counter stored in the previous period.
	prev uint64
	// floor is the largest counter stored before the previous period.
	floor uint64
}

// A counter is the fencing counter of one key.
type counter struct {
	value uint64
	until clock.Instant // expiry, on the node's clock
}

// rotate starts a new period if the last one is over.
func (c *counters) rotate(longest time.Duration, now clock.Instant) {
	maxTTL := max(c.maxTTL, longest)
	period := int64(now) / int64(maxTTL)
	switch {
	case maxTTL == c.maxTTL && period == c.period:
	case maxTTL == c.maxTTL && period == c.period+1:
		c.floor, c.prev, c.cur = max(c.floor, c.prev), c.cur, 0
	default:
		c.floor, c.prev, c.cur = max(c.floor, c.prev, c.cur), 0, 0
	}
	c.maxTTL, c.period = maxTTL, period
}

// get returns a key's counter and true, or the floor and false if it is absent.
func (c *counters) get(key string, now clock.Instant) (uint64, bool) {
	if known := c.values[key]; now.Before(known.until) {
		return known.value, true
	}
	return c.floor, false
}

// put stores a key's counter. It returns an error, and stores nothing, if the value is not below quorum.MaxToken.
func (c *counters) put(key string, value uint64, now clock.Instant) error {
	if value >= quorum.MaxToken {
		return fmt.Errorf("the counter of %q would reach 2^53: use another key", key)
	}
	c.sweep(now)
	c.values[key] = counter{value, now.Add(quorum.CounterTTLFactor * c.maxTTL)}
	c.cur = max(c.cur, value)
	return nil
}

// grant raises the key's counter for a grant by op, and returns it as the token. If the key already held the value (kept),
// the counter is returned unchanged, unless it has expired.
func (c *counters) grant(op quorum.Op, kept bool, now clock.Instant) (uint64, error) {
	c.rotate(op.MaxTTL, now)
	value, known := c.get(op.Key, now)
	if known && kept {
		return value, nil
	}
	// After a restart from an old snapshot, the counter may be lower than a token already issued. floor covers such tokens,
	// because it was raised at the end of the quarantine.
	value = max(value, c.floor)
	latest := uint64(time.Duration(now)/time.Microsecond) + uint64(time.Second/time.Microsecond)
	value = max(value+1, min(op.TokenHint, latest))
	return value, c.put(op.Key, value, now)
}

// raise raises the counter of the operation's key to at least its Token, and returns it.
func (c *counters) raise(op quorum.Op, now clock.Instant) (uint64, error) {
	c.rotate(op.MaxTTL, now)
	stored, known := c.get(op.Key, now)
	value := rules.RaisedCounter(stored, c.floor, op.Token)
	if known && value == stored {
		return value, nil
	}
	return value, c.put(op.Key, value, now)
}

// sweep removes expired counters each time the number of counters has doubled.
func (c *counters) sweep(now clock.Instant) {
	if len(c.values) < c.sweepAt {
		return
	}
	c.expire(now)
	c.sweepAt = max(smallStore, 2*len(c.values))
}

// expire removes expired counters.
func (c *counters) expire(now clock.Instant) {
	maps.DeleteFunc(c.values, func(_ string, known counter) bool { return !now.Before(known.until) })
}

// forget removes everything.
func (c *counters) forget() {
	*c = counters{values: make(map[string]counter), sweepAt: smallStore}
}
