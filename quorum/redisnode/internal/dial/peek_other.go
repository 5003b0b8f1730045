//go:build !(linux || darwin || freebsd || netbsd || openbsd || dragonfly)

package dial

import "time"

const canPeek = false

// Peek cannot inspect a socket on this platform. A request therefore fails if it is sent on a connection that the server
// has just closed.
func (*Socket) Peek() SocketState { return HasNothing }

// AwaitData returns at once on this platform.
func (*Socket) AwaitData(time.Duration) {}
