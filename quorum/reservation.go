package quorum

import (
	"errors"
	"sync"
	"time"
)

// A Reservation tracks the nodes that may have reserved a key for a waiting writer, and so refuse new readers; see
// [Op.Shared]. Pass the same Reservation in the [Terms] of all attempts of the writer, and call [Reservation.Cancel] when the
// writer no longer waits. A Reservation is safe for concurrent use.
//
// The result of an attempt does not show where the key is reserved: the attempt can succeed although some nodes refuse, and
// replies can arrive after it has returned. So the Reservation sees every reply.
type Reservation struct {
	engine      *Engine
	key, waiter string
	timeout     time.Duration

	mu sync.Mutex
	// possible[i] is true if node i may have reserved the key.
	possible []bool
	canceled bool
}

// NewReservation returns a Reservation of key for the writer with this waiter ID. It does no I/O. timeout bounds the requests
// of Cancel.
func (e *Engine) NewReservation(key, waiter string, timeout time.Duration) *Reservation {
	return &Reservation{engine: e, key: key, waiter: waiter, timeout: timeout, possible: make([]bool, len(e.peers))}
}

// Cancel withdraws the writer from every node that may have reserved the key, and from every node whose reply shows that later.
// It does not wait for the replies.
//
// gaveUp says that the writer did not get the key. It is then withdrawn from all other available nodes, too, because it is still
// on their wait lists, and a release would reserve the key for it.
func (r *Reservation) Cancel(gaveUp bool) {
	e := r.engine
	if err := e.begin(); err != nil {
		return // the engine is closed; the reservation is left to expire
	}
	defer e.calls.Done()
	r.mu.Lock()
	r.canceled = true // from now on, possible does not change
	r.mu.Unlock()
	now := e.clock.Now()
	e.withdraw(r.key, r.waiter, r.timeout, func(i int) bool { return r.possible[i] || gaveUp && !e.peers[i].suspended(now) })
}

// record notes the node's reply to an acquire of the writer. The caller must be counted in Engine.work.
func (r *Reservation) record(node int, ans Answer) {
	refusedForReaders := ans.Verdict == Other && ans.Holder == SharedValue
	unknown := ans.Verdict == Failed && !errors.Is(ans.Err, ErrUnsent)
	if !refusedForReaders && !unknown {
		return
	}
	r.mu.Lock()
	canceled := r.canceled
	if !canceled {
		r.possible[node] = true
	}
	r.mu.Unlock()
	if canceled {
		r.engine.withdraw(r.key, r.waiter, r.timeout, func(i int) bool { return i == node })
	}
}

// Withdraw tells all nodes that the writer with this waiter ID no longer waits for key, so that they admit readers again. It
// does not wait for the replies. Unlike a [Reservation], Withdraw misses a refusal that a node has yet to execute.
func (e *Engine) Withdraw(key, waiter string, timeout time.Duration) {
	if err := e.begin(); err != nil {
		return // the engine is closed; the reservation is left to expire
	}
	defer e.calls.Done()
	e.withdraw(key, waiter, timeout, func(int) bool { return true })
}

// withdraw sends a Withdraw to the selected nodes. The caller must be counted in e.calls or e.work.
func (e *Engine) withdraw(key, waiter string, timeout time.Duration, selected func(node int) bool) {
	op := Op{Kind: Withdraw, Key: key, Waiter: &Waiter{ID: waiter}, Guard: e.guard}
	e.broadcast(timeout, func(i int) (Op, bool) { return op, selected(i) }, func(int, Answer) {})
}
