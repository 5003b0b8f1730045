package kindspec_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlockhistory"
)

// A cell is one run of a row of the specification, for one kind of lock and one state of the nodes.
type cell struct {
	*fleet
	t    *testing.T
	kind kind
	// name is the lock's name, or the first of several names.
	name string
	// ctx is the context of all calls in the cell. In virtual time, ctx expires sooner than any lease, so no call can
	// succeed merely by waiting until the holder's lease expires.
	ctx     context.Context
	clients []*client
	// notes collects the full text of errors, which is printed if the cell's result is wrong.
	notes lines
}

func newCell(t *testing.T, f *fleet, k kind, name string) *cell {
	limit := time.Minute
	if f.inMemory() {
		limit = ttl * 3 / 4
	}
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	t.Cleanup(cancel)
	return &cell{fleet: f, t: t, kind: k, name: name, ctx: ctx}
}

// An earlyResult is a panic value that ends a cell's scenario early. play recovers it, and returns it as the cell's
// result.
type earlyResult string

// play runs the row, and returns its result.
func (c *cell) play(r row) (result string) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case earlyResult:
			result = string(p)
		default:
			panic(p)
		}
	}()
	return r.run(c)
}

// must ends the cell if a step has failed. The step and its error are then the cell's result.
func (c *cell) must(step string, err error) {
	if err != nil {
		panic(earlyResult(step + ": " + c.describe(err)))
	}
}

// describe summarizes err by the error types and sentinel errors that it matches, such as "ErrHeld".
func (c *cell) describe(err error) string {
	if err == nil {
		return "nil"
	}
	c.notes.add(err.Error())
	if config, is := errors.AsType[*redlock.ConfigError](err); is {
		return "ConfigError: " + config.Err.Error()
	}
	if _, is := errors.AsType[*redlock.QuarantineError](err); is {
		if errors.Is(err, redlock.ErrSplitVote) {
			return "QuarantineError and ErrSplitVote"
		}
		return "QuarantineError"
	}
	var names []string
	for name, target := range map[string]error{
		"DeadlineExceeded": context.DeadlineExceeded, "ErrHeld": redlock.ErrHeld, "ErrLost": redlock.ErrLost, "ErrNoQuorum": redlock.ErrNoQuorum,
	} {
		if errors.Is(err, target) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return err.Error()
	}
	slices.Sort(names)
	return strings.Join(names, " and ")
}

// names returns the names that one call of the given kind acquires.
func (c *cell) names(k kind) []string {
	names := []string{c.name}
	for i := 1; i < k.locks; i++ {
		names = append(names, fmt.Sprint(c.name, ":", i+1))
	}
	return names
}

// settle lets the in-memory nodes execute the requests that were still in flight when a call returned.
func (c *cell) settle() {
	if c.inMemory() {
		time.Sleep(3 * lateness)
	}
}

// await polls until done returns true.
func (c *cell) await(what string, done func() bool) {
	for !done() {
		c.must("waiting until "+what, c.ctx.Err())
		time.Sleep(time.Millisecond)
	}
}

// A client is a process that uses locks of one kind.
type client struct {
	*redlock.Locker
	cell  *cell
	kind  kind
	links []*link
	// hookCalls has a line with the lock's name and the hook's name for each call of a hook.
	hookCalls lines
	// history collects the log lines that the hooks of package redlockhistory write.
	history lines
}

// client returns a new client of the cell's kind, with the given holder label.
func (c *cell) client(label string, opts ...redlock.Option) *client {
	return c.clientOf(c.kind, label, opts...)
}

func (c *cell) clientOf(k kind, label string, opts ...redlock.Option) *client {
	cl := &client{cell: c, kind: k}
	c.clients = append(c.clients, cl)
	hooks := redlockhistory.Hooks(&cl.history, fmt.Sprint(label, "-", len(c.clients)), cl.recordingHooks())
	opts = append([]redlock.Option{
		redlock.WithClock(c.clock), redlock.WithTTL(ttl), redlock.WithMaxTTL(maxTTL), redlock.WithHolder(label), redlock.WithHooks(hooks),
	}, opts...)
	var err error
	if c.inMemory() {
		var nodes []quorum.Node
		for _, node := range c.nodes {
			l := &link{Node: node, owner: cl}
			cl.links, nodes = append(cl.links, l), append(nodes, l)
		}
		cl.Locker, err = redlock.NewWithNodes(nodes, opts...)
	} else {
		cl.Locker, err = redlock.Open(c.ctx, c.urls, opts...)
	}
	c.must("opening a Locker", err)
	c.t.Cleanup(func() { _ = cl.Close() }) // Close fails if a cut link keeps it from releasing a lease
	return cl
}

// rival returns a new client whose leases conflict with the cell's kind of lock.
func (c *cell) rival() *client { return c.clientOf(kindNamed(c.kind.rival), "rival") }

// acquire acquires a lock that is free.
func (cl *client) acquire() holding {
	h, err := cl.tryAcquire()
	cl.cell.must("acquiring a free lock", err)
	cl.cell.settle()
	return h
}

// occupy acquires leases until the lock can admit only left more holders, so occupy(0) fills the lock. Only a semaphore
// can need more than one lease for that.
func (cl *client) occupy(left int) (h holding) {
	for range cl.cell.kind.holders - left {
		h = append(h, cl.acquire()...)
	}
	return h
}

// release releases leases that are held.
func (c *cell) release(h holding) {
	c.must("Release", h.release(c.ctx))
	c.settle()
}

// detach detaches the leases, and returns their tickets.
func (c *cell) detach(h holding) []string {
	tickets, err := collect(h, (*redlock.Lease).Detach)
	c.must("Detach", err)
	return tickets
}

// thenFree checks that the lock is entirely free by acquiring it, or all of its permits. It returns a suffix for the
// cell's result.
func (c *cell) thenFree() string {
	c.settle()
	c.rival().occupy(0)
	return "; then free"
}

// compete makes several clients request the lock, or its last free permit, at the same moment, and returns their results.
// The first client has the cell's kind, and the others are its rivals. On in-memory nodes, their first attempts split the
// vote.
//
// prepare sets up one client, and returns the call that this client makes.
func (c *cell) compete(prepare func(*client) func() string) []string {
	taken := c.rival().occupy(1)
	clients := []*client{c.client("first")}
	for len(clients) < max(len(c.voters), 2) {
		clients = append(clients, c.rival())
	}
	var calls []func() string
	for _, cl := range clients {
		calls = append(calls, prepare(cl))
	}
	split := c.forceSplitVote(clients, taken)
	var (
		results lines
		running sync.WaitGroup
	)
	for _, call := range calls {
		running.Go(func() { results.add(call()) })
	}
	running.Wait()
	if c.inMemory() && !split.happened() {
		panic(earlyResult(fmt.Sprint("the calls did not split the vote: ", results.all())))
	}
	return results.all()
}

// oneWinner summarizes the results of competing calls. Exactly one result should equal won.
func oneWinner(results []string, won string) string {
	others := slices.DeleteFunc(slices.Clone(results), func(result string) bool { return result == won })
	times := "once"
	if n := len(results) - len(others); n != 1 {
		times = fmt.Sprint(n, " times")
	}
	return fmt.Sprintf("%s: %s; otherwise: %s", times, won, distinct(others))
}

// distinct joins the different values of a list.
func distinct(list []string) string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(list))), ", ")
}

// lines is a list of strings that several goroutines may add to.
type lines struct {
	mu   sync.Mutex
	list []string
}

func (l *lines) add(line string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.list = append(l.list, line)
}

// Write adds p as one line.
func (l *lines) Write(p []byte) (int, error) {
	l.add(string(p))
	return len(p), nil
}

func (l *lines) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.list)
}
