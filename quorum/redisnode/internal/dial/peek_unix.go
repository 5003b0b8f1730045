//go:build linux || darwin || freebsd || netbsd || openbsd || dragonfly

package dial

import (
	"crypto/tls"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// CanPeek reports whether Peek works on this system.
const CanPeek = true

// Peek returns the state of a connection's socket. It does not disturb a concurrent read.
func Peek(conn net.Conn) SocketState {
	raw, err := socketOf(conn)
	if err != nil {
		return HasEnded
	}
	state := HasNothing
	err = raw.Control(func(fd uintptr) {
		var b [1]byte
		switch n, _, err := unix.Recvfrom(int(fd), b[:], unix.MSG_PEEK|unix.MSG_DONTWAIT); {
		case err == nil && n > 0:
			state = HasData
		case err != unix.EAGAIN && err != unix.EINTR:
			state = HasEnded
		}
	})
	if err != nil {
		return HasNothing
	}
	return state
}

// socketOf is RawConn, and also finds the socket below a TLS connection.
func socketOf(conn net.Conn) (syscall.RawConn, error) {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn()
	}
	return RawConn(conn)
}
