package redisnode

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// A layerError wraps an I/O error. The client library unwraps errors once while it prepares a connection; this layer
// keeps the error intact.
type layerError struct{ err error }

func (e *layerError) Error() string { return e.err.Error() }
func (e *layerError) Unwrap() error { return e.err }

// A conn is a connection that dials when it is first read or written. Deadlines and Close may be used from any
// goroutine, as for any net.Conn, but only one goroutine does I/O, as the client library does.
type conn struct {
	dialer        *dialer
	network, addr string
	progress      *progress
	ctx           context.Context // ends with Close
	cancel        context.CancelFunc

	mu      sync.Mutex
	real    net.Conn // nil until the dial succeeds
	failed  error    // error of the dial
	closed  bool
	readBy  time.Time
	writeBy time.Time

	heard   bool  // something was read; used by the goroutine that does I/O
	refusal error // the first reply, if the server rejected the connection
}

func (c *conn) Write(b []byte) (int, error) {
	real, err := c.open()
	if err != nil {
		return 0, err
	}
	n, err := real.Write(b)
	if err != nil && !c.heard {
		err = unreadAlert(real, err)
	}
	return n, c.explain(err)
}

// unreadTime is enough to read what has arrived already. A write can also fail while the connection stays open.
const unreadTime = 10 * time.Millisecond

// unreadAlert returns the TLS alert that explains why a write has failed, or err if there is none. With TLS 1.3 a
// server rejects the client's certificate only after the client has finished the handshake, so that the first write
// may find the connection closed.
func unreadAlert(real net.Conn, err error) error {
	secure, is := real.(*tls.Conn)
	if !is || errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	_ = secure.SetReadDeadline(time.Now().Add(unreadTime))
	if _, unread := secure.Read(make([]byte, 1)); tlsAlert(unread) != "" {
		return unread
	}
	return err
}

func (c *conn) Read(b []byte) (int, error) {
	real, err := c.open()
	if err != nil {
		return 0, err
	}
	n, err := real.Read(b)
	if !c.heard && n > 0 {
		c.heard, c.refusal = true, refusal(b[:n])
	}
	return n, c.explain(err)
}

// explain returns the server's reason if a connection breaks that the server has rejected. The client library takes
// that reason for a reply to its HELLO, and would report only an EOF. If the server has never sent anything, explain
// adds the probable causes.
func (c *conn) explain(err error) error {
	switch {
	case err == nil:
		return nil
	case c.refusal != nil:
		return &layerError{c.refusal}
	case c.heard, errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, net.ErrClosed):
		return err
	}
	advice := "the server closed the connection without a reply: if the server uses TLS, write rediss://"
	real, _, _ := c.state()
	if _, secure := real.(*tls.Conn); secure {
		advice = "the server closed the connection without a reply: check whether it wants a client certificate"
	}
	return &layerError{&advisedError{err, advice + "; if it is a proxy that does not know HELLO, use the server itself"}}
}

// tlsAlertRecord is how a TLS alert begins: the type of the record, and the major version.
var tlsAlertRecord = []byte{21, 3}

// refusal returns the error that a server writes before it closes a rejected connection, or nil if reply is something
// else.
func refusal(reply []byte) error {
	if bytes.HasPrefix(reply, tlsAlertRecord) {
		return errSpeaksTLS
	}
	line, _, _ := bytes.Cut(reply, []byte("\r\n"))
	for _, start := range []string{"-ERR max number of clients", "-DENIED "} {
		if bytes.HasPrefix(line, []byte(start)) {
			return serverError(line[1:])
		}
	}
	return nil
}

// open returns the real connection. The first call dials it.
func (c *conn) open() (net.Conn, error) {
	real, by, err := c.state()
	if real != nil || err != nil {
		return real, err
	}
	if real = c.dialer.takeKept(); real == nil {
		if real, err = c.dialer.open(c.ctx, c.network, c.addr, by, c.progress); err != nil {
			return c.opened(nil, &layerError{err})
		}
	}
	c.progress.reach(stepLogin)
	return c.opened(real, nil)
}

// state returns the real connection, or the error of the dial. If there was no dial yet, dialBy is its deadline.
func (c *conn) state() (real net.Conn, dialBy time.Time, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, time.Time{}, net.ErrClosed
	}
	return c.real, c.writeBy, c.failed
}

// opened records the result of the dial. Close may have been called meanwhile.
func (c *conn) opened(real net.Conn, err error) (net.Conn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil && c.closed {
		_ = real.Close()
		err = net.ErrClosed
	}
	if err != nil {
		c.failed = err
		return nil, err
	}
	_ = real.SetReadDeadline(c.readBy)
	_ = real.SetWriteDeadline(c.writeBy)
	c.real = real
	// Closing the node interrupts reads, which would otherwise block until their deadline.
	context.AfterFunc(c.ctx, func() { _ = real.Close() })
	return real, nil
}

func (c *conn) Close() error {
	c.cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	if c.real == nil {
		return nil
	}
	if err := c.real.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

func (c *conn) SetDeadline(t time.Time) error { return c.setDeadlines(&t, &t) }

func (c *conn) SetReadDeadline(t time.Time) error { return c.setDeadlines(&t, nil) }

func (c *conn) SetWriteDeadline(t time.Time) error { return c.setDeadlines(nil, &t) }

// setDeadlines sets deadlines on the real connection, or stores them until it is open.
func (c *conn) setDeadlines(read, write *time.Time) (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if read != nil {
		c.readBy = *read
		if c.real != nil {
			err = c.real.SetReadDeadline(*read)
		}
	}
	if write != nil && err == nil {
		c.writeBy = *write
		if c.real != nil {
			err = c.real.SetWriteDeadline(*write)
		}
	}
	return err
}

func (c *conn) LocalAddr() net.Addr {
	if real, _, _ := c.state(); real != nil {
		return real.LocalAddr()
	}
	return address{c}
}

func (c *conn) RemoteAddr() net.Addr {
	if real, _, _ := c.state(); real != nil {
		return real.RemoteAddr()
	}
	return address{c}
}

// address stands in for the addresses of a connection that is not open.
type address struct{ c *conn }

func (a address) Network() string { return a.c.network }
func (a address) String() string  { return a.c.addr }

// SyscallConn lets the client library check whether an idle connection has died. Without a socket, or with one below
// TLS, the check finds nothing.
func (c *conn) SyscallConn() (syscall.RawConn, error) {
	real, _, err := c.state()
	if err != nil {
		return nil, err
	}
	if socket, ok := real.(syscall.Conn); ok {
		return socket.SyscallConn()
	}
	return noSocket{}, nil
}

type noSocket struct{}

func (noSocket) Control(func(uintptr)) error    { return nil }
func (noSocket) Read(func(uintptr) bool) error  { return nil }
func (noSocket) Write(func(uintptr) bool) error { return nil }
