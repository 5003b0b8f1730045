package machine

import (
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A WallClock is a server's clock. It counts from the Unix epoch, runs at a rate of its own, and can be set.
type WallClock struct {
	*clock.Skewed
	ahead atomic.Int64 // the distance to the epoch, plus all steps
}

// NewWallClock returns a clock that starts at the current time and runs at the rate of base.
func NewWallClock(base clock.Clock) *WallClock {
	c := &WallClock{Skewed: clock.NewSkewed(base)}
	c.ahead.Store(time.Now().UnixNano() - int64(c.Skewed.Now()))
	return c
}

// Now returns the time since the Unix epoch.
func (c *WallClock) Now() clock.Instant { return c.Skewed.Now().Add(time.Duration(c.ahead.Load())) }

// Step sets the clock forward by d, or back if d is negative.
func (c *WallClock) Step(d time.Duration) { c.ahead.Add(int64(d)) }
