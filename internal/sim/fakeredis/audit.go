package fakeredis

import "time"

// An Execution is the effect of one command or script on one key. A command with several keys produces one for each.
type Execution struct {
	// Client is the number of the client.
	Client int
	// At is the time on the server's wall clock, since the Unix epoch.
	At time.Duration
	// Op is the name of the command in lower case, or that of the script in its first line, without ".lua". The
	// operations of the batch script are reported separately, with names such as "acquire". Changes that no client
	// made have the Op "put", "spoil", "wipe", "kill" or "takeover", and Client -1.
	Op  string
	Key string
	// Asked is the value in the request: a script's first argument, an operation's value, or the value of a SET.
	Asked string
	// Before and After are the states of the key before and after the command. They are empty if a script has not used
	// the key.
	Before, After State
}

// Changed reports whether the key's existence, value or expiry has changed.
func (e Execution) Changed() bool { return e.Before != e.After }

// State is the state of a key.
type State struct {
	// Exists is false if there is no such key.
	Exists bool
	// Value is empty if the key does not hold a string.
	Value string
	// Expires is the last millisecond in which the key exists, on the server's wall clock, or 0 if it has no TTL.
	Expires time.Duration
}

// look returns the state of a key.
func (s store) look(key string, now int64) State {
	e, found := s.get(key, now)
	state := State{Exists: found, Value: e.text()}
	if e.until != forever {
		state.Expires = time.Duration(e.until) * time.Millisecond
	}
	return state
}

// A keyObserver is a callback that receives the state of a key before and after a command.
type keyObserver func(key string, before, after State)

// watch records the current state of the keys, and returns a function that reports their changes to the observer.
func (s store) watch(keys []string, now int64, tell keyObserver) (done func()) {
	before := make([]State, len(keys))
	for i, key := range keys {
		before[i] = s.look(key, now)
	}
	return func() {
		for i, key := range keys {
			tell(key, before[i], s.look(key, now))
		}
	}
}

// auditor returns an observer that passes each change of a key to s.audit. The observer must be called with s.mu held.
func (s *Server) auditor(client int, op, asked string) keyObserver {
	return func(key string, before, after State) {
		if s.audit != nil {
			s.audit(Execution{Client: client, At: s.now(), Op: op, Key: key, Asked: asked, Before: before, After: after})
		}
	}
}

// forget deletes all data, and reports that for each key. The caller holds mu.
func (s *Server) forget(client int, op string) {
	now := s.millis()
	defer s.store.watch(s.store.keys(now), now, s.auditor(client, op, ""))()
	clear(s.store)
}
