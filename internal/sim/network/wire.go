package network

import (
	"io"
	"math"
	"os"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/internal/sim/rng"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// A signal is the meaning of a message besides its data.
type signal uint8

const (
	bytesOnly signal = iota
	opening          // the client requests a connection
	accepted         // the server accepts it
	refused          // the server refuses it
	closing          // no more data follows
	resetting        // the connection is broken
)

// A segment is one message on its way.
type segment struct {
	data   []byte
	signal signal
	sent   int64
	at     int64 // time of arrival
	forced bool  // arrives even if the direction is held
}

// A wire is one direction of a connection, with the messages on their way in order. The link's mu guards all fields
// except the channels.
//
// Times of arrival never decrease. A reader takes data that has arrived. Otherwise it waits for the timer, which is set
// to the next time at which there is something to do, or for a message on wake.
type wire struct {
	link          *Link
	linkDirection *linkDirection
	number        uint64 // of the connection or message
	class         int64  // of its times of arrival, see ownInstant
	draws         uint64

	queue []segment
	last  int64 // latest time of arrival

	ended  error // all further reads return this error
	lost   bool  // messages written from now on are lost
	readBy int64 // the reader's deadline, or 0

	forgotten bool // messages written from now on are lost, but sever still notifies the reader

	timer *time.Timer
	wake  chan struct{}
}

// newWire adds a wire to the direction. The caller holds mu.
func (l *Link) newWire(linkDirection *linkDirection, number uint64) *wire {
	timer := time.NewTimer(time.Hour) // which the first message changes
	w := &wire{link: l, linkDirection: linkDirection, number: number, timer: timer, wake: make(chan struct{}, 1)}
	w.class = int64((uint64(l.client)%32*16+uint64(l.server)%16)*16+number%16)*2 + int64(linkDirection.dir-faultproxy.ToServer)
	linkDirection.wires = append(linkDirection.wires, w)
	return w
}

func (w *wire) remove() {
	w.linkDirection.wires = slices.DeleteFunc(w.linkDirection.wires, func(other *wire) bool { return other == w })
}

// now returns the network's time.
func now() int64 { return time.Now().UnixNano() }

// releaseJitter is the maximum random delay that separates messages which could otherwise arrive at the same time.
const releaseJitter = 200 * time.Microsecond

// instantClasses is the number of classes of wires, each with its own nanoseconds.
const instantClasses = 1 << 14

// ownInstant returns the first time, at t or later, that belongs to the wire's class and that no other wire of its direction
// uses. So no two messages of different connections arrive at the same time, and the result does not depend on the
// scheduler.
func (w *wire) ownInstant(t int64) int64 {
	t += (w.class - t%instantClasses + instantClasses) % instantClasses
	for slices.ContainsFunc(w.linkDirection.wires, func(other *wire) bool { return other != w && other.last == t }) {
		t += instantClasses
	}
	return t
}

// rand returns a new generator for the next message.
func (w *wire) rand() rng.Rand {
	w.draws++
	l := w.link
	return rng.New(l.seed, uint64(l.client), uint64(l.server), w.number, w.draws, uint64(w.class&1))
}

// send starts the transmission of a message, which takes longer than others by later.
func (w *wire) send(s segment, later time.Duration) {
	if w.lost || w.forgotten {
		return
	}
	present, d := now(), w.rand()
	s.sent = present
	s.at = w.ownInstant(max(present+int64(w.link.transitTime(w.linkDirection, &d)+later), w.last))
	w.link.count(faultproxy.Delayed, w.linkDirection.dir, 1)
	w.last = s.at
	w.queue = append(w.queue, s)
	if len(w.queue) == 1 {
		w.arm(present)
	}
}

// soon returns a time shortly after now, at which no message of another wire arrives.
func (w *wire) soon() int64 {
	d := w.rand()
	return w.ownInstant(now() + int64(d.UpTo(releaseJitter)))
}

// deliver makes the held messages arrive that should already have arrived, and returns their number.
func (w *wire) deliver(held func(*segment) bool) int {
	soon, count := w.soon(), 0
	for i := range w.queue {
		if s := &w.queue[i]; held(s) && s.at < soon {
			s.at = soon
			w.last = max(w.last, s.at)
			count++
		}
	}
	w.arm(now())
	return count
}

// sever loses all messages on their way and all later ones. The reader gets an error soon, after the data that has
// arrived.
func (w *wire) sever() {
	if w.lost {
		return
	}
	present := now()
	w.queue = slices.DeleteFunc(w.queue, func(s segment) bool { return !w.hasArrived(&s, present) })
	w.queue = append(w.queue, segment{signal: resetting, at: w.soon(), forced: true})
	w.lost = true
	w.arm(present)
}

// endReading ends reading: all further reads return err, and messages are lost.
func (w *wire) endReading(err error) {
	w.ended, w.lost, w.queue = err, true, nil
	select { // wakes a blocked reader
	case w.wake <- struct{}{}:
	default:
	}
}

// isHeld reports whether a message is currently held.
func (w *wire) isHeld(s *segment) bool {
	return (w.linkDirection.held && s.at > w.linkDirection.heldSince || w.linkDirection.halts > 0 && s.sent >= w.linkDirection.haltedSince) && !s.forced
}

func (w *wire) hasArrived(s *segment, present int64) bool {
	return s.at <= present && !w.isHeld(s)
}

// arm sets the timer to the next time at which the reader has something to do.
func (w *wire) arm(present int64) {
	next := int64(math.MaxInt64)
	if len(w.queue) > 0 && !w.isHeld(&w.queue[0]) {
		next = w.queue[0].at
	}
	if w.readBy != 0 {
		next = min(next, w.readBy)
	}
	if next == math.MaxInt64 {
		w.timer.Stop()
		return
	}
	w.timer.Reset(time.Duration(next - present))
}

// front returns the first message if it has arrived. If no message can arrive any more, it returns an error. Otherwise
// it sets the timer and returns nil.
func (w *wire) front() (*segment, error) {
	present := now()
	switch {
	case w.ended != nil:
		return nil, w.ended
	case w.readBy != 0 && w.readBy <= present:
		return nil, os.ErrDeadlineExceeded
	case len(w.queue) > 0 && w.hasArrived(&w.queue[0], present):
		return &w.queue[0], nil
	}
	w.arm(present)
	return nil, nil
}

// await is [wire.front], but blocks until there is a message or an error, or until done is closed. It releases the link's mu
// meanwhile.
func (w *wire) await(done <-chan struct{}) (*segment, error) {
	for {
		if s, err := w.front(); s != nil || err != nil || w.sleep(done) {
			return s, err
		}
	}
}

// sleep blocks until the reader should check again. It returns true if done was closed.
func (w *wire) sleep(done <-chan struct{}) bool {
	w.link.mu.Unlock()
	defer w.link.mu.Lock()
	select {
	case <-w.timer.C:
	case <-w.wake:
	case <-done:
		return true
	}
	return false
}

// isReset reports whether this end knows that the connection is broken, so that writes fail.
func (w *wire) isReset() bool {
	told := slices.ContainsFunc(w.queue, func(s segment) bool { return s.signal == resetting && w.hasArrived(&s, now()) })
	return told || w.ended == errReset //nolint:errorlint // it is set to this exact value
}

// take copies data of the first message to b, or returns the error for its signal.
func (w *wire) take(s *segment, b []byte) (int, error) {
	switch s.signal {
	case closing:
		w.ended = io.EOF
	case resetting:
		w.ended = errReset
	}
	if w.ended != nil {
		w.queue = nil
		return 0, w.ended
	}
	n := copy(b, s.data)
	if s.data = s.data[n:]; len(s.data) == 0 {
		w.pop()
	}
	return n, nil
}

func (w *wire) pop() { w.queue = slices.Delete(w.queue, 0, 1) }
