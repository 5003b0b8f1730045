package fakeredis

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
)

// fields are the content of a hash or a sorted set. Stored fields are never changed, only replaced.
type fields[V any] []field[V]

type field[V any] struct {
	name  string
	value V
}

type (
	// A hash has its fields in the order in which they were added, as in Redis while there are few.
	hash = fields[string]
	// A sortedSet is a sorted set: members by their score, and equal ones by name.
	sortedSet = fields[float64]
)

// fieldsOf returns a copy of the fields under the command's key.
func fieldsOf[V any](e *execution) fields[V] {
	f, _ := content[fields[V]](e)
	return slices.Clone(f)
}

// store replaces the fields under the command's key, which does not exist without any. It returns by how many their number
// has changed.
func (f fields[V]) store(e *execution) Reply {
	old, _ := e.entry()
	before, _ := old.content.(fields[V])
	e.server.store[e.args[1]] = entry{content: f, until: old.until}
	if len(f) == 0 {
		e.delete(e.args[1])
	}
	return Integer(max(len(f)-len(before), len(before)-len(f)))
}

func (f fields[V]) find(name string) int {
	return slices.IndexFunc(f, func(one field[V]) bool { return one.name == name })
}

// with adds fields, or changes their values.
func (f fields[V]) with(others fields[V]) fields[V] {
	for _, other := range others {
		if i := f.find(other.name); i >= 0 {
			f[i] = other
		} else {
			f = append(f, other)
		}
	}
	return f
}

func (f fields[V]) names() (list Array) {
	for _, one := range f {
		list = append(list, Bulk(one.name))
	}
	return list
}

// remove is HDEL and ZREM.
func remove[V any](e *execution) Reply {
	named := func(one field[V]) bool { return slices.Contains(e.args[2:], one.name) }
	return slices.DeleteFunc(fieldsOf[V](e), named).store(e)
}

func hset(e *execution) Reply {
	require(len(e.args)%2 == 0, wrongNumber("hset"))
	var given hash
	for pair := range slices.Chunk(e.args[2:], 2) {
		given = append(given, field[string]{pair[0], pair[1]})
	}
	return fieldsOf[string](e).with(given).store(e)
}

func hmget(e *execution) Reply {
	h, list := fieldsOf[string](e), make(Array, len(e.args)-2)
	for n, name := range e.args[2:] {
		list[n] = Null{}
		if i := h.find(name); i >= 0 {
			list[n] = Bulk(h[i].value)
		}
	}
	return list
}

func hgetAll(e *execution) Reply {
	var list pairs
	for _, f := range fieldsOf[string](e) {
		list = append(list, Bulk(f.name), Bulk(f.value))
	}
	return list
}

func zadd(e *execution) Reply {
	require(len(e.args)%2 == 0, badSyntax)
	var given sortedSet
	for pair := range slices.Chunk(e.args[2:], 2) {
		given = append(given, field[float64]{pair[1], score(pair[0], "ERR value is not a valid float")})
	}
	r := fieldsOf[float64](e).with(given)
	slices.SortFunc(r, func(a, b field[float64]) int {
		return cmp.Or(cmp.Compare(a.value, b.value), cmp.Compare(a.name, b.name))
	})
	return r.store(e)
}

// score parses an argument, which must be a number, and may be infinite.
func score(text string, otherwise Fault) float64 {
	n, err := strconv.ParseFloat(text, 64)
	require(err == nil && !math.IsNaN(n), otherwise)
	return n
}

func zcard(e *execution) Reply { return Integer(len(fieldsOf[float64](e))) }

func zscore(e *execution) Reply {
	r := fieldsOf[float64](e)
	if i := r.find(e.args[2]); i >= 0 {
		return Double(r[i].value)
	}
	return Null{}
}

// zrange supports positions only. WITHSCORES returns a flat list, as in RESP2 and in scripts.
func zrange(e *execution) Reply {
	from, to := integer(e.args[2]), integer(e.args[3])
	members := between(fieldsOf[float64](e), from, to)
	if len(e.args) == 4 {
		return members.names()
	}
	require(len(e.args) == 5 && strings.EqualFold(e.args[4], "withscores"), badSyntax)
	var list Array
	for _, m := range members {
		list = append(list, Bulk(m.name), Double(m.value))
	}
	return list
}

// zrangeByScore supports inclusive limits only.
func zrangeByScore(e *execution) Reply {
	const notFloat = "ERR min or max is not a float"
	least, most := score(e.args[2], notFloat), score(e.args[3], notFloat)
	skip, count := int64(0), int64(-1)
	if words := e.args[4:]; len(words) > 0 {
		require(len(words) == 3 && strings.EqualFold(words[0], "limit"), badSyntax)
		skip, count = integer(words[1]), integer(words[2])
	}
	r := slices.DeleteFunc(fieldsOf[float64](e), func(m field[float64]) bool { return m.value < least || m.value > most })
	if skip < 0 {
		return Array{}
	}
	if r = between(r, skip, -1); count >= 0 {
		r = r[:min(count, int64(len(r)))]
	}
	return r.names()
}
