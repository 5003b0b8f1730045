package quorum

import (
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/quorum/internal/liveness"
)

// Retire makes every acquire that has not started yet fail with [ErrClosed]. Use it for a graceful shutdown: retire the
// engine, wait for the running acquires, then call Close.
func (e *Engine) Retire() { e.retired.Store(true) }

// Close makes every running call return [ErrClosed], removes what those calls left on the nodes, waits for all goroutines,
// and closes the nodes. Further calls of Close wait for the first to finish, and return nil.
//
// Close cancels requests that only read. It waits for the other requests, such as releases, for as long as their node keeps
// replying. It gives up on a node that has been silent for about 300 ms, or for two of its round trips if that is longer, and
// leaves the keys on that node to expire. A node that is connected but has never replied gets 450 ms. If so many nodes are silent
// that their keys could block a lock, Close waits for at most about three node timeouts. Requests to a [Sender] that is not an
// [Aborter] cannot be canceled.
func (e *Engine) Close() error {
	e.mu.Lock()
	first := !e.closed
	e.closed = true
	e.mu.Unlock()
	if !first {
		<-e.ended
		return nil
	}
	defer close(e.ended)
	e.Retire()
	close(e.closing)
	e.calls.Wait()
	e.drain()
	var errs []error
	for _, p := range e.peers {
		p.cancel()
		if err := p.node.Close(); err != nil {
			errs = append(errs, nodeError(p.node.Name(), err))
		}
	}
	return errors.Join(errs...)
}

const (
	// closePatience is how long Close lets a node with undelivered writes be silent. It exceeds UntilStalled, because nothing repeats
	// a release that Close has dropped.
	closePatience = liveness.Patience(300 * time.Millisecond)
	// connectGrace is how long Close waits for a node with writes in any case, because the node may only have to connect.
	connectGrace = 50 * time.Millisecond
)

// drain waits for the engine's requests and goroutines, and aborts the requests that are not worth waiting for.
func (e *Engine) drain() {
	drained := make(chan struct{})
	e.group.Go(func() error {
		defer close(drained)
		e.work.Wait()
		return nil
	})
	began := e.clock.Now()
	tick := time.NewTicker(liveness.MinHedgeDelay) // real time, like the deadlines of the requests
	defer tick.Stop()
	for {
		if e.mayAbort(e.clock.Now().Sub(began)) {
			for _, p := range e.peers {
				p.abortIfBusy()
			}
		}
		select {
		case <-tick.C:
		case <-drained:
			_ = e.group.Wait() // the goroutines never return an error
			return
		}
	}
}

// mayAbort reports whether the only unfinished writes are those to a silent minority. waited is how long Close has waited. While
// any node with writes is responsive, nothing may be aborted, because its replies can cause writes to the other nodes.
func (e *Engine) mayAbort(waited time.Duration) bool {
	silent := 0
	for _, p := range e.peers {
		switch {
		case !p.hasWrites():
		case p.isUntouched():
			if length, _ := p.health.Silence(e.clock.Now()); length < connectGrace {
				return false
			}
		case waited < p.closeGrace() || p.patienceLeft(closePatience, waited) > 0:
			return false
		default:
			silent++
		}
	}
	return silent <= len(e.peers)-e.need
}

// hasWrites reports whether the node has writes in flight, or undos in its queue.
func (p *peer) hasWrites() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return (p.undos.serving || p.writes.Load() > 0) && !p.aborted.Load()
}

// closeGrace returns how long Close waits for a node with writes, however long that node has been silent. Before a node's first
// reply, the silence includes the time to connect, and so says little about a request that was written afterwards.
func (p *peer) closeGrace() time.Duration {
	if _, roundTrip := p.health.Silence(p.engine.clock.Now()); roundTrip == 0 && p.mayHaveConnected() {
		return time.Duration(liveness.UntilFirstReply)
	}
	return connectGrace
}

// mayHaveConnected reports whether a request may ever have reached the node.
func (p *peer) mayHaveConnected() bool {
	node, knows := p.node.(Aborter)
	return !knows || node.HasConnected()
}

// isUntouched reports whether the node certainly has no value that the engine would have to remove.
func (p *peer) isUntouched() bool { return !p.mayHaveConnected() && !p.engine.adopted.Load() }

// abortIfBusy makes the node's pending and future requests fail, and drops its undos. It leaves an idle node alone.
func (p *peer) abortIfBusy() {
	p.mu.Lock()
	busy := (p.health.State().InFlight > 0 || p.undos.serving) && !p.aborted.Load()
	if busy {
		p.aborted.Store(true)
		p.cancel()
		signal(p.undos.wake)
	}
	p.mu.Unlock()
	if node, can := p.node.(Aborter); can && busy {
		node.Abort()
	}
}

// isWrite reports whether op changes a node in a way that Close should wait for. A trial on ProbeKey expires at once.
func isWrite(op *Op) bool { return op.Kind != Inspect && op.Kind != Hello && op.Key != ProbeKey }
