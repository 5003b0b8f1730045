package fakeredis

import (
	"fmt"
	"slices"

	"github.com/quorumlock/quorumlock/internal/sim/network"
	"github.com/quorumlock/quorumlock/internal/sim/rng"
)

// publish sends a message to the subscribers of a channel, and returns their number.
func publish(e *execution) Reply {
	channel, message, n := e.args[1], e.args[2], 0
	for _, to := range e.server.open {
		if !slices.Contains(to.channels, channel) {
			continue
		}
		n++
		if !e.server.loses(to) && !to.muted.Load() {
			news := pushed{Bulk("message"), Bulk(channel), Bulk(message)}
			_, _ = to.conn.Write(news.encode(nil, to.protocol)) // errors mean that the subscriber is gone
		}
	}
	return Integer(n)
}

// loses decides whether a message to a subscriber is lost, and counts it if so.
func (s *Server) loses(to *session) bool {
	to.published++
	d := rng.New(s.seed, uint64(s.number), uint64(to.link.Client()), uint64(to.conn.Number()), to.published)
	lost := d.Share(s.lostShare)
	if lost {
		to.link.Count(network.Unheard)
	}
	return lost
}

// LoseAnnouncements drops a random share, from 0 to 1, of all published messages from now on. Each subscriber loses
// different ones. PUBLISH still counts the subscribers. 0 ends the fault. The losses are counted as [network.Unheard].
func (s *Server) LoseAnnouncements(share float64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lostShare = share
}

// subscribe sends its reply immediately, so that later messages arrive after it.
func subscribe(e *execution) Reply {
	s := e.session
	for _, channel := range e.args[1:] {
		if !slices.Contains(s.channels, channel) {
			s.channels = append(s.channels, channel)
		}
		s.reply(e.args, pushed{Bulk("subscribe"), Bulk(channel), Integer(len(s.channels))})
	}
	s.flush()
	return nil
}

func unsubscribe(e *execution) Reply {
	s := e.session
	list := e.args[1:]
	if len(list) == 0 {
		list = slices.Clone(s.channels)
	}
	for _, channel := range list {
		s.channels = slices.DeleteFunc(s.channels, func(c string) bool { return c == channel })
		s.reply(e.args, pushed{Bulk("unsubscribe"), Bulk(channel), Integer(len(s.channels))})
	}
	if len(list) == 0 {
		s.reply(e.args, pushed{Bulk("unsubscribe"), Null{}, Integer(0)})
	}
	return nil
}

// isRESP2Subscriber reports whether the session is a subscriber in RESP2, which has no type that tells messages from replies.
func (s *session) isRESP2Subscriber() bool { return len(s.channels) > 0 && s.protocol == 2 }

// whileSubscribed are the commands that such a session accepts.
var whileSubscribed = map[string]bool{"subscribe": true, "unsubscribe": true, "ping": true}

func notWhileSubscribed(name string) Fault {
	return Fault(fmt.Sprintf("ERR Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET "+
		"are allowed in this context", name))
}
