package fakeredis

import (
	"math"
	"strconv"
	"strings"
	"time"
)

// entry returns the entry of the command's first key.
func (e *execution) entry() (found entry, exists bool) { return e.server.store.get(e.args[1], e.now) }

// content returns what the command's first key holds. The command fails if that is not a T.
func content[T any](e *execution) (c T, exists bool) {
	found, exists := e.entry()
	c, is := found.content.(T)
	require(is || !exists, "WRONGTYPE Operation against a key holding the wrong kind of value")
	return c, exists
}

func get(e *execution) Reply { return bulkIf(content[string](e)) }

// mget returns null for a key of another type.
func mget(e *execution) Reply {
	var list Array
	for _, key := range e.args[1:] {
		found, _ := e.server.store.get(key, e.now)
		text, is := found.content.(string)
		list = append(list, bulkIf(text, is))
	}
	return list
}

// getRange counts negative positions from the end, and ignores positions outside of the value.
func getRange(e *execution) Reply {
	from, to := integer(e.args[2]), integer(e.args[3])
	text, _ := content[string](e)
	if from < 0 && to < 0 && from > to {
		return Bulk("")
	}
	to = max(to, -int64(len(text))) // unlike in ZRANGE, an end before the first position means the first
	return Bulk(between([]byte(text), from, to))
}

// between returns the elements from one position to another. Negative ones count from the end.
func between[S ~[]E, E any](list S, from, to int64) S {
	length := int64(len(list))
	if from < 0 {
		from = max(from+length, 0)
	}
	if to < 0 {
		to += length
	}
	if to = min(to, length-1); from > to {
		return nil
	}
	return list[from : to+1]
}

// units maps the options of SET for an expiry to the length of their unit in milliseconds.
var units = map[string]int64{"EX": 1000, "PX": 1}

func set(e *execution) Reply {
	var (
		nx, swap     bool
		unit, expiry string // may be repeated; the last one counts
	)
	for words := e.args[3:]; len(words) > 0; words = words[1:] {
		switch word := strings.ToUpper(words[0]); word {
		case "NX":
			nx = true
		case "GET":
			swap = true
		default:
			require(units[word] != 0 && (unit == "" || unit == word) && len(words) > 1, badSyntax)
			unit, expiry = word, words[1]
			words = words[1:]
		}
	}
	next := entry{content: e.args[2], until: forever}
	if unit != "" {
		n := integer(expiry)
		require(n > 0 && n <= (math.MaxInt64-e.now)/units[unit], "ERR invalid expire time in 'set' command")
		next.until = e.now + n*units[unit]
	}
	var reply, refusal Reply = ok, Null{}
	if swap {
		reply = get(e)
		refusal = reply
	}
	if _, exists := e.entry(); exists && nx {
		return refusal
	}
	e.server.store[e.args[1]] = next
	return reply
}

func pexpire(e *execution) Reply {
	n := integer(e.args[2])
	require(n <= math.MaxInt64-e.now, "ERR invalid expire time in 'pexpire' command")
	found, exists := e.entry()
	if !exists || n <= 0 {
		return e.delete(e.args[1])
	}
	e.server.store[e.args[1]] = entry{content: found.content, until: e.now + n}
	return Integer(1)
}

func pttl(e *execution) Reply {
	found, exists := e.entry()
	switch {
	case !exists:
		return Integer(-2)
	case found.until == forever:
		return Integer(-1)
	}
	return Integer(found.until - e.now)
}

func del(e *execution) Reply { return e.delete(e.args[1:]...) }

// delete deletes keys, and returns how many of them existed.
func (e *execution) delete(keys ...string) (n Integer) {
	for _, key := range keys {
		n += e.count(key)
		delete(e.server.store, key)
	}
	return n
}

func exists(e *execution) Reply { return e.count(e.args[1:]...) }

// count returns how many of the keys exist.
func (e *execution) count(keys ...string) (n Integer) {
	for _, key := range keys {
		if _, exists := e.server.store.get(key, e.now); exists {
			n++
		}
	}
	return n
}

func flushAll(e *execution) Reply {
	e.server.forget(e.session.link.Client(), "flushall")
	return ok
}

func clockTime(e *execution) Reply {
	now := e.server.now()
	seconds, micros := int64(now/time.Second), (now % time.Second).Microseconds()
	return Array{Bulk(strconv.FormatInt(seconds, 10)), Bulk(strconv.FormatInt(micros, 10))}
}
