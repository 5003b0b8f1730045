//go:build !linux

package clock

import "time"

// System returns the clock of this machine, which includes the time spent suspended.
//
// On this platform the clock advances between two readings by the elapsed monotonic time or the elapsed wall time, whichever
// is larger, since the monotonic clock stops during a suspend. So leases expire early if the wall clock is set forward,
// which is safe. Setting the wall clock back has no effect, unless the machine was suspended in the same moment: then that
// suspend is not noticed.
//
// Called in a [testing/synctest] bubble, System returns a clock that follows the bubble's virtual time.
func System() Clock {
	if isVirtual(time.Now()) {
		return virtualClock
	}
	return processClock()
}
