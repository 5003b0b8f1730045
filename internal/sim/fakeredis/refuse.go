package fakeredis

import (
	"slices"
	"strings"
)

// A Command is a command that a client or its script has sent, and that the server is about to execute.
type Command struct {
	// Name is the command's name in lower case, and Args are the arguments after the name.
	Name string
	Args []string
	// AfterWrite is true if a script calls the command, and that script has already called a write command.
	AfterWrite bool
}

// Refuse makes the server call rule for every command, also inside scripts. If rule returns the text of an error, the
// server replies with that error instead of executing the command. rule must not call the server. nil ends the fault.
func (s *Server) Refuse(rule func(Command) string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refuse = rule
}

// The lists include the commands of streams, so that a rule also fits a server behind [Config.Serve].
var (
	growingCommands = []string{"hset", "set", "setnx", "xadd", "zadd"}
	otherWrites     = []string{"del", "hdel", "pexpire", "xack", "xclaim", "xdel", "xgroup", "xreadgroup", "xtrim", "zrem"}
)

// NeedsMemory reports whether a server that has reached maxmemory refuses the command. Such a server does not interrupt
// a script that has already written.
func (c Command) NeedsMemory() bool { return !c.AfterWrite && slices.Contains(growingCommands, c.Name) }

// IsWrite reports whether a read-only replica refuses the command.
func (c Command) IsWrite() bool {
	return slices.Contains(growingCommands, c.Name) || slices.Contains(otherWrites, c.Name)
}

// admit aborts a command that the rule of [Server.Refuse] refuses.
func (e execution) admit(args []string) {
	if e.server.refuse == nil {
		return
	}
	c := Command{Name: strings.ToLower(args[0]), Args: args[1:], AfterWrite: e.session.wrote}
	text := e.server.refuse(c)
	require(text == "", Fault(text))
	e.session.wrote = e.session.wrote || c.IsWrite()
}
