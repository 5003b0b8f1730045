package main

import (
	"errors"
	"sync/atomic"
	"time"
)

// A child is the running command. Each system starts it in its own way: see startChild.
type child struct {
	pid       int
	ended     chan struct{} // closed once it has ended, and exitCode and signalled are set
	exitCode  int           // as a shell reports it
	signalled bool          // a signal has ended it
	expired   atomic.Bool   // it was killed because of errExpired
	tty       tty
	family
}

// A validity holds the lock's TTL and remaining validity, which limit how long the command may run without a renewal. It is nil
// with --on-lost=warn, which sets no limit.
type validity struct {
	ttl       time.Duration
	remaining func() time.Duration
}

// untilKill returns how long the command may still run if redlock is stopped now. A tenth of the TTL is left for killing it.
func (v *validity) untilKill() time.Duration { return max(v.remaining()-v.ttl/10, 0) }

// errExpired is why a command is killed without SIGTERM, or is not started.
var errExpired = errors.New("the lock was lost: it expired while redlock was stopped or blocked")

// expiry returns errExpired if the command was killed for that reason.
func (c *child) expiry() error {
	if c.expired.Load() {
		return errExpired
	}
	return nil
}

// hasEnded reports whether the command has ended. Then its process ID may be that of another program.
func (c *child) hasEnded() bool {
	select {
	case <-c.ended:
		return true
	default:
		return false
	}
}

// endRest looks for what still runs, and reports whether there is nothing. If it is overdue, it is killed.
func (c *child) endRest(overdue bool, log *runLog) (none bool) {
	left := c.left()
	if overdue {
		log.unended(c.kill(left))
	}
	return c.isAlone(left)
}
