package stampede

import (
	"math"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/format"
)

// freshness says how a stored value may be used.
type freshness uint8

const (
	missing freshness = iota // no value is stored, or the value cannot be decoded
	fresh
	early   // fresh, but to be reloaded in the background
	stale   // expired: served while a new value is loaded
	overdue // expired: served only if loading a new value fails
)

// noTTL is what go-redis returns for a key without a TTL.
const noTTL = -1 * time.Nanosecond

// classify returns how a value may be used, and its age. ttl is the remaining TTL on the server; random is in [0, 1).
func (s settings) classify(f format.Frame, ttl time.Duration, random float64) (freshness, time.Duration) {
	ageless := ttl == noTTL || ttl > f.Hard // the server's clock was set back, or another client changed the TTL
	if ttl < 0 || ageless {
		ttl = 0 // a negative TTL other than noTTL means that the value expired between GET and PTTL
	}
	age := f.Hard - ttl
	switch {
	case ageless && age == f.Fresh:
		return missing, age
	case age > f.Hard-s.staleIfError && age > f.Fresh:
		return overdue, age
	case age > f.Fresh:
		return stale, age
	case s.refreshEarly(f, age, random):
		return early, age
	}
	return fresh, age
}

// refreshEarly reports whether to reload a value before it expires. If beta is set, the decision is random (XFetch): the
// probability grows as the expiry approaches and with the duration of the load, so that usually only one of many callers
// starts the reload.
func (s settings) refreshEarly(f format.Frame, age time.Duration, random float64) bool {
	if s.eagerAt > 0 && float64(age) >= s.eagerAt*float64(f.Fresh) {
		return true
	}
	return s.beta > 0 && float64(age)-float64(f.Delta)*s.beta*math.Log(1-random) >= float64(f.Fresh)
}

// times returns how long a new value is fresh and how long it is kept. Jitter shortens both by the same amount, which
// random in [0, 1) selects, so that values that were stored together do not expire together.
func (s settings) times(random float64) (freshFor, hard time.Duration) {
	cut := time.Duration(float64(s.fresh) * s.jitter * random).Truncate(time.Millisecond)
	freshFor = max(s.fresh-cut, time.Millisecond)
	return freshFor, freshFor + s.stale + s.staleIfError
}

// maxTransit is how long a value may take from the data server to a caller although it expires on the way. It covers a poll interval
// and a round trip, so that waiters also get values with a very short TTL.
const maxTransit = 2 * DefaultPollFallback

// usableUntil returns until when waiters may get a value that was fresh for the time left, at since or later. After that they read
// again, because the value may have expired while this process was frozen.
func usableUntil(since clock.Instant, left time.Duration) clock.Instant {
	return since.Add(max(left, maxTransit))
}
