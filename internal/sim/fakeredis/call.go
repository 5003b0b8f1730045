package fakeredis

import (
	"slices"
	"strings"
	"unsafe"
)

// A call is one run of a script.
type call struct {
	*execution
	script
	keys, argv []string
	effects    []effect // on each of keys
}

// An effect contains the states of a key before and after an operation. They are empty if it has not used the key.
type effect struct{ before, after State }

// newCall splits the arguments after the script into KEYS and ARGV.
func newCall(e *execution) *call {
	n, rest := integer(e.args[2]), e.args[3:]
	require(n <= int64(len(rest)), "ERR Number of keys can't be greater than number of args")
	require(n >= 0, "ERR Number of keys can't be negative")
	c := &call{execution: e, argv: rest[n:], effects: make([]effect, n)}
	for _, key := range rest[:n] {
		c.keys = append(c.keys, strings.Clone(key)) // see position
	}
	return c
}

// run runs the script, and tells the audit what it has done to each of its keys.
func (c *call) run(s script) Reply {
	c.script = s
	reply := c.server.lua.run(c)
	for i, key := range c.keys {
		op, asked := c.request(i)
		c.server.auditor(c.session.link.Client(), op, asked)(key, c.effects[i].before, c.effects[i].after)
	}
	return reply
}

// note merges the change that one command of the script made to a key into the script's effect on that key.
func (c *call) note(key string, before, after State) {
	at := c.position(key)
	if at < 0 {
		return
	}
	e := &c.effects[at]
	if e.before == e.after {
		e.before = before
	}
	e.after = after
}

// position returns the index in KEYS of a key that the script has passed to a command, or -1. A batch may have several
// operations on equal keys. Then the string's place in memory tells which one is meant, because Lua does not copy
// strings.
func (c *call) position(key string) int {
	same := func(other string) bool { return unsafe.StringData(other) == unsafe.StringData(key) }
	if i := slices.IndexFunc(c.keys, same); i >= 0 {
		return i
	}
	return slices.Index(c.keys, key)
}

// request returns what the script was asked to do to one of its keys, and the value in the request. That is an operation
// of the batch script with its value, or the name of another script with its first argument.
func (c *call) request(i int) (op, value string) {
	argument := func(i int) string {
		if i < 0 || i >= len(c.argv) {
			return ""
		}
		return c.argv[i]
	}
	plan := argument(0)
	switch {
	case c.name != "batch":
		return c.name, plan
	case plan[i] == '/':
		return "release", argument(i + 1)
	}
	return argument(len(c.keys) + 1 + 4*(int(plan[i])-'0')), argument(i + 1)
}
