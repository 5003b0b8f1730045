package dial

import (
	"crypto/tls"
	"net"
	"os"
	"syscall"
	"time"
)

// A Socket is a dialed connection, with what it can do. A Dialer of the application may return any net.Conn: a wrapper, a net.Pipe
// or a channel of an SSH tunnel, each with or without TLS on top. The library requires only that Close ends a pending Read or Write.
type Socket struct {
	net.Conn
	// Transport is the connection below all layers of TLS.
	Transport net.Conn
	// Secure is true if there is such a layer.
	Secure bool
	// Direct is true if Transport is a socket of the kernel. Deadlines then work, and a small write to an idle connection does not
	// block. On any other connection, deadlines may fail or be ignored, and a write may block until the server reads it.
	Direct bool
	// MayIdleUnread is true if no goroutine has to keep reading in order to notice the end of the connection: Peek shows the end, and
	// a deadline interrupts a read.
	MayIdleUnread bool
	// raw is the descriptor that Transport exposes, or nil. A wrapper can expose one without being Direct.
	raw syscall.RawConn
}

// NewSocket decides what c can do. All other code of a node asks the result, instead of looking at the type of a connection.
func NewSocket(c net.Conn) *Socket {
	s := &Socket{Conn: c, Transport: c}
	for layer, is := c.(*tls.Conn); is; layer, is = s.Transport.(*tls.Conn) {
		s.Transport, s.Secure = layer.NetConn(), true
	}
	switch s.Transport.(type) {
	case *net.TCPConn, *net.UnixConn:
		s.Direct, s.MayIdleUnread = true, canPeek
	}
	if exposes, is := s.Transport.(syscall.Conn); is {
		if raw, err := exposes.SyscallConn(); err == nil {
			s.raw = raw
		}
	}
	return s
}

// A SocketState says what the next read of a socket would return.
type SocketState uint8

// The states of a socket.
const (
	HasNothing SocketState = iota // a read would block, or the state is unknown
	HasData
	HasEnded // the end of the connection, or an error
)

// grace is how long a connection gets to honor a deadline, or to finish closing, before its transport is closed.
const grace = 10 * time.Millisecond

// ReadBy is Read with a deadline that holds on every connection. The zero time means no deadline.
func (s *Socket) ReadBy(deadline time.Time, b []byte) (int, error) {
	_ = s.SetReadDeadline(deadline) // enforce makes up for a failure
	return s.enforce(deadline, s.Read, b)
}

// WriteBy is like ReadBy, for Write.
func (s *Socket) WriteBy(deadline time.Time, b []byte) (int, error) {
	_ = s.SetWriteDeadline(deadline) // enforce makes up for a failure
	return s.enforce(deadline, s.Write, b)
}

// enforce calls transfer, and closes the connection if transfer outlasts the deadline.
func (s *Socket) enforce(deadline time.Time, transfer func([]byte) (int, error), b []byte) (int, error) {
	if s.Direct || deadline.IsZero() {
		return transfer(b)
	}
	timer := time.AfterFunc(max(time.Until(deadline), 0)+grace, func() { _ = s.Transport.Close() })
	n, err := transfer(b)
	if !timer.Stop() {
		err = os.ErrDeadlineExceeded
	}
	return n, err
}

// Close closes the connection. TLS first writes an alert, for which Close does not wait if the server has stopped reading.
func (s *Socket) Close() error {
	if s.Secure {
		defer time.AfterFunc(grace, func() { _ = s.Transport.Close() }).Stop()
	}
	return s.Conn.Close()
}

// SyscallConn lets go-redis check whether an idle connection is dead. The check always passes if there is no descriptor, and with
// TLS, whose own records go-redis would mistake for unrequested replies.
func (s *Socket) SyscallConn() (syscall.RawConn, error) {
	if s.Secure || s.raw == nil {
		return noDescriptor{}, nil
	}
	return s.raw, nil
}

type noDescriptor struct{}

func (noDescriptor) Control(func(uintptr)) error    { return nil }
func (noDescriptor) Read(func(uintptr) bool) error  { return nil }
func (noDescriptor) Write(func(uintptr) bool) error { return nil }
