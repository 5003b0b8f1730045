package exceptions

import (
	"time"

	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/internal/sim/rng"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// A loss is what a server has when it continues after a fault.
type loss string

const (
	nothingLost   loss = "all its data"
	lastSnapshot  loss = "its last snapshot"
	olderSnapshot loss = "an older snapshot"
	empty         loss = "no data"
	flushed       loss = "no data, in the same process"
)

// A server is a simulated Redis server and the state of its faults, which the world's mu guards.
type server struct {
	*fakeredis.Server
	number int

	down bool
	// snapshots has a function that loads each snapshot.
	snapshots []func()
	// disturbed has the end of the fault on each client's link.
	disturbed [operatorClient + 1]time.Time
	// crashed is the time of the last crash, and restarted that of the last start.
	crashed, restarted time.Time
}

// supervisorDelay is how long a server stays down after SHUTDOWN.
const supervisorDelay = 300 * time.Millisecond

// executed is called by a server after each command.
func (w *world) executed(s *server, client int, p fakeredis.Process) {
	w.judge.executed(s.number, client, p)
	if p.Down {
		go w.crash(s, nothingLost, 0, supervisorDelay) // the server's mutex is held
	}
}

// snapshot lets a server save its data, unless it is down, and returns the index of the snapshot.
func (w *world) snapshot(s *server) (index uint64, taken bool) {
	load := s.Successor(0)
	w.mu.Lock()
	defer w.mu.Unlock()
	if s.down {
		return 0, false
	}
	w.judge.note("node %d takes snapshot %d", s.number, len(s.snapshots))
	s.snapshots = append(s.snapshots, load)
	return uint64(len(s.snapshots) - 1), true
}

// crash stops a server, and starts it again after downtime. For olderSnapshot, pick chooses the snapshot.
func (w *world) crash(s *server, l loss, pick uint64, downtime time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s.down || time.Now().Before(w.calmUntil) {
		return
	}
	w.judge.count("crashes")
	if !s.Process().Down {
		w.judge.stopping(s.number, l == nothingLost)
	}
	s.crashed = time.Now()
	defer func() { w.judge.loaded(s.number, s.Process()) }()
	w.judge.note("node %d fails, and continues after %v with %s", s.number, downtime.Round(time.Millisecond), l)
	if l == flushed {
		s.Wipe()
		return
	}
	s.down = true
	s.Kill(l != empty)
	switch n := uint64(len(s.snapshots)); {
	case l == nothingLost:
		s.snapshots = append(s.snapshots, s.Successor(0))
	case l == lastSnapshot && n > 0:
		s.snapshots[n-1]()
	case l == olderSnapshot && n > 0:
		w.judge.note("node %d loads snapshot %d", s.number, pick%n)
		s.snapshots[pick%n]()
	}
	time.AfterFunc(downtime, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		s.down, s.restarted = false, time.Now()
		s.Restart()
	})
}

// crashSome crashes some of the nodes at once, and reports whether they are a majority.
func (w *world) crashSome(r *rng.Rand, nodes []int) (majority bool) {
	n := oneOf(r, 1, 1, 1+r.Pick(len(nodes)), len(nodes))
	l := oneOf(r, w.losses...)
	for _, i := range r.Some(n, len(nodes)) {
		if r.Share(0.2) {
			l = oneOf(r, w.losses...)
		}
		w.crash(w.servers[nodes[i]], l, r.Roll(), r.UpTo(oneOf(r, 20*time.Millisecond, 500*time.Millisecond)))
	}
	return n > len(nodes)/2
}

// cut holds the messages between a client and a server for d. Afterwards they arrive late, or are lost with their connection.
func (w *world) cut(r *rng.Rand, client int, s *server, d time.Duration) {
	dir, lose := oneOf(r, faultproxy.Both, faultproxy.Both, faultproxy.ToServer, faultproxy.ToClient), r.Share(0.6)
	link := s.Link(client)
	w.disturb(client, s, d, "cut", func() { link.Hold(dir) }, func() {
		if lose {
			link.Reset()
		}
		link.Release(dir)
	})
}

// slowDown delays a server's replies to a client for d. That changes their order, and separates the steps of a call.
func (w *world) slowDown(r *rng.Rand, client int, s *server, d time.Duration) {
	link, by := s.Link(client), r.UpTo(40*time.Millisecond)
	w.disturb(client, s, d, "slow", func() { link.Delay(faultproxy.ToClient, by, 0) }, func() { link.Delay(faultproxy.ToClient, 0, 0) })
}

// disturb applies a fault to a link for d, unless the link has a fault already.
func (w *world) disturb(client int, s *server, d time.Duration, what string, begin, end func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !time.Now().After(s.disturbed[client]) {
		return
	}
	s.disturbed[client] = time.Now().Add(d)
	w.judge.note("the link from %s to node %d is %s for %v", clientName(client), s.number, what, d.Round(time.Millisecond))
	begin()
	time.AfterFunc(d, end)
}

// provoke may inject a fault just as a client makes a call: the windows that matter are too short to hit by chance.
func (w *world) provoke(r *rng.Rand, client int) {
	if !r.Share(w.provocations) {
		return
	}
	switch s := w.servers[oneOf(r, w.list()...)]; r.Pick(3) {
	case 0:
		w.cut(r, client, s, r.UpTo(shortTTL))
	case 1:
		w.slowDown(r, client, s, r.UpTo(shortTTL))
	default:
		w.snapshot(s)
	}
}

// prepareRollback lets some nodes take a snapshot before a client's call, and may cut the client off from another node. The
// returned function makes the former crash and load that snapshot. Few nodes then know what has happened in between.
func (w *world) prepareRollback(r *rng.Rand, client int) (rollBack func()) {
	list := w.list()
	order := r.Some(len(list), len(list))
	n := oneOf(r, 1, len(list)/2+1, len(list))
	if n < len(list) && r.Share(0.8) {
		w.cut(r, client, w.servers[list[order[n]]], r.UpTo(longTTL))
	}
	var crashes []func()
	for _, i := range order[:n] {
		s, downtime := w.servers[list[i]], r.UpTo(20*time.Millisecond)
		if snapshot, taken := w.snapshot(s); taken {
			crashes = append(crashes, func() { w.crash(s, olderSnapshot, snapshot, downtime) })
		}
	}
	return func() {
		for _, crash := range crashes {
			crash()
		}
	}
}

// list returns the nodes that clients use.
func (w *world) list() []int {
	w.judge.mu.Lock()
	defer w.judge.mu.Unlock()
	return w.judge.list
}

// injectFaults starts an actor that takes snapshots and crashes servers, on average once in the given time.
func (w *world) injectFaults(every time.Duration) {
	all := upTo(len(w.servers))
	w.repeat(func(r *rng.Rand) {
		w.sleep(r.UpTo(2 * every))
		for _, s := range w.servers {
			if r.Share(0.8) {
				w.snapshot(s)
			}
		}
		w.sleep(r.UpTo(shortTTL))
		if r.Share(0.4) { // as in a reboot of all machines: a tool may reach the servers before any lock client
			d := r.Between(500*time.Millisecond, 2*time.Second)
			for client := range lockClients {
				for _, s := range w.servers {
					w.cut(r, client, s, d)
				}
			}
		}
		if w.crashSome(r, all) && r.Share(0.8) {
			w.sleep(longTTL) // let most quarantines end
		}
	})
}
