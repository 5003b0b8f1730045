package fakeredis

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// A command is a command that the server supports.
type command struct {
	// arity is the number of arguments including the name, as in Redis. If it is negative, it is the minimum.
	arity int
	// run returns the reply, or nil if it has passed its replies to the session itself.
	run func(e *execution) Reply
	// keys is how many of the arguments after the name are keys.
	keys int
}

// allKeys is the keys of a command whose arguments are all keys.
const allKeys = math.MaxInt

// An execution is a command while it is executed. The server's mu is held.
type execution struct {
	server  *Server
	session *session
	args    []string // the name is the first
	now     int64    // wall clock in milliseconds, the same during the whole command
}

// commands returns all commands by their names in lower case.
func commands() map[string]command {
	return map[string]command{
		"client":        {arity: -2, run: clientCommand},
		"config":        {arity: -2, run: configCommand},
		"del":           {arity: -2, run: del, keys: allKeys},
		"eval":          {arity: -3, run: eval},
		"evalsha":       {arity: -3, run: evalSHA},
		"exists":        {arity: -2, run: exists, keys: allKeys},
		"flushall":      {arity: -1, run: flushAll},
		"get":           {arity: 2, run: get, keys: 1},
		"getrange":      {arity: 4, run: getRange, keys: 1},
		"hdel":          {arity: -3, run: remove[string], keys: 1},
		"hello":         {arity: -1, run: hello},
		"hgetall":       {arity: 2, run: hgetAll, keys: 1},
		"hmget":         {arity: -3, run: hmget, keys: 1},
		"hset":          {arity: -4, run: hset, keys: 1},
		"info":          {arity: -1, run: info},
		"mget":          {arity: -2, run: mget, keys: allKeys},
		"pexpire":       {arity: 3, run: pexpire, keys: 1},
		"ping":          {arity: -1, run: ping},
		"publish":       {arity: 3, run: publish},
		"pttl":          {arity: 2, run: pttl, keys: 1},
		"script":        {arity: -2, run: scriptCommand},
		"set":           {arity: -3, run: set, keys: 1},
		"shutdown":      {arity: -1, run: shutdown},
		"subscribe":     {arity: -2, run: subscribe},
		"time":          {arity: 1, run: clockTime},
		"unsubscribe":   {arity: -1, run: unsubscribe},
		"wait":          {arity: 3, run: wait},
		"zadd":          {arity: -4, run: zadd, keys: 1},
		"zcard":         {arity: 2, run: zcard, keys: 1},
		"zrange":        {arity: -4, run: zrange, keys: 1},
		"zrangebyscore": {arity: -4, run: zrangeByScore, keys: 1},
		"zrem":          {arity: -3, run: remove[float64], keys: 1},
		"zscore":        {arity: 3, run: zscore, keys: 1},
	}
}

// execute executes one request of a session. alive is false if the server has been killed or closed since the session
// started.
func (s *Server) execute(from *session, args []string) (reply Reply, alive bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.serves(from) {
		return nil, false
	}
	name, asked := strings.ToLower(args[0]), ""
	if name == "set" && len(args) > 2 {
		asked = args[2]
	}
	from.wrote = false
	e := execution{server: s, session: from, now: s.millis()}
	reply = e.do(args, s.auditor(from.link.Client(), name, asked))
	if s.executed != nil {
		s.executed(from.link.Client(), s.process())
	}
	return reply, true
}

// do executes a command of a client or of its script, and tells the observer about each of its keys.
func (e execution) do(args []string, tell keyObserver) (reply Reply) {
	defer func() {
		switch failed := recover().(type) {
		case nil:
		case Fault:
			reply = failed
		default:
			panic(failed)
		}
	}()
	name := strings.ToLower(args[0])
	c, known := e.server.table[name]
	switch {
	case !known:
		return Fault(fmt.Sprintf("ERR unknown command '%.128s'", args[0]))
	case c.arity > 0 && len(args) != c.arity || len(args) < -c.arity:
		return wrongNumber(name)
	case e.session.isRESP2Subscriber() && !whileSubscribed[name]:
		return notWhileSubscribed(name)
	}
	e.admit(args)
	e.args = args
	defer e.server.store.watch(args[1:1+min(c.keys, len(args)-1)], e.now, tell)()
	return c.run(&e)
}

// require aborts the current command with the fault as its reply, unless the condition is true. It panics, and
// [execution.do] recovers, so that the helpers that read arguments and keys need not return errors.
func require(fine bool, otherwise Fault) {
	if !fine {
		panic(otherwise)
	}
}

// integer parses an argument, which must be written exactly as Redis would write the number.
func integer(text string) int64 {
	n, err := strconv.ParseInt(text, 10, 64)
	require(err == nil && strconv.FormatInt(n, 10) == text, "ERR value is not an integer or out of range")
	return n
}

const badSyntax = Fault("ERR syntax error")

func wrongNumber(name string) Fault {
	return Fault("ERR wrong number of arguments for '" + name + "' command")
}

func unknownSubcommand(e *execution) Reply {
	return Fault(fmt.Sprintf("ERR unknown subcommand '%.128s'. Try %s HELP.", e.args[1], strings.ToUpper(e.args[0])))
}
