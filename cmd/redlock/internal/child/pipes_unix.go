//go:build unix

package child

import (
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// releaseStreams redirects standard input and output to /dev/null, because other processes of a pipeline may wait for them to close.
func releaseStreams() { redirectToNull(syscall.Stdin, syscall.Stdout) }

// ReleaseStderr redirects standard error to /dev/null.
func ReleaseStderr() { redirectToNull(syscall.Stderr) }

func redirectToNull(fds ...int) {
	if null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0); err == nil {
		for _, fd := range fds {
			_ = unix.Dup2(int(null.Fd()), fd) // cannot fail on open descriptors
		}
		_ = null.Close()
	}
}

// releasePipes calls releaseStreams, and closes the inherited pipes and sockets beyond standard error, such as those of a shell's
// process substitution. It reports whether there were any. Other files stay open, because they may carry a lock of flock.
func releasePipes() (found bool) {
	releaseStreams()
	open, _ := os.ReadDir("/dev/fd") // without that directory, the descriptors stay open
	for _, entry := range open {
		if fd, err := strconv.Atoi(entry.Name()); err == nil && fd > 2 && isInheritedPipe(fd) {
			_ = unix.Close(fd)
			found = true
		}
	}
	return found
}

// isInheritedPipe reports whether fd is a pipe or socket that this process has not opened itself. Go sets FD_CLOEXEC on all that it
// opens.
func isInheritedPipe(fd int) bool {
	syscall.ForkLock.Lock() // on some systems, Go sets the flag in a second step under this lock
	defer syscall.ForkLock.Unlock()
	var stat unix.Stat_t
	flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0)
	if err != nil || flags&unix.FD_CLOEXEC != 0 || unix.Fstat(fd, &stat) != nil {
		return false
	}
	return stat.Mode&unix.S_IFMT == unix.S_IFIFO || stat.Mode&unix.S_IFMT == unix.S_IFSOCK
}
