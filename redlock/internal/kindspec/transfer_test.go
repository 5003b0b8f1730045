package kindspec_test

// This file has the scenarios for Resume, Recover and Status.

import (
	"fmt"
	"slices"

	"github.com/quorumlock/quorumlock/redlock"
)

func (cl *client) mustResume(tickets []string) holding {
	if slices.Contains(tickets, "") {
		panic(earlyResult("no ticket"))
	}
	h, err := cl.resume(tickets)
	cl.cell.must("Resume", err)
	cl.cell.settle()
	return h
}

func (cl *client) mustRecover() holding {
	h, err := cl.recover(cl.names()...)
	cl.cell.must("Recover", err)
	cl.cell.settle()
	return h
}

// compareTokens says how the fencing tokens of later leases relate to those of the earlier leases on the same locks.
func compareTokens(earlier, later holding) string {
	var results []string
	for i, lease := range later {
		switch before := earlier[i]; {
		case lease.Name() != before.Name():
			results = append(results, "other lock")
		case lease.Token() == before.Token():
			results = append(results, "same token")
		case lease.Token() > before.Token():
			results = append(results, "greater token")
		default:
			results = append(results, "smaller token")
		}
	}
	return distinct(results)
}

func resumeDetached(c *cell) string {
	first := c.client("server").acquire()
	resumed := c.client("worker").mustResume(c.detach(first))
	return compareTokens(first, resumed) + "; Release: " + c.describe(resumed.release(c.ctx)) + c.thenFree()
}

func resumeReleased(c *cell) string {
	h := c.client("server").acquire()
	ticket := h[0].Ticket()
	if c.release(h); ticket == "" {
		return "no ticket"
	}
	_, err := c.client("worker").resume([]string{ticket})
	return c.describe(err)
}

func resumeFromStatus(c *cell) string {
	first, worker := c.client("server").acquire(), c.client("worker")
	tickets, err := collect(first, func(lease *redlock.Lease) (string, error) {
		status, err := worker.Status(c.ctx, lease.Name())
		return status.Ticket, err
	})
	c.must("Status", err)
	return compareTokens(first, worker.mustResume(tickets))
}

// Recover reaches only a bare majority, so the other nodes keep the earlier lease under the same label. These outdated nodes
// are among the first majority that replies to FindTicket.
func resumeFound(c *cell) string {
	c.client("worker").acquire()
	successor := c.client("worker")
	successor.cutFrom(c.firstVoters(max(len(c.voters)-c.majority(), 0)))
	recovered := successor.mustRecover()

	finder := c.client("worker")
	finder.hearLateFrom(c.otherVoters(c.majority()))
	tickets, err := collect(recovered, func(lease *redlock.Lease) (string, error) {
		ticket, _, err := finder.FindTicket(c.ctx, lease.Name(), "worker")
		return ticket, err
	})
	c.must("FindTicket", err)
	return compareTokens(recovered, finder.mustResume(tickets))
}

func recoverOwn(c *cell) string {
	c.rival().occupy(1)
	first := c.client("worker").acquire()
	recovered := c.client("worker").mustRecover()
	return compareTokens(first, recovered) + "; earlier lease: " + c.describe(first.extend(c.ctx))
}

func recoverHeld(c *cell) string {
	c.rival().occupy(0)
	return recoverFree(c)
}

func recoverFree(c *cell) string {
	worker := c.client("worker")
	_, err := worker.recover(worker.names()...)
	return c.describe(err)
}

// status describes what Status says about the given locks.
func (c *cell) status(names []string) string {
	observer := c.client("observer")
	results, err := collect(names, func(name string) (string, error) {
		s, err := observer.Status(c.ctx, name)
		if !s.Held {
			return "free", err
		}
		holder, ticket := s.Holder, "with"
		if s.Shared {
			holder = "readers"
		}
		if s.Ticket == "" {
			ticket = "without"
		}
		return fmt.Sprintf("held by %s, %s a ticket", holder, ticket), err
	})
	c.must("Status", err)
	return distinct(results)
}

func statusFree(c *cell) string {
	h := c.client("holder").acquire()
	c.release(h)
	return c.status(h.names())
}

func statusHeld(c *cell) string { return c.status(c.client("holder").acquire().names()) }
