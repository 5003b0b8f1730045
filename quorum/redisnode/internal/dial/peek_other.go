//go:build !(linux || darwin || freebsd || netbsd || openbsd || dragonfly)

package dial

import "net"

// CanPeek reports whether Peek works on this system.
const CanPeek = false

// Peek cannot inspect a socket on this platform. A request therefore fails if it is sent on a connection that the server
// has just closed.
func Peek(net.Conn) SocketState { return HasNothing }
