package kindspec_test

// This file has the scenarios for hooks, Stats and the history.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/chaos/trace"
	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock"
)

// An activity is what a client does before a cell looks at the client's hooks, Stats or history.
type activity func(*cell, *client)

func extendAndRelease(c *cell, cl *client) {
	h := cl.acquire()
	c.must("Extend", h.extend(c.ctx))
	c.release(h)
}

func refusal(c *cell, cl *client) {
	c.rival().occupy(0)
	if _, err := cl.tryAcquire(); !errors.Is(err, redlock.ErrHeld) {
		panic(earlyResult("TryAcquire: " + c.describe(err)))
	}
}

func loss(c *cell, cl *client) {
	h := cl.acquire()
	c.must("Extend", h.extend(c.ctx))
	c.forceRelease(h)
	if err := h.extend(c.ctx); c.describe(err) != "ErrLost" {
		panic(earlyResult("Extend: " + c.describe(err)))
	}
}

func detachAndResume(c *cell, cl *client) { c.release(cl.mustResume(c.detach(cl.acquire()))) }

func detachAndRecover(c *cell, cl *client) {
	c.detach(cl.acquire())
	c.release(cl.mustRecover())
}

// perform runs an activity with a new client, and returns that client once all its hooks have run.
func (c *cell) perform(act activity) *client {
	cl := c.client("worker")
	act(c, cl)
	c.must("Close", cl.Close())
	return cl
}

// recordingHooks returns hooks that add their calls to cl.hookCalls.
func (cl *client) recordingHooks() redlock.Hooks {
	record := func(lock, hook string) { cl.hookCalls.add(lock + " " + hook) }
	hooks := quietHooks()
	hooks.Acquired = func(e redlock.AcquiredEvent) { record(e.Name, "Acquired") }
	hooks.Resumed = func(e redlock.ResumedEvent) { record(e.Name, "Resumed") }
	hooks.Held = func(e redlock.HeldEvent) { record(e.Name, "Held") }
	hooks.Split = func(e redlock.SplitEvent) { record(e.Name, "Split") }
	hooks.Renewed = func(e redlock.RenewedEvent) { record(e.Name, "Renewed") }
	hooks.Lost = func(e redlock.LostEvent) { record(e.Name, "Lost") }
	hooks.Released = func(e redlock.ReleasedEvent) {
		switch {
		case e.Err != nil:
			record(e.Name, "Released("+cl.cell.describe(e.Err)+")")
		case e.Detached:
			record(e.Name, "Detached")
		default:
			record(e.Name, "Released")
		}
	}
	return hooks
}

// eventsByLock has the events of each lock, in order.
type eventsByLock map[string][]string

// String lists the events of each lock. Locks with the same events are listed once.
func (events eventsByLock) String() string {
	var sequences []string
	for _, lock := range slices.Sorted(maps.Keys(events)) {
		sequences = append(sequences, strings.Join(events[lock], " "))
	}
	return strings.Join(slices.Compact(sequences), ", ")
}

func hooksAfter(act activity) func(*cell) string {
	return func(c *cell) string {
		events := make(eventsByLock)
		for _, call := range c.perform(act).hookCalls.all() {
			lock, hook, _ := strings.Cut(call, " ")
			events[lock] = append(events[lock], hook)
		}
		return events.String()
	}
}

// statsAfter lists the counters of leases and of failed attempts that are not 0.
func statsAfter(act activity) func(*cell) string {
	return func(c *cell) string {
		s := c.perform(act).Stats()
		var counters []string
		for _, counter := range []struct {
			name  string
			value uint64
		}{
			{"Acquired", s.Acquired},
			{"AcquiredShared", s.AcquiredShared},
			{"Renewed", s.Renewed},
			{"Released", s.Released},
			{"Lost", s.Lost},
			{"MissedHeld", s.MissedHeld},
			{"MissedSplit", s.MissedSplit},
			{"MissedQuarantined", s.MissedQuarantined},
		} {
			if counter.value > 0 {
				counters = append(counters, fmt.Sprint(counter.name, " ", counter.value))
			}
		}
		return strings.Join(counters, ", ")
	}
}

// A node counts as down after several requests in a row have failed or timed out.
func statsOfNodes(c *cell) string {
	cl := c.client("worker")
	for range 4 {
		if c.release(cl.acquire()); c.inMemory() {
			time.Sleep(2 * time.Second)
		}
	}
	down, quarantined := 0, 0
	for _, node := range cl.Stats().Nodes {
		if node.Down {
			down++
		}
		if node.Quarantined {
			quarantined++
		}
	}
	return fmt.Sprintf("%d down, %d in quarantine", down, quarantined)
}

// judge lists the logged events of the clients in the order of their times, followed by the verdict of redlock-chaos judge.
func (c *cell) judge(clients ...*client) string {
	type entry struct {
		Time        time.Time
		Event, Lock string
	}
	var (
		entries []entry
		files   []trace.File
	)
	for i, cl := range clients {
		logged := cl.history.all()
		for _, line := range logged {
			var e entry
			c.must("reading the history", json.Unmarshal([]byte(line), &e))
			c.notes.add(strings.TrimSpace(line))
			entries = append(entries, e)
		}
		files = append(files, trace.File{Name: fmt.Sprint("client-", i+1), Text: strings.NewReader(strings.Join(logged, ""))})
	}
	slices.SortStableFunc(entries, func(a, b entry) int { return a.Time.Compare(b.Time) })
	events := make(eventsByLock)
	for _, e := range entries {
		events[e.Lock] = append(events[e.Lock], e.Event)
	}
	history, err := trace.Scan(0, files...)
	c.must("reading the history", err)
	return fmt.Sprintf("%v: %s", events, describeVerdict(history.Verdict(time.Time{})))
}

func describeVerdict(v *trace.Verdict) string {
	if v.OK() {
		return "ok"
	}
	var problems []string
	for _, findings := range v.Groups {
		problems = append(problems, string(findings.First[0].What))
	}
	for _, fault := range v.Faults {
		problems = append(problems, fault.Rule)
	}
	if v.Lacking != "" {
		problems = append(problems, v.Lacking)
	}
	return distinct(problems)
}

func historyAfter(act activity) func(*cell) string {
	return func(c *cell) string { return c.judge(c.perform(act)) }
}

// A stallingClock jumps ahead once a lease has ended. For code that first reads the wall clock and then this clock, the
// jump looks as if the goroutine had been preempted between the two readings.
type stallingClock struct {
	clock.Clock
	lease atomic.Pointer[context.Context]
}

func (c *stallingClock) Now() clock.Instant {
	if ctx := c.lease.Load(); ctx != nil && (*ctx).Err() != nil {
		return c.Clock.Now().Add(10 * lateness)
	}
	return c.Clock.Now()
}

func historyOfStalledRelease(c *cell) string {
	stalling := &stallingClock{Clock: c.clock}
	cl := c.client("worker", redlock.WithClock(stalling))
	h := cl.acquire()
	stalling.lease.Store(new(h[0].Context()))
	c.release(h)
	return c.judge(cl)
}

func historyOfWorkersInTurn(c *cell) string {
	server, first, second := c.client("server"), c.client("worker"), c.client("worker")
	tickets := c.detach(server.acquire())
	tickets = c.detach(first.mustResume(tickets))
	c.release(second.mustResume(tickets))
	return c.judge(server, first, second)
}

func historyOfWorkersAtOnce(c *cell) string {
	server, first, second := c.client("server"), c.client("worker"), c.client("worker")
	tickets := c.detach(server.acquire())
	both := slices.Concat(first.mustResume(tickets), second.mustResume(tickets))
	time.Sleep(lateness) // both workers hold the lock during this time
	c.release(both)
	return c.judge(server, first, second)
}
