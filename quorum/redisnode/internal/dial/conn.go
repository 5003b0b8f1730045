package dial

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// A Conn is a connection for go-redis that dials lazily, on its first Read or Write. A deadline that is set before a Read or Write
// holds whatever the Dialer has returned. The deadline methods and Close may be called from any goroutine. Read and Write must be
// called by one goroutine at a time, as go-redis does.
type Conn struct {
	dialer        *Dialer
	network, addr string
	progress      *Progress
	ctx           context.Context // canceled by Close
	cancel        context.CancelFunc

	mu sync.Mutex
	// real is the dialed connection, or nil until the dial succeeds.
	real *Socket
	// failed is the error of the dial, if it has failed.
	failed  error
	closed  bool
	readBy  time.Time
	writeBy time.Time

	// heard is true once the server has sent any data. Only the goroutine that does I/O uses heard and refusal.
	heard bool
	// refusal is the error with which the server has rejected the connection, or nil.
	refusal error
}

// Write implements [net.Conn].
func (c *Conn) Write(b []byte) (int, error) {
	real, err := c.open()
	if err != nil {
		return 0, err
	}
	c.mu.Lock()
	by := c.writeBy
	c.mu.Unlock()
	n, err := real.WriteBy(by, b)
	if err != nil && !c.heard {
		err = unreadAlert(real, err)
	}
	return n, c.explain(err)
}

// unreadTime limits the read in unreadAlert. It is long enough for data that has already arrived. The limit is needed
// because a write can fail while the connection stays open.
const unreadTime = 10 * time.Millisecond

// unreadAlert returns the TLS alert that explains why a write has failed, or err if there is none. With TLS 1.3 a
// server rejects the client's certificate only after the client has finished the handshake, so that the first write
// may find the connection closed.
func unreadAlert(real *Socket, err error) error {
	if !real.Secure || errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	if _, unread := real.ReadBy(time.Now().Add(unreadTime), make([]byte, 1)); TLSAlert(unread) != "" {
		return unread
	}
	return err
}

// Read implements [net.Conn].
func (c *Conn) Read(b []byte) (int, error) {
	real, err := c.open()
	if err != nil {
		return 0, err
	}
	c.mu.Lock()
	by := c.readBy
	c.mu.Unlock()
	n, err := real.ReadBy(by, b)
	if !c.heard && n > 0 {
		c.heard, c.refusal = true, refusal(b[:n])
	}
	return n, c.explain(err)
}

// explain improves an I/O error. If the server has rejected the connection, explain returns the server's reason: go-redis
// mistakes that message for a reply to HELLO, and would report only EOF. If the server has never sent anything, explain
// adds the probable causes.
func (c *Conn) explain(err error) error {
	switch {
	case err == nil:
		return nil
	case c.refusal != nil:
		return &LayerError{c.refusal}
	case c.heard, errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, net.ErrClosed):
		return err
	}
	advice := "the server closed the connection without a reply: it may have stopped; if the server uses TLS, write rediss://"
	if real := c.Socket(); real != nil && real.Secure {
		advice = "the server closed the connection without a reply: check whether it wants a client certificate"
	}
	return &LayerError{&AdvisedError{err, advice + "; if it is a proxy that does not know HELLO, use the server itself"}}
}

// tlsAlertRecord is how a TLS alert begins: the type of the record, and the major version.
var tlsAlertRecord = []byte{21, 3}

// refusal returns the error that a server writes before it closes a rejected connection, or nil if reply is something
// else.
func refusal(reply []byte) error {
	if bytes.HasPrefix(reply, tlsAlertRecord) {
		return ErrSpeaksTLS
	}
	line, _, _ := bytes.Cut(reply, []byte("\r\n"))
	for _, start := range []string{"-ERR max number of clients", "-DENIED "} {
		if bytes.HasPrefix(line, []byte(start)) {
			return rejection(line[1:])
		}
	}
	return nil
}

// open returns the real connection. The first call dials it.
func (c *Conn) open() (*Socket, error) {
	real, by, err := c.state()
	if real != nil || err != nil {
		return real, err
	}
	if real = c.dialer.takeKept(c.progress); real == nil {
		if real, err = c.dialer.open(c.ctx, c.network, c.addr, by, c.progress); err != nil {
			return c.opened(nil, &LayerError{err})
		}
	}
	c.progress.Reach(stepLogin)
	return c.opened(real, nil)
}

// Socket returns the dialed connection inside c, or nil if c is not open.
func (c *Conn) Socket() *Socket {
	real, _, _ := c.state()
	return real
}

// state returns the real connection, or the error of the dial. If both are nil, no dial has finished yet, and dialBy is the
// deadline for dialing.
func (c *Conn) state() (real *Socket, dialBy time.Time, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, time.Time{}, net.ErrClosed
	}
	return c.real, c.writeBy, c.failed
}

// opened records the result of the dial. Close may have been called meanwhile.
func (c *Conn) opened(real *Socket, err error) (*Socket, error) {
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
	c.real = real
	// Closing the node interrupts reads, which would otherwise block until their deadline.
	context.AfterFunc(c.ctx, func() { _ = real.Close() })
	return real, nil
}

// Close closes the connection, or cancels its dial.
func (c *Conn) Close() error {
	c.cancel()
	c.mu.Lock()
	real := c.real
	c.closed = true
	c.mu.Unlock()
	if real == nil {
		return nil
	}
	if err := real.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

// SetDeadline implements [net.Conn].
func (c *Conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// SetReadDeadline implements [net.Conn].
func (c *Conn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.readBy = t; c.real != nil {
		_ = c.real.SetReadDeadline(t) // Read makes up for a failure
	}
	return nil
}

// SetWriteDeadline implements [net.Conn].
func (c *Conn) SetWriteDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.writeBy = t; c.real != nil {
		_ = c.real.SetWriteDeadline(t) // Write makes up for a failure
	}
	return nil
}

// LocalAddr implements [net.Conn].
func (c *Conn) LocalAddr() net.Addr {
	if real := c.Socket(); real != nil {
		return real.LocalAddr()
	}
	return address{c}
}

// RemoteAddr implements [net.Conn].
func (c *Conn) RemoteAddr() net.Addr {
	if real := c.Socket(); real != nil {
		return real.RemoteAddr()
	}
	return address{c}
}

// address stands in for the addresses of a connection that is not open.
type address struct{ c *Conn }

func (a address) Network() string { return a.c.network }
func (a address) String() string  { return a.c.addr }

// SyscallConn is like [Socket.SyscallConn]. Before the dial, the check of go-redis always passes.
func (c *Conn) SyscallConn() (syscall.RawConn, error) {
	switch real, _, err := c.state(); {
	case err != nil:
		return nil, err
	case real == nil:
		return noDescriptor{}, nil
	default:
		return real.SyscallConn()
	}
}
