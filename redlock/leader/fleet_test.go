package leader_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/leader"
)

const (
	role = "planner"
	ttl  = 3 * time.Second

	// handOver is the maximum time without a leader after a leader has resigned.
	handOver = 150 * time.Millisecond
)

// A fleet is a set of nodes in memory that share a virtual clock.
type fleet struct {
	t     *testing.T
	clock clock.Clock
	nodes []*memnode.Node
}

// withFleet runs a test with a fleet of five nodes, in virtual time.
func withFleet(t *testing.T, test func(t *testing.T, f *fleet)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := &fleet{t: t, clock: clock.Process()}
		for i := range 5 {
			f.nodes = append(f.nodes, memnode.New(fmt.Sprintf("mem-%d", i+1), f.clock))
		}
		test(t, f)
	})
}

// each calls do for the first n nodes.
func (f *fleet) each(n int, do func(*memnode.Node)) {
	for _, node := range f.nodes[:n] {
		do(node)
	}
}

// A process simulates one client process of the fleet. The test can cut it off from all nodes.
type process struct {
	*redlock.Locker
	f    *fleet
	name string
	cut  *atomic.Bool
}

// A nodeConn is one process's connection to a shared node. The test can cut it.
type nodeConn struct {
	*memnode.Conn
	cut *atomic.Bool
}

// Send drops the requests of a process that is cut off.
func (c nodeConn) Send(op quorum.Op, deadline time.Time, to quorum.Receiver) {
	if !c.cut.Load() {
		c.Conn.Send(op, deadline, to)
		return
	}
	time.AfterFunc(time.Until(deadline), func() { to.Receive(quorum.Answer{Err: context.DeadlineExceeded}) })
}

// Ask drops the requests of a process that is cut off.
func (c nodeConn) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	if !c.cut.Load() {
		return c.Conn.Ask(ctx, batch)
	}
	<-ctx.Done()
	answers := make([]quorum.Answer, len(batch))
	for i := range answers {
		answers[i].Err = ctx.Err()
	}
	return answers
}

// process returns a new simulated process with its own Locker, which is closed at the end of the test.
func (f *fleet) process(name string, opts ...redlock.Option) process {
	f.t.Helper()
	p := process{f: f, name: name, cut: new(atomic.Bool)}
	nodes := make([]quorum.Node, len(f.nodes))
	for i, node := range f.nodes {
		nodes[i] = nodeConn{node.Connect(), p.cut}
	}
	opts = append([]redlock.Option{redlock.WithClock(f.clock), redlock.WithTTL(ttl), redlock.WithHolder(name)}, opts...)
	var err error
	if p.Locker, err = redlock.NewWithNodes(nodes, opts...); err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { _ = p.Locker.Close() })
	return p
}

// elector returns an Elector that is not running yet. It is closed at the end of the test.
func (p process) elector(opts ...leader.Option) *leader.Elector {
	p.f.t.Helper()
	e, err := leader.New(p.Locker, role, opts...)
	testkit.Must(p.f.t, err)
	p.f.t.Cleanup(func() { _ = e.Close() })
	return e
}

// run runs an Elector until the end of the test. The test fails if Run ends for any other reason.
func run(t *testing.T, e *leader.Elector, lead func(context.Context, leader.Term) error) {
	t.Helper()
	done := make(chan error, 1)
	go func() { done <- e.Run(t.Context(), lead) }()
	t.Cleanup(func() {
		_ = e.Close()
		if err := <-done; !errors.Is(err, leader.ErrClosed) && !errors.Is(err, context.Canceled) {
			t.Errorf("Run: %v, want the end of the test as its only reason", err)
		}
	})
}

// A termRecord is a term in a history.
type termRecord struct {
	process    string
	token      uint64
	start, end time.Time // when the term's context was created and canceled
	returned   time.Time // when the work returned
	cause      error
}

// A history records the terms of all leaders.
type history struct {
	mu    sync.Mutex
	terms []*termRecord
}

// work returns a leader function for the named process. That function records the term in h, and then calls lead. If lead
// is nil, it waits for the end of the term instead.
func (h *history) work(process string, lead func(context.Context, leader.Term) error) func(context.Context, leader.Term) error {
	if lead == nil {
		lead = leader.Idle
	}
	return func(ctx context.Context, term leader.Term) error {
		r := &termRecord{process: process, token: term.Token, start: time.Now()}
		h.update(func() { h.terms = append(h.terms, r) })
		over := make(chan struct{})
		end := func() { h.update(func() { r.end, r.cause = time.Now(), context.Cause(ctx) }) }
		stop := context.AfterFunc(ctx, func() {
			end()
			close(over)
		})
		err := lead(ctx, term)
		if !stop() {
			<-over
		} else if ctx.Err() != nil {
			end() // the work returned before AfterFunc ran
		}
		h.update(func() {
			if r.returned = time.Now(); r.end.IsZero() {
				r.end = r.returned
			}
		})
		return err
	}
}

func (h *history) update(change func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	change()
}

// all returns the terms so far, in the order in which they started.
func (h *history) all() []termRecord {
	h.mu.Lock()
	defer h.mu.Unlock()
	list := make([]termRecord, len(h.terms))
	for i, r := range h.terms {
		list[i] = *r
	}
	return list
}

// latest returns the term that started last.
func (h *history) latest(t *testing.T) termRecord {
	t.Helper()
	all := h.all()
	if len(all) == 0 {
		t.Fatal("nobody has led yet")
	}
	return all[len(all)-1]
}

// overlaps counts two kinds of violations: terms that started before an earlier term's context was canceled, and terms
// whose fencing token is not greater than that of the previous term.
func overlaps(terms []termRecord) (overlaps, tokens int) {
	for i, r := range terms {
		for _, earlier := range terms[:i] {
			if earlier.end.IsZero() || r.start.Before(earlier.end) {
				overlaps++
			}
		}
		if i > 0 && r.token <= terms[i-1].token {
			tokens++
		}
	}
	return overlaps, tokens
}

// check fails the test if two terms overlap or a token does not increase.
func (h *history) check(t *testing.T) {
	t.Helper()
	all := h.all()
	if two, tokens := overlaps(all); two != 0 || tokens != 0 {
		t.Errorf("of %d terms, %d began while another leader led, and %d have no greater token than the one before",
			len(all), two, tokens)
		for _, r := range all[:min(len(all), 10)] {
			t.Logf("%s: token %d, from %v to %v, %v", r.process, r.token, r.start, r.end, r.cause)
		}
	}
}

// awaitIdle waits until all goroutines are blocked, without advancing the virtual time.
func awaitIdle() { synctest.Wait() }

// sleep advances the virtual time.
func sleep(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func wantIs(t *testing.T, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: error %v, want one that is %v", what, err, want)
	}
}

// wantWithin fails the test unless the duration is in [least, most].
func wantWithin(t *testing.T, what string, got, least, most time.Duration) {
	t.Helper()
	if got < least || got > most {
		t.Errorf("%s: %v, want from %v to %v", what, got, least, most)
	}
}
