//go:build !linux

package measure

import "time"

// A preciseTimer is only as precise as the runtime's timers on this system.
type preciseTimer struct{}

func newPreciseTimer() (*preciseTimer, error) { return new(preciseTimer), nil }

func (*preciseTimer) sleepUntil(due time.Time) error {
	time.Sleep(time.Until(due))
	return nil
}

func (*preciseTimer) close() error { return nil }
