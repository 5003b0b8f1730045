package network

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// A Conn is one end of a connection. It implements [net.Conn].
type Conn struct {
	link    *Link
	number  int // unique on the link, from 1
	in, out *wire
	name    address
	peer    *Conn         // the other end
	reading chan struct{} // contains a token during a read

	// The link's mu guards the following fields.
	accepted bool // by the server; set at its end
	closed   bool
	writeBy  int64 // write deadline, or 0
}

// errReset is the error of a broken connection.
const errReset = syscall.ECONNRESET

// Connect creates the next connection to a server of that name, and sends the client's request for it.
func (l *Link) Connect(server string) (near, far *Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dialed++
	up, down := l.newWire(&l.up, uint64(l.dialed)), l.newWire(&l.down, uint64(l.dialed))
	near = &Conn{in: down, out: up, name: address(fmt.Sprintf("client-%d:%d", l.client, l.dialed))}
	far = &Conn{in: up, out: down, name: address(server)}
	near.peer, far.peer = far, near
	for _, c := range []*Conn{near, far} {
		c.link, c.number, c.reading = l, l.dialed, make(chan struct{}, 1)
	}
	l.conns = append(l.conns, far)
	up.send(segment{signal: opening}, 0)
	return near, far
}

// AwaitAnswer waits until the server has accepted the connection. Otherwise it closes the connection and returns the
// reason.
func (c *Conn) AwaitAnswer(ctx context.Context) error {
	if err := c.await(ctx, accepted); err != nil {
		_ = c.Close()
		return &net.OpError{Op: "dial", Net: c.name.Network(), Addr: c.RemoteAddr(), Err: err}
	}
	return nil
}

// AwaitClient waits for the client's request for the connection.
func (c *Conn) AwaitClient() error { return c.await(context.Background(), opening) }

// Answer accepts or refuses the connection.
func (c *Conn) Answer(accept bool) {
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	answer := accepted
	if c.accepted = accept; !accept {
		answer = refused
		c.link.count(faultproxy.Refused, 0, 1)
	}
	if !c.closed {
		c.out.send(segment{signal: answer}, 0)
	}
}

// Number returns the number of the connection on its link, from 1.
func (c *Conn) Number() int { return c.number }

// Reset breaks the connection like [Link.Reset].
func (c *Conn) Reset() {
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	c.sever()
}

func (c *Conn) sever() {
	c.in.sever()
	c.out.sever()
}

// OwnDelay returns a short delay that expires at an instant at which no other connection has an event, so that the order of
// events stays deterministic.
func (c *Conn) OwnDelay() time.Duration {
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	return time.Duration(c.in.soon() - now())
}

// An address is the name of one end of a connection. It implements [net.Addr].
type address string

// Network returns "fake".
func (address) Network() string { return "fake" }

func (a address) String() string { return string(a) }

// LocalAddr returns the name of this end.
func (c *Conn) LocalAddr() net.Addr { return c.name }

// RemoteAddr returns the name of the other end.
func (c *Conn) RemoteAddr() net.Addr { return c.peer.name }

// failure wraps err like an error of a network connection.
func (c *Conn) failure(op string, err error) error {
	return &net.OpError{Op: op, Net: c.name.Network(), Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

// Read returns data that has arrived, or blocks until there is some. At the end of the stream it returns a plain
// [io.EOF].
func (c *Conn) Read(b []byte) (n int, err error) {
	if len(b) == 0 {
		return 0, nil
	}
	c.reading <- struct{}{}
	defer func() { <-c.reading }()
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	s, err := c.in.await(nil)
	if err == nil {
		n, err = c.in.take(s, b)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		err = c.failure("read", err)
	}
	return n, err
}

// await waits for the next message until ctx ends. It fails unless that has the wanted signal.
func (c *Conn) await(ctx context.Context, want signal) error {
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	switch s, err := c.in.await(ctx.Done()); {
	case s == nil:
		return cmp.Or(err, ctx.Err())
	case s.signal == resetting:
		return errReset
	case s.signal != want:
		return syscall.ECONNREFUSED
	}
	c.in.pop()
	return nil
}

// Write sends b as one message. It never blocks.
func (c *Conn) Write(b []byte) (int, error) {
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	switch {
	case c.closed:
		return 0, c.failure("write", net.ErrClosed)
	case c.writeBy != 0 && c.writeBy <= now():
		return 0, c.failure("write", os.ErrDeadlineExceeded)
	case c.in.isReset():
		return 0, c.failure("write", errReset)
	case len(b) > 0:
		c.out.send(segment{data: bytes.Clone(b)}, 0)
	}
	return len(b), nil
}

// Close closes this end. Data that was written before still arrives.
func (c *Conn) Close() error {
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	if c.closed {
		return c.failure("close", net.ErrClosed)
	}
	c.end(closing, net.ErrClosed)
	return nil
}

// end closes this end, sends a last signal to the other end, and makes reads at this end return err. The caller holds
// the link's mu.
func (c *Conn) end(last signal, err error) {
	c.closed = true
	c.out.send(segment{signal: last}, 0)
	c.in.endReading(err)
	if c.peer.closed {
		l := c.link
		l.conns = slices.DeleteFunc(l.conns, func(other *Conn) bool { return other == c || other == c.peer })
		c.in.remove()
		c.out.remove()
	}
}

// SetDeadline sets the read and write deadlines.
func (c *Conn) SetDeadline(t time.Time) error { return c.setDeadlines(t, true, true) }

// SetReadDeadline also affects a Read that is in progress.
func (c *Conn) SetReadDeadline(t time.Time) error { return c.setDeadlines(t, true, false) }

// SetWriteDeadline makes later writes fail after t. Writes never block.
func (c *Conn) SetWriteDeadline(t time.Time) error { return c.setDeadlines(t, false, true) }

func (c *Conn) setDeadlines(t time.Time, read, write bool) error {
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	if c.closed {
		return c.failure("set", net.ErrClosed)
	}
	by := nanos(t)
	if write {
		c.writeBy = by
	}
	if read {
		c.in.readBy = by
		c.in.arm(now())
	}
	return nil
}

// nanos converts a deadline to the network's time. It returns 0 for no deadline and for one in the far future.
func nanos(t time.Time) int64 {
	const tooFar = 1 << 33 // seconds since 1970; in nanoseconds this still fits into an int64
	if t.IsZero() || t.Unix() > tooFar {
		return 0
	}
	return max(t.UnixNano(), 1)
}

// SyscallConn lets the client library check an idle connection before it uses it: whether the other end is closed, and
// whether there is unexpected data.
func (c *Conn) SyscallConn() (syscall.RawConn, error) { return idle{c}, nil }

// idle implements [syscall.RawConn]. Since there is no socket, Read checks the connection itself.
type idle struct{ c *Conn }

func (idle) Control(func(uintptr)) error    { return errNoSocket }
func (idle) Write(func(uintptr) bool) error { return errNoSocket }

func (i idle) Read(func(uintptr) bool) error {
	i.c.link.mu.Lock()
	defer i.c.link.mu.Unlock()
	s, err := i.c.in.front()
	if s != nil {
		err = fmt.Errorf("%d bytes and signal %d on an idle connection", len(s.data), s.signal)
	}
	return err
}

var errNoSocket = errors.New("network: a connection in memory has no socket")
