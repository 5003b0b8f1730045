package network

import (
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/internal/sim/rng"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// A Link is the network between one client and one server. Use [New]. All methods may be called from several goroutines.
type Link struct {
	seed           uint64
	client, server int

	mu       sync.Mutex
	weather  Weather
	up, down linkDirection
	conns    []*Conn // the servers' ends of connections with at least one open end, by number
	dialed   int
	counts   map[counted]int
}

// A linkDirection is one direction of a link.
type linkDirection struct {
	dir           faultproxy.Direction
	delay, jitter time.Duration // that faults add
	held          bool
	heldSince     int64
	halts         int   // while there are any, messages sent since haltedSince are held
	haltedSince   int64 // of the first
	wires         []*wire
}

// Weather is the latency of a link without faults. With the zero value, messages take a few microseconds.
type Weather struct {
	Least, Most time.Duration
	// TailShare is the share of messages, from 0 to 1, that take up to Tail longer.
	TailShare float64
	Tail      time.Duration
}

// These faults are counted besides those of a [faultproxy.Proxy]. [faultproxy.Delayed] counts all messages, as each takes
// time, and [faultproxy.Held] is counted when messages are released.
const (
	Killed          faultproxy.Fault = "killed"           // a connection broke because the server's process exited
	Unheard         faultproxy.Fault = "unheard"          // an announcement was dropped
	SubscriberReset faultproxy.Fault = "subscriber reset" // a Pub/Sub connection was reset
	Duplicated      faultproxy.Fault = "duplicated"       // a request was delivered twice
)

type counted struct {
	fault faultproxy.Fault
	dir   faultproxy.Direction
}

// New returns the link between a client and a server, whose numbers start at 0.
func New(seed uint64, client, server int) *Link {
	return &Link{
		seed: seed, client: client, server: server, counts: make(map[counted]int),
		up: linkDirection{dir: faultproxy.ToServer}, down: linkDirection{dir: faultproxy.ToClient},
	}
}

// Client returns the client's number.
func (l *Link) Client() int { return l.client }

// SetWeather changes how long messages take from now on.
func (l *Link) SetWeather(weather Weather) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.weather = weather
}

// transitTime returns a random transit time for one message.
func (l *Link) transitTime(w *linkDirection, d *rng.Rand) time.Duration {
	took := l.weather.Least + w.delay + d.UpTo(l.weather.Most-l.weather.Least+w.jitter)
	if d.Share(l.weather.TailShare) {
		took += d.UpTo(l.weather.Tail)
	}
	return max(took, 1)
}

// Count records that a fault has affected a message or a connection.
func (l *Link) Count(f faultproxy.Fault) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.count(f, 0, 1)
}

func (l *Link) count(f faultproxy.Fault, dir faultproxy.Direction, n int) {
	l.counts[counted{f, dir}] += n
}

// CountIn returns how often a fault took effect in one direction, or, for direction 0, on whole connections.
func (l *Link) CountIn(dir faultproxy.Direction, f faultproxy.Fault) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.counts[counted{f, dir}]
}

// alter changes the directions given by dir.
func (l *Link) alter(dir faultproxy.Direction, how func(w *linkDirection)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, w := range []*linkDirection{&l.up, &l.down} {
		if dir&w.dir != 0 {
			how(w)
		}
	}
}

// Delay makes messages that are sent from now on take d longer, and up to jitter more. Zero ends it.
func (l *Link) Delay(dir faultproxy.Direction, d, jitter time.Duration) {
	l.alter(dir, func(w *linkDirection) { w.delay, w.jitter = d, jitter })
}

// Hold holds all messages that are on their way or sent later, including the closing of connections, until
// [Link.Release]. Holding only one direction is a one-way block.
func (l *Link) Hold(dir faultproxy.Direction) {
	l.alter(dir, func(w *linkDirection) {
		if w.held {
			return
		}
		w.held, w.heldSince = true, now()
		for _, wire := range w.wires {
			wire.arm(w.heldSince)
		}
	})
}

// Release ends Hold. The held messages are delivered now, in order, even if their senders have closed the connection
// meanwhile.
func (l *Link) Release(dir faultproxy.Direction) {
	l.alter(dir, func(w *linkDirection) {
		if !w.held {
			return
		}
		w.held = false
		for _, wire := range w.wires {
			l.count(faultproxy.Held, w.dir, wire.deliver(func(s *segment) bool { return s.at > w.heldSince }))
		}
	})
}

// Halt holds what the client sends from now on, until each call of Halt is matched by a call of [Link.GoOn]. Messages
// already on their way still arrive.
func (l *Link) Halt() {
	l.alter(faultproxy.ToServer, func(w *linkDirection) {
		if w.halts++; w.halts == 1 {
			w.haltedSince = now()
		}
	})
}

// GoOn ends Halt. The held messages are delivered now, in order.
func (l *Link) GoOn() {
	l.alter(faultproxy.ToServer, func(w *linkDirection) {
		if w.halts--; w.halts > 0 {
			return
		}
		for _, wire := range w.wires {
			wire.deliver(func(s *segment) bool { return s.sent >= w.haltedSince })
		}
	})
}

// Reset breaks all open connections, and loses their messages on the way. Both ends are notified immediately, even if
// the link is held, but they can still read data that has arrived. It returns the number of connections.
func (l *Link) Reset() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		c.sever()
	}
	l.count(faultproxy.WasReset, 0, len(l.conns))
	return len(l.conns)
}

// Forget silently loses all later messages on the connections that have been idle for at least the given time, as a NAT
// gateway does. Neither end is notified, and new connections work.
func (l *Link) Forget(idle time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		if now()-max(c.in.last, c.out.last) >= int64(idle) {
			c.in.forgotten, c.out.forgotten = true, true
		}
	}
}

// Abort closes the server's ends of all connections as when its process dies: data that it has sent still arrives.
func (l *Link) Abort() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range slices.Clone(l.conns) {
		if c.accepted && !c.closed {
			c.end(resetting, errReset)
		}
		if c.accepted {
			l.count(Killed, 0, 1)
		}
	}
}

// Close closes both ends of all connections immediately.
func (l *Link) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		for _, end := range []*Conn{c, c.peer} {
			if !end.closed {
				end.in.endReading(errReset)
			}
		}
	}
}

// Carry carries one message that belongs to no connection, and reports whether it arrives. It blocks until then, or until
// lost is closed. number identifies the message on this link, and later is how much longer than others it takes.
func (l *Link) Carry(dir faultproxy.Direction, number uint64, later time.Duration, lost <-chan struct{}) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	linkDirection := &l.up
	if dir == faultproxy.ToClient {
		linkDirection = &l.down
	}
	w := l.newWire(linkDirection, number)
	defer w.remove()
	w.send(segment{}, later)
	arrived, _ := w.await(lost) // only the wires of connections have errors
	return arrived != nil
}
