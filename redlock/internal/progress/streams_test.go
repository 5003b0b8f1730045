package progress

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"

	"github.com/alicebob/miniredis/v2"
	"github.com/alicebob/miniredis/v2/server"
	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
)

// A streamServer is the queue's data server. fakeredis has no streams, so miniredis answers over the simulated network.
type streamServer struct {
	mini       *miniredis.Miniredis
	stopExpiry context.CancelFunc

	mu    sync.Mutex
	rule  func(fakeredis.Command) string
	wrote bool // the running script has written; miniredis runs one script at a time
	wiped chan struct{}
}

func newStreamServer() *streamServer {
	ctx, cancel := context.WithCancel(context.Background())
	s := &streamServer{mini: miniredis.NewMiniRedis(), stopExpiry: cancel, wiped: make(chan struct{})}
	must(0, must(s.mini.Dial()).Close()) // starts the server without a listener
	s.mini.Server().SetPreHook(s.intercept)
	go func() { // the keys of miniredis do not expire by themselves
		for clock.Sleep(ctx, 100*ms) == nil {
			s.mini.FastForward(100 * ms)
		}
	}()
	return s
}

func (s *streamServer) serve(c net.Conn) { s.mini.Server().ServeConn(c) }

func (s *streamServer) close() {
	s.stopExpiry()
	s.mini.Close()
}

// refuse is like [fakeredis.Server.Refuse].
func (s *streamServer) refuse(rule func(fakeredis.Command) string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rule = rule
}

// wipe deletes all data.
func (s *streamServer) wipe() {
	s.mini.FlushAll()
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.wiped)
	s.wiped = make(chan struct{})
}

// nextWipe returns a channel that the next call of wipe closes.
func (s *streamServer) nextWipe() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.wiped
}

// intercept sees every command before miniredis does, and reports whether it has replied itself.
func (s *streamServer) intercept(peer *server.Peer, name string, args ...string) bool {
	if text := s.refusal(peer, name, args); text != "" {
		peer.WriteError(text)
		return true
	}
	return false
}

func (s *streamServer) refusal(peer *server.Peer, name string, args []string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.rule == nil {
		return ""
	}
	inScript := strings.Contains(fmt.Sprintf("%+v", peer.Ctx), "nested:true") // miniredis does not export this
	c := fakeredis.Command{Name: strings.ToLower(name), Args: args, AfterWrite: inScript && s.wrote}
	text := s.rule(c)
	s.wrote = inScript && (s.wrote || text == "" && c.IsWrite())
	return text
}

// snapshotScript returns the commands that recreate the queue's tasks, groups and index. The other keys expire within seconds.
const snapshotScript = `local commands, now = {}, redis.call('TIME')[1] * 1000
for _, key in ipairs({KEYS[2], KEYS[3]}) do
  local members = redis.call('ZRANGE', key, 0, -1, 'WITHSCORES')
  for i = 1, #members, 2 do
    table.insert(commands, {'ZADD', key, members[i + 1], members[i]})
  end
end
for _, entry in ipairs(redis.call('XRANGE', KEYS[1], '-', '+')) do
  table.insert(commands, {'XADD', KEYS[1], entry[1], unpack(entry[2])})
end
for _, group in ipairs(redis.call('XINFO', 'GROUPS', KEYS[1])) do
  table.insert(commands, {'XGROUP', 'CREATE', KEYS[1], group[2], group[8], 'MKSTREAM'})
  for _, p in ipairs(redis.call('XPENDING', KEYS[1], group[2], '-', '+', 10000)) do
    table.insert(commands, {'XCLAIM', KEYS[1], group[2], p[2], 0, p[1], 'TIME', now - p[3], 'RETRYCOUNT', p[4], 'FORCE'})
  end
end
return commands`

// snapshot returns a function that takes the queue back to its present state. No client may be connected while that function runs.
func (s *streamServer) snapshot() (restore func()) {
	commands := must(s.do("EVAL", snapshotScript, 3, "tq:{q}:tasks", "tq:{q}:delayed", "tq:{q}:turns").Slice())
	return func() {
		s.wipe()
		for _, command := range commands {
			must(s.do(command.([]any)...).Result())
		}
	}
}

// do runs a command without the simulated network.
func (s *streamServer) do(args ...any) *redis.Cmd {
	direct := redis.NewClient(&redis.Options{
		Dialer:                   func(context.Context, string, string) (net.Conn, error) { return s.mini.Dial() },
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
	defer direct.Close()
	return direct.Do(context.Background(), args...)
}
