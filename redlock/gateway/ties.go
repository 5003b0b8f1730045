package gateway

import (
	"context"
	"log/slog"
	"sync"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/locks"
)

// A tiedLease is a lease that was acquired with RENEW, and so is tied to its connection: the lease is renewed while the
// connection is open, and the connection is closed when the lease is lost or released.
//
// The exception is a release or a new acquisition through that same connection, which must leave the connection open. Those
// commands therefore untie the lease first.
type tiedLease struct {
	lease *redlock.Lease
	label string
	// acquiredBy is the command that acquired the lease. checkTies checks its permission again when the users change.
	acquiredBy invocation
	// stopWatch cancels the callback that closes the connection. It returns false if the callback has already started.
	stopWatch func() bool
}

// ties holds the leases that one connection has acquired with RENEW; see tiedLease.
type ties struct {
	// mu guards byName. Only the connection's commands modify byName; SetUsers reads it.
	mu     sync.Mutex
	byName map[tieKey]*tiedLease
}

// A tieKey is a lock's name and, for a shared lease, the owner's label. The label is needed because several owners may hold
// shared leases on one lock through one connection.
type tieKey struct{ name, reader string }

func newTieKey(name, label string, shared bool) tieKey {
	if !shared {
		label = ""
	}
	return tieKey{name, label}
}

// tie ties a lease to the connection: the connection is closed when the lease is lost or released, or at once if that has
// already happened.
func (c *conn) tie(t *tiedLease) {
	ended := func() {
		c.g.logAsync(slog.LevelWarn, "connection closed: its lock with RENEW was lost or released",
			"client", c.id, "lock", t.lease.Name(), "err", context.Cause(t.lease.Context()))
		_ = c.raw.Close()
	}
	t.stopWatch = context.AfterFunc(t.lease.Context(), ended)
	c.ties.mu.Lock()
	if c.ties.byName == nil {
		c.ties.byName = make(map[tieKey]*tiedLease)
	}
	c.ties.byName[newTieKey(t.lease.Name(), t.label, t.lease.Shared())] = t
	c.ties.mu.Unlock()
	c.checkTies() // SetUsers may have revoked the permission since it was checked
}

// checkTies closes the connection if the client has lost the permission to acquire a lock that it holds with RENEW.
func (c *conn) checkTies() {
	c.ties.mu.Lock()
	defer c.ties.mu.Unlock()
	for _, t := range c.ties.byName {
		if t.lease.Remaining() > 0 && c.checkPermission(t.acquiredBy) != "" {
			c.g.logAsync(slog.LevelWarn, "connection closed: its user has lost the permission for a lock that it holds with RENEW", "client", c.id, "lock", t.lease.Name())
			c.disconnect()
			return
		}
	}
}

// hasTies reports whether the connection has a live lease that was acquired with RENEW. It also removes leases that are no
// longer live.
func (c *conn) hasTies() bool {
	c.ties.mu.Lock()
	defer c.ties.mu.Unlock()
	for name, old := range c.ties.byName {
		if old.lease.Remaining() == 0 {
			delete(c.ties.byName, name)
		}
	}
	return len(c.ties.byName) > 0
}

// untie returns the RENEW lease that an owner is about to release or reacquire through this connection, and ensures that the
// end of that lease no longer closes the connection. It returns nil if the owner has no tied lease for the lock, or if that
// lease is already lost or released.
func (c *conn) untie(o locks.OwnedLock) *tiedLease {
	c.ties.mu.Lock()
	defer c.ties.mu.Unlock()
	for slot := range max(o.Permits, 1) {
		name := newTieKey(redlock.PermitName(o.Name, slot), o.Label, o.Shared)
		old := c.ties.byName[name]
		if old == nil || old.label != o.Label || !old.stopWatch() {
			continue
		}
		delete(c.ties.byName, name)
		return old
	}
	return nil
}

// untieAll detaches all RENEW leases from the connection. If closed is true, the client has closed the connection itself,
// and the leases that its current user may release are released. The others only stop being renewed: after a TCP reset, for
// example from a load balancer that restarts, the client may still be working without knowing that the connection is gone.
func (c *conn) untieAll(closed bool) {
	c.ties.mu.Lock()
	defer c.ties.mu.Unlock()
	for _, t := range c.ties.byName {
		t.stopWatch()
		name := string(t.acquiredBy.args[1]) // for a permit, the name of the semaphore
		c.g.locks.ConnectionEnded(t.lease, t.label, closed && c.checkRelease(name) == "")
	}
	c.ties.byName = nil
}
