package gateway

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"
)

// largeArguments is the memory budget for large commands of all clients together, as a multiple of the maximum argument
// size. A single command may use up to twice the maximum argument size.
const largeArguments = 8

// An inputReservation is one connection's share of Gateway.input, the memory budget for large commands.
type inputReservation struct {
	c *conn
	// held is the number of bytes reserved for the current command.
	held int64
	// sendingSince is when the client began to send the current large command, or nil if no large command is being
	// received.
	sendingSince atomic.Pointer[time.Time]
}

// reserve reserves memory for more bytes of the current command, and reports whether it succeeded. If the budget is used
// up, it waits for up to the data timeout. Nothing is read from the client during the wait.
func (in *inputReservation) reserve(bytes int) bool {
	c, more := in.c, int64(bytes)
	if !c.g.input.TryAcquire(more) {
		if c.flush() != nil {
			return false
		}
		c.g.disconnectSlowSenders()
		ctx, cancel := context.WithTimeout(c.ctx, c.g.cfg.data)
		defer cancel()
		if c.g.input.Acquire(ctx, more) != nil {
			return false
		}
	}
	if in.held += more; in.sendingSince.Load() == nil {
		now := time.Now()
		in.sendingSince.Store(&now)
	}
	return true
}

// free returns the reserved memory to the budget.
func (in *inputReservation) free() {
	if in.held > 0 { // most commands reserve nothing, and so avoid the semaphore's mutex
		in.c.g.input.Release(in.held)
		in.held = 0
	}
}

// disconnectSlowSenders disconnects clients that have been sending a large command for longer than the read timeout.
func (g *Gateway) disconnectSlowSenders() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for c := range g.conns {
		if sendingSince := c.input.sendingSince.Load(); sendingSince != nil && time.Since(*sendingSince) > g.cfg.read {
			g.logAsync(slog.LevelWarn, "connection closed: the client sends a large command too slowly, and blocks other clients", "client", c.id)
			c.disconnect()
		}
	}
}
