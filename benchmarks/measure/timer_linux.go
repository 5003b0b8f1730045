package measure

import (
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// A preciseTimer sleeps on a timerfd. The runtime's timers fire up to a millisecond late in an idle process, whereas a file
// that becomes readable wakes the network poller at once. It is not safe for concurrent use.
type preciseTimer struct {
	// fd is the descriptor of file. Calling file.Fd instead could make the file blocking.
	fd          int
	file        *os.File
	expirations [8]byte
}

func newPreciseTimer() (*preciseTimer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("creating a timerfd: %w", err)
	}
	return &preciseTimer{fd: fd, file: os.NewFile(uintptr(fd), "timerfd")}, nil
}

func (t *preciseTimer) sleepUntil(due time.Time) error {
	left := time.Until(due)
	if left <= 0 { // a timerfd that is set to 0 never expires
		return nil
	}
	if err := unix.TimerfdSettime(t.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(left.Nanoseconds())}, nil); err != nil {
		return fmt.Errorf("setting a timerfd: %w", err)
	}
	_, err := t.file.Read(t.expirations[:])
	return err
}

func (t *preciseTimer) close() error { return t.file.Close() }
