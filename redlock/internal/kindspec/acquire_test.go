package kindspec_test

// This file has the scenarios for Do, TryDo and TryAcquire.

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// outcome calls client.do or client.tryDo, and says whether the work ran and what the call returned.
func (c *cell) outcome(do func(func(holding), ...redlock.AcquireOption) error, opts ...redlock.AcquireOption) string {
	work := "did not run"
	err := do(func(holding) { work = "ran" }, opts...)
	return work + ", " + c.describe(err)
}

// startWaiting calls Do in the background, and returns once the call waits. The channel receives the call's outcome.
func (cl *client) startWaiting(opts ...redlock.AcquireOption) <-chan string {
	outcome := make(chan string, 1)
	go func() { outcome <- cl.cell.outcome(cl.do, opts...) }()
	cl.cell.await("Do waits", func() bool { return cl.Stats().Waiting > 0 || len(outcome) > 0 })
	cl.cell.settle()
	return outcome
}

func doFree(c *cell) string { return c.outcome(c.client("worker").do) + c.thenFree() }

func doAfterRelease(c *cell) string {
	held := c.rival().occupy(0)
	outcome := c.client("worker").startWaiting()
	if len(outcome) > 0 {
		return "did not wait; " + <-outcome
	}
	c.release(held)
	return "waited; " + <-outcome
}

func doUntilMaxWait(c *cell) string {
	c.rival().occupy(0)
	return c.outcome(c.client("worker").do, redlock.WithMaxWait(20*time.Millisecond))
}

// doDuringTakeover lets another client take the lock over with Recover while the callback of Do runs. The callback returns
// before the next renewal, so Do can learn of the takeover only from the replies to its release. If the call has locked
// several names, only the last one is taken over.
func doDuringTakeover(c *cell) string {
	worker, successor := c.client("worker"), c.client("worker")
	var takeover error
	err := worker.do(func(holding) {
		c.settle()
		_, takeover = successor.recover(worker.names()[c.kind.locks-1])
	})
	return fmt.Sprintf("Recover: %s; Do: %s", c.describe(takeover), c.describe(err))
}

// forceRelease removes leases from the nodes without their holder's knowledge, as redlock release --force does.
func (c *cell) forceRelease(h holding) {
	c.settle()
	operator := c.clientOf(kindNamed(exclusive), "operator")
	for _, lease := range h {
		if lease.Shared() {
			_, err := operator.EvictReaders(c.ctx, lease.Name())
			c.must("EvictReaders", err)
		} else {
			c.release(operator.mustResume([]string{lease.Ticket()}))
		}
	}
	c.settle()
}

func doDuringForcedRelease(c *cell) string { return c.describe(c.client("worker").do(c.forceRelease)) }

func doDuringNewHolder(c *cell) string {
	return c.describe(c.client("worker").do(func(h holding) {
		c.forceRelease(h)
		c.rival().occupy(0)
	}))
}

// waitBesideReader fills the lock with the leases held, and starts a call that waits for their release. One node still has
// the key of an earlier reader, so it refuses the waiting call and reserves the lock for it. That node replies late, so
// the call never learns that a reader was the reason, or that it has a reservation.
func (c *cell) waitBesideReader(opts ...redlock.AcquireOption) (waiter *client, outcome <-chan string, held holding) {
	reader := c.clientOf(kindNamed(shared), "reader")
	reading := reader.acquire()
	reader.cutFrom(c.firstVoters(1))
	c.release(reading)

	held = c.rival().occupy(0)
	waiter = c.client("waiter")
	waiter.hearLateFrom(c.firstVoters(1))
	outcome = waiter.startWaiting(opts...)
	return waiter, outcome, held
}

// readAfter tries to acquire a shared lease, and describes the result. The reader can reach only a bare majority, which
// includes the node that had reserved the lock for waiter. So the reader fails if that reservation still exists.
func (c *cell) readAfter(waiter *client) string {
	if c.settle(); !c.inMemory() {
		c.must("Close", waiter.Close()) // waits for the requests that are still under way
	}
	reader := c.clientOf(kindNamed(shared), "reader")
	reader.cutFrom(c.otherVoters(c.majority()))
	_, err := reader.tryAcquire()
	return "reader: " + c.describe(err)
}

func readAfterWaiterFinished(c *cell) string {
	waiter, outcome, held := c.waitBesideReader()
	c.release(held)
	if got := <-outcome; got != "ran, nil" {
		return "waiter: " + got
	}
	return c.readAfter(waiter)
}

func readAfterWaiterGaveUp(c *cell) string {
	waiter, outcome, held := c.waitBesideReader(redlock.WithMaxWait(10 * lateness))
	if got := <-outcome; got != "did not run, DeadlineExceeded and ErrHeld" {
		return "waiter: " + got
	}
	c.release(held)
	return c.readAfter(waiter)
}

func tryDoFree(c *cell) string { return c.outcome(c.client("worker").tryDo) + c.thenFree() }

func tryDoHeld(c *cell) string {
	c.rival().occupy(0)
	return c.outcome(c.client("worker").tryDo)
}

// The holder has a bare majority, and the caller cannot reach one of those nodes. To the caller, that looks like a split vote.
func tryDoPartlyHidden(c *cell) string {
	rival, worker := c.rival(), c.client("worker")
	rival.cutFrom(c.otherVoters(c.majority()))
	rival.occupy(0)
	worker.cutFrom(c.firstVoters(1))
	return c.outcome(worker.tryDo)
}

// The holder has a bare majority, and then one node of that majority fails. To the caller, the holder's remaining keys
// look like a split vote.
func tryDoHeldBeforeFault(c *cell) string {
	rival := c.rival()
	rival.cutFrom(c.firstVoters(1))
	rival.occupy(0)
	c.injectFault()
	return c.outcome(c.client("worker").tryDo)
}

func tryDoSimultaneously(c *cell) string {
	return oneWinner(c.compete(func(cl *client) func() string {
		return func() string { return c.outcome(cl.tryDo, redlock.WithMinHold(ttl)) }
	}), "ran, nil")
}

func tryAcquireFree(c *cell) string {
	h, err := c.client("worker").tryAcquire()
	return fmt.Sprintf("%s; Extend: %s; Release: %s", c.describe(err), c.describe(h.extend(c.ctx)), c.describe(h.release(c.ctx))) + c.thenFree()
}

func tryAcquireHeld(c *cell) string {
	c.rival().occupy(0)
	_, err := c.client("worker").tryAcquire()
	if held, is := errors.AsType[*redlock.HeldError](err); is && !held.Split {
		return c.describe(err) + " by " + held.Holder
	}
	return c.describe(err)
}

func tryAcquireSecond(c *cell) string {
	first := c.client("first").acquire()
	second, err := c.client("second").tryAcquire()
	switch {
	case err != nil:
		return c.describe(err)
	case second[0].Name() == first[0].Name():
		return "nil, same lock"
	}
	return "nil, other lock"
}

func tryAcquireSimultaneously(c *cell) string {
	results := c.compete(func(cl *client) func() string {
		return func() string {
			_, err := cl.tryAcquire()
			return c.describe(err)
		}
	})
	if winner := slices.Index(results, "nil"); winner >= 0 {
		results = slices.Delete(results, winner, winner+1)
	}
	return "at most one lease; otherwise: " + distinct(results)
}
