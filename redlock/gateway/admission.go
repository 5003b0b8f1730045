package gateway

import (
	"errors"
	"net"
	"syscall"
	"time"
)

// admit starts serving a new connection. At the connection limit it evicts the oldest unauthenticated connection, so that
// clients without a password cannot lock out users. If every connection is authenticated, it refuses the new connection.
func (g *Gateway) admit(nc net.Conn) {
	keepAlive(nc)
	g.mu.Lock()
	var crowdedOut, c *conn
	full, closing := len(g.conns) >= g.cfg.conns, g.closing
	if full && !closing {
		crowdedOut = g.forgetOldestUnauthenticated()
		full = crowdedOut == nil
	}
	if !full && !closing {
		g.lastID++
		c = newConn(g, nc, g.lastID)
		g.conns[c] = struct{}{}
		if g.cfg.tls != nil || !c.authDisabled {
			c.unauthElement = g.unauthenticated.PushBack(c)
		}
		g.serving.Add(1)
	}
	g.mu.Unlock()
	g.crowdOut(crowdedOut)
	if c == nil {
		g.refuse(nc, full)
		return
	}
	g.counters.connected.Add(1)
	go c.serve()
}

// isResourceShortage reports whether Accept failed because the process or the system is out of file descriptors or memory.
func isResourceShortage(err error) bool {
	for _, shortage := range []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM} {
		if errors.Is(err, shortage) {
			return true
		}
	}
	return false
}

// evictionsPerShortage is how many connections makeRoom closes at once. It is more than one because connections to the
// nodes need file descriptors too.
const evictionsPerShortage = 16

// makeRoom frees file descriptors by closing the oldest unauthenticated connections.
func (g *Gateway) makeRoom() {
	for range evictionsPerShortage {
		g.mu.Lock()
		oldest := g.forgetOldestUnauthenticated()
		g.mu.Unlock()
		g.crowdOut(oldest)
	}
}

// forgetOldestUnauthenticated unregisters and returns the oldest unauthenticated connection, or returns nil if there is
// none. The caller holds mu, and passes the connection to crowdOut after unlocking.
func (g *Gateway) forgetOldestUnauthenticated() *conn {
	oldest := g.unauthenticated.Front()
	if oldest == nil {
		return nil
	}
	c, _ := oldest.Value.(*conn)
	g.forget(c)
	return c
}

// crowdOut closes and counts a connection that forgetOldestUnauthenticated returned. It does nothing if c is nil.
func (g *Gateway) crowdOut(c *conn) {
	if c != nil {
		g.counters.crowdedOut.Add(1)
		c.disconnect()
	}
}

// refusalTimeout limits the time for sending the error reply to a refused connection.
const refusalTimeout = 100 * time.Millisecond

func (g *Gateway) refuse(nc net.Conn, full bool) {
	g.counters.refused.Add(1)
	if full {
		g.noteRefusal(nc.RemoteAddr(), "", "", errConns+": raise --max-connections")
	}
	if full && g.cfg.tls == nil { // with TLS, the error would need a handshake first
		_ = nc.SetWriteDeadline(time.Now().Add(refusalTimeout))
		_, _ = nc.Write([]byte("-" + string(errConns) + "\r\n"))
	}
	_ = nc.Close()
}

// markAuthenticated protects a connection from eviction, because its client has logged in or needs no login.
func (g *Gateway) markAuthenticated(c *conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if c.unauthElement != nil {
		g.unauthenticated.Remove(c.unauthElement)
		c.unauthElement = nil
	}
}

// markUnauthenticated makes a connection subject to eviction again after RESET, as the newest unauthenticated connection.
func (g *Gateway) markUnauthenticated(c *conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, there := g.conns[c]; there && c.unauthElement == nil {
		c.unauthElement = g.unauthenticated.PushBack(c)
	}
}

// forget unregisters a connection, so that it no longer counts against the connection limit. The caller holds mu.
func (g *Gateway) forget(c *conn) {
	delete(g.conns, c)
	if c.unauthElement != nil {
		g.unauthenticated.Remove(c.unauthElement)
		c.unauthElement = nil
	}
}

// removeConn unregisters a connection whose goroutine is about to exit.
func (g *Gateway) removeConn(c *conn) {
	g.mu.Lock()
	g.forget(c)
	g.mu.Unlock()
	g.serving.Done()
}
