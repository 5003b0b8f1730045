package progress

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/alicebob/miniredis/v2"
	"github.com/alicebob/miniredis/v2/server"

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
	if name == "XCLAIM" && !slices.Contains(args, "RETRYCOUNT") {
		s.claimWithoutCounting(peer, args)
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

// claimWithoutCounting corrects miniredis, in which XCLAIM with JUSTID counts as a delivery.
func (s *streamServer) claimWithoutCounting(peer *server.Peer, args []string) {
	do := func(args ...string) []string {
		var out strings.Builder
		inner := server.NewPeer(bufio.NewWriter(&out))
		inner.Ctx = peer.Ctx
		s.mini.Server().Dispatch(inner, args)
		inner.Flush()
		return strings.Fields(out.String())
	}
	stream, group, consumer := args[0], args[1], args[2]
	var claimed []string
	for _, id := range args[4 : len(args)-1] {
		pending := do("XPENDING", stream, group, id, id, "1")
		deliveries := pending[len(pending)-1][1:]
		if len(pending) > 1 && len(do("XCLAIM", stream, group, consumer, "0", id, "RETRYCOUNT", deliveries, "JUSTID")) > 1 {
			claimed = append(claimed, id)
		}
	}
	peer.WriteStrings(claimed)
}
