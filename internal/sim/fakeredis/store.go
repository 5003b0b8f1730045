package fakeredis

import (
	"maps"
	"math"
	"slices"
)

// forever is the value of until for an entry without TTL.
const forever = math.MaxInt64

// An entry is the value of a key.
type entry struct {
	content any   // a string, a hash, a sortedSet or spoiled
	until   int64 // last millisecond in which it exists, since the Unix epoch
}

// text returns the content if it is a string.
func (e entry) text() string {
	text, _ := e.content.(string)
	return text
}

// A store is the data of a server. It has no clock: callers pass the current millisecond. An expired entry counts as
// missing, even if it is still there.
type store map[string]entry

// get returns the entry of a key, or one without content and TTL.
func (s store) get(key string, now int64) (entry, bool) {
	if e, found := s[key]; found && now <= e.until {
		return e, true
	}
	return entry{until: forever}, false
}

// expire removes expired entries, so that they do not return when the clock is set back.
func (s store) expire(now int64) {
	maps.DeleteFunc(s, func(_ string, e entry) bool { return now > e.until })
}

// keys returns all existing keys in order.
func (s store) keys(now int64) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(key string) bool { return now > s[key].until })
}
