package fakeredis

import (
	"maps"
	"time"
)

// Kill ends the server's process. Its connections break: data that it has sent still arrives, and requests that it has
// not processed are lost. It refuses new connections until [Server.Restart]. Unless keepData is set, it loses its data.
// It always loses its scripts.
func (s *Server) Kill(keepData bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.down {
		return
	}
	s.down = true
	s.die()
	if !keepData {
		s.forget(noClient, "kill")
	}
}

// die ends the process. The caller holds mu.
func (s *Server) die() {
	s.open = nil
	s.resume()
	s.replicas.wake()
	clear(s.scripts)
	for _, l := range s.links {
		l.Abort()
	}
}

// noClient is the client number for changes that no client made.
const noClient = -1

// Restart starts the server again after [Server.Kill]. Keys have continued to expire meanwhile.
func (s *Server) Restart() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.down {
		s.runs++
		s.since = time.Now()
	}
	s.down = false
}

// Pause stops the process but not its kernel: connections are accepted and data is received, but no command is executed
// until [Server.Resume]. It has no effect on a server that is down.
func (s *Server) Pause() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.resumed == nil && !s.down {
		s.resumed = make(chan struct{})
	}
}

// Resume ends [Server.Pause]. The server executes all requests that have arrived, even if the clients have
// disconnected.
func (s *Server) Resume() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.resume()
}

func (s *Server) resume() {
	if s.resumed != nil {
		close(s.resumed)
		s.resumed = nil
	}
}

// Wipe deletes all keys, like FLUSHALL.
func (s *Server) Wipe() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forget(noClient, "wipe")
}

// StepClock moves the server's clock forward by d, or back if d is negative. Keys then expire earlier or later by d.
// Keys that have already expired stay gone.
func (s *Server) StepClock(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.store.expire(s.millis())
	s.wall.Step(d)
}

// CountEviction makes the server report that it has evicted a key of another application.
func (s *Server) CountEviction() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.evictions++
}

// SetClockRate sets the rate of the server's clock from now on: 1.01 is one percent fast.
func (s *Server) SetClockRate(rate float64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wall.SetRate(rate)
}

// Successor takes a snapshot of the data. The returned function immediately replaces the server's process by a new process
// that has the snapshot and reports up as its uptime. Connections break as with [Server.Kill]. A server that is down stays
// down, and has this data when it is restarted.
func (s *Server) Successor(up time.Duration) (takeOver func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	remembered := maps.Clone(s.store)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.die()
		s.runs++
		s.since = time.Now().Add(-up)
		s.forget(noClient, "takeover")
		now := s.millis()
		defer s.store.watch(remembered.keys(now), now, s.auditor(noClient, "takeover", ""))()
		maps.Copy(s.store, remembered)
		s.store.expire(now)
	}
}
