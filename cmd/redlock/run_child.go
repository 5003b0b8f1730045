package main

// A child is the running command. Each system starts it in its own way: see startChild.
type child struct {
	pid       int
	ended     chan struct{} // closed once it has ended, and exitCode and signalled are set
	exitCode  int           // as a shell reports it
	signalled bool          // a signal has ended it
	stopped   chan struct{} // the terminal or somebody else has stopped it; only Linux reports that
	terminal  foreground
	family
}

func newChild(stdin any) *child {
	return &child{ended: make(chan struct{}), stopped: make(chan struct{}, 1), terminal: newForeground(stdin)}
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

// continueIfStopped continues a command that the terminal has stopped.
func (c *child) continueIfStopped(log *runLog) {
	if c.terminal.resume(c.pid) {
		log.notSuspended()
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
