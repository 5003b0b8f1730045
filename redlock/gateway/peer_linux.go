package gateway

import (
	"io"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// peerClosed checks, without reading, whether the client has disconnected. end is nil if the connection is open, [io.EOF]
// if the client has closed it, and ECONNRESET if it was reset. If end is not nil, idle is the time since the last data
// arrived. The kernel measures idle, so it includes any time during which this process was stalled.
func peerClosed(nc net.Conn) (idle time.Duration, end error) {
	sys, is := nc.(syscall.Conn)
	if !is {
		return 0, nil
	}
	raw, err := sys.SyscallConn()
	if err != nil {
		return 0, nil
	}
	// Control fails if the gateway has closed the connection. The error is ignored, because the next write fails too.
	_ = raw.Control(func(fd uintptr) {
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
		if n, err := unix.Poll(fds, 0); n == 0 || err != nil {
			return
		}
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			idle, end = time.Duration(info.Last_data_recv)*time.Millisecond, io.EOF
		}
		if fds[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0 {
			end = syscall.ECONNRESET
		}
	})
	return idle, end
}
