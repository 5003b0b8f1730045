package fakeredis

import (
	"fmt"
	"maps"
	"strings"
)

// A Process is the state of a server at one instant.
type Process struct {
	// Run is the run ID.
	Run string
	// Down is true if the process has ended.
	Down bool

	store store
	now   int64
}

// Hash returns the fields of a hash, and none if the key does not hold one.
func (p Process) Hash(key string) map[string]string {
	found, _ := p.store.get(key, p.now)
	stored, _ := found.content.(hash)
	all := make(map[string]string, len(stored))
	for _, f := range stored {
		all[f.name] = f.value
	}
	return all
}

// Process returns the server's current state. It works regardless of faults.
func (s *Server) Process() Process {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.process()
	p.store = maps.Clone(p.store)
	return p
}

// process returns a state that is valid only while the caller holds mu.
func (s *Server) process() Process {
	return Process{Run: s.run(), Down: s.down, store: s.store, now: s.millis()}
}

// persistenceSection returns that section of INFO.
func (s *Server) persistenceSection() string {
	enabled := 0
	if s.appendOnly {
		enabled = 1
	}
	return fmt.Sprintf("# Persistence\r\nloading:0\r\naof_enabled:%d\r\n", enabled)
}

// clientCommand is CLIENT KILL with the filter TYPE normal, or with an ID, which matches no connection.
func clientCommand(e *execution) Reply {
	if !strings.EqualFold(e.args[1], "kill") {
		return unknownSubcommand(e)
	}
	require(len(e.args) == 4, badSyntax)
	if strings.EqualFold(e.args[2], "id") {
		return Integer(0)
	}
	require(strings.EqualFold(e.args[2], "type") && strings.EqualFold(e.args[3], "normal"), badSyntax)
	var others, kept []*session
	for _, s := range e.server.open {
		if s == e.session || len(s.channels) > 0 {
			kept = append(kept, s)
		} else {
			others = append(others, s)
		}
	}
	e.server.open = kept // requests that have arrived on the other connections are not executed
	for _, s := range others {
		s.conn.Reset()
	}
	return Integer(len(others))
}

// configCommand is CONFIG GET for the parameter save. All other parameters are unknown.
func configCommand(e *execution) Reply {
	if !strings.EqualFold(e.args[1], "get") {
		return unknownSubcommand(e)
	}
	require(len(e.args) > 2, wrongNumber("config|get"))
	if len(e.args) == 3 && strings.EqualFold(e.args[2], "save") {
		return pairs{Bulk("save"), Bulk("3600 1 300 100 60 10000")}
	}
	return pairs{}
}

// shutdown is SHUTDOWN SAVE: the server keeps its data, and is down until [Server.Restart].
func shutdown(e *execution) Reply {
	require(len(e.args) == 1 || len(e.args) == 2 && strings.EqualFold(e.args[1], "save"), badSyntax)
	e.server.down = true
	e.server.die()
	return nil
}
