//go:build linux || darwin || freebsd || netbsd || openbsd || dragonfly

package dial

import (
	"time"

	"golang.org/x/sys/unix"
)

const canPeek = true

// Peek returns the state of the descriptor below the connection, or HasNothing if there is none. It does not disturb a concurrent
// read.
func (s *Socket) Peek() SocketState {
	if s.raw == nil {
		return HasNothing
	}
	state := HasNothing
	err := s.raw.Control(func(fd uintptr) {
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

// AwaitData blocks the calling thread until the descriptor has data or has ended, for at most limit in whole milliseconds. Unlike a
// read, it does not give the processor to another goroutine.
func (s *Socket) AwaitData(limit time.Duration) {
	if s.raw != nil {
		_ = s.raw.Control(func(fd uintptr) { // the read that follows reports any error
			_, _ = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, int(limit.Milliseconds()))
		})
	}
}
