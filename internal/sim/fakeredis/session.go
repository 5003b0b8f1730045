package fakeredis

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/internal/sim/network"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// A session is the server's side of one connection. One goroutine runs it.
type session struct {
	server *Server
	link   *Link
	conn   *network.Conn

	pending []byte      // received data that was not processed yet
	out     []byte      // replies that were not sent yet
	muted   atomic.Bool // replies are discarded
	quit    bool        // no more commands are processed

	protocol int
	wrote    bool // the current script has called a write command; only tracked for Server.Refuse

	channels  []string // subscriptions; guarded by the server's mu, like published
	published uint64   // number of messages published to this session
}

// run serves the connection until one side closes it.
func (s *session) run() {
	accepted := s.accept()
	if accepted && s.server.serve != nil {
		s.leave()
		s.server.serve(s.conn)
		return
	}
	defer s.end()
	if !accepted {
		return
	}
	buf := make([]byte, 4<<10)
	for !s.quit {
		n, err := s.conn.Read(buf)
		s.pending = append(s.pending, buf[:n]...)
		if n > 0 && !s.awaitRunning() || err != nil {
			return
		}
		s.work()
	}
}

func (s *session) end() {
	_ = s.conn.Close() // it may already be closed
	s.leave()
}

// leave removes the session from the server's list.
func (s *session) leave() {
	s.server.mu.Lock()
	defer s.server.mu.Unlock()
	s.server.open = slices.DeleteFunc(s.server.open, func(other *session) bool { return other == s })
}

// accept waits for the client's first message, and accepts the connection unless the server is down.
func (s *session) accept() bool {
	if err := s.conn.AwaitClient(); err != nil {
		return false
	}
	srv := s.server
	srv.mu.Lock()
	defer srv.mu.Unlock()
	srv.open = append(srv.open, s) // until the session ends, at once if the server is down
	s.conn.Answer(!srv.down)
	return !srv.down
}

// awaitRunning blocks while the server is paused, and reports whether the connection is still valid.
func (s *session) awaitRunning() bool {
	for {
		resumed, alive := s.state()
		if resumed == nil || !alive {
			return alive
		}
		<-resumed
		time.Sleep(s.conn.OwnDelay()) // connections that were paused together continue in a fixed order
	}
}

// state returns a channel to wait for if the server is paused, and whether it still serves the session.
func (s *session) state() (resumed <-chan struct{}, alive bool) {
	srv := s.server
	srv.mu.Lock()
	defer srv.mu.Unlock()
	return srv.resumed, srv.serves(s)
}

// work executes all complete commands, and sends their replies as one message.
func (s *session) work() {
	for !s.quit {
		args, length, err := parseRequest(s.pending)
		if err != nil {
			s.say(Fault(err.Error()))
			s.quit = true
		}
		if length == 0 {
			break
		}
		s.pending = s.pending[length:]
		if len(args) > 0 {
			s.handle(args)
		}
	}
	s.flush()
}

// flush sends the pending replies as one message.
func (s *session) flush() {
	if len(s.out) > 0 {
		_, _ = s.conn.Write(s.out) // errors mean that the client is gone
		s.out = s.out[:0]
	}
}

// handle executes one command.
func (s *session) handle(args []string) {
	reply, alive := s.server.execute(s, args)
	if w, blocks := reply.(blockedWait); blocks {
		reply, alive = s.awaitReplicas(w)
	}
	s.quit = !alive
	if reply != nil {
		s.reply(args, reply)
	}
}

// reply adds the reply to a command. If it must be dropped, all later ones are, too.
func (s *session) reply(args []string, reply Reply) {
	if drop := s.link.DropReply; drop != nil && !s.muted.Load() && drop(args) {
		s.flush()
		s.muted.Store(true)
		s.link.Count(faultproxy.ReplyDropped)
	}
	s.say(reply)
}

func (s *session) say(reply Reply) {
	if !s.muted.Load() {
		s.out = reply.encode(s.out, s.protocol)
	}
}
