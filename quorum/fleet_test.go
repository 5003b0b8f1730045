package quorum_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

const (
	ms  = time.Millisecond
	sec = time.Second
	key = "invoice:42"
)

// terms are the default lock parameters of these tests. If the nodes reply instantly, a claim with these terms is valid for
// the duration given by the constant validity.
var terms = quorum.Terms{TTL: 10 * sec, MinValidity: 5 * sec, Timeout: 500 * ms}

const validity = 10*sec - clock.Granularity

// inBubble runs test in virtual time, and fails it if a goroutine leaks.
func inBubble(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	synctest.Test(t, test)
}

// inBubbles runs test for each case, in virtual time.
func inBubbles[C any](t *testing.T, cases map[string]C, test func(t *testing.T, tc C)) {
	t.Helper()
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) { inBubble(t, func(t *testing.T) { test(t, tc) }) })
	}
}

// onFleet runs test in virtual time, on a fleet of n nodes.
func onFleet(t *testing.T, n int, test func(t *testing.T, f *fleet)) {
	t.Helper()
	inBubble(t, func(t *testing.T) { test(t, newFleet(t, n)) })
}

// A fleet is an engine on in-memory nodes, each wrapped in a tap that records its requests.
type fleet struct {
	*quorum.Engine
	t     *testing.T
	clock clock.Clock
	nodes []*memnode.Node
	taps  []*tap
}

// newFleet returns a fleet of n nodes, named mem-1, mem-2 and so on. The engine is closed when the test ends.
func newFleet(t *testing.T, n int, configure ...func(*quorum.Config)) *fleet {
	t.Helper()
	f := &fleet{t: t, clock: clock.Process()}
	nodes := make([]quorum.Node, n)
	for i := range nodes {
		f.nodes = append(f.nodes, memnode.New(fmt.Sprintf("mem-%d", i+1), f.clock))
		f.taps = append(f.taps, &tap{Node: f.nodes[i], clock: f.clock})
		nodes[i] = f.taps[i]
	}
	f.Engine = newEngine(t, nodes, f.clock, configure...)
	return f
}

func newEngine(t *testing.T, nodes []quorum.Node, clk clock.Clock, configure ...func(*quorum.Config)) *quorum.Engine {
	t.Helper()
	cfg := quorum.Config{Clock: clk}
	for _, c := range configure {
		c(&cfg)
	}
	e, err := quorum.NewEngine(nodes, cfg)
	if err != nil {
		t.Fatalf("NewEngine: %v", err)
	}
	t.Cleanup(func() {
		if err := e.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	})
	return e
}

func withVotes(n int) func(*quorum.Config) { return func(c *quorum.Config) { c.Votes = n } }

func withObserver(o quorum.Observer) func(*quorum.Config) {
	return func(c *quorum.Config) { c.Observer = o }
}

// acquire acquires key, fails the test on an error, and waits until every node has received the request.
func (f *fleet) acquire(value string) *quorum.Claim {
	f.t.Helper()
	claim := f.mustClaim(f.Acquire(f.t.Context(), key, value, terms))
	synctest.Wait()
	return claim
}

// mustClaim returns the claim, or fails the test if err is not nil.
func (f *fleet) mustClaim(claim *quorum.Claim, err error) *quorum.Claim {
	f.t.Helper()
	testkit.Must(f.t, err)
	return claim
}

// extend renews a claim, fails the test on an error, and waits until every node has received the request.
func (f *fleet) extend(claim *quorum.Claim) {
	f.t.Helper()
	testkit.Must(f.t, claim.Extend(f.t.Context()))
	synctest.Wait()
}

// acquireFails calls Acquire, and returns the MissError that it must fail with.
func (f *fleet) acquireFails(value string, terms quorum.Terms) *quorum.MissError {
	f.t.Helper()
	claim, err := f.Acquire(f.t.Context(), key, value, terms)
	return wantMiss(f.t, claim, err)
}

func wantMiss(t *testing.T, claim *quorum.Claim, err error) *quorum.MissError {
	t.Helper()
	var miss *quorum.MissError
	if !errors.As(err, &miss) || claim != nil {
		t.Fatalf("claim %v, error %v, want no claim and a MissError", claim, err)
	}
	return miss
}

// release releases a claim, and fails the test on an error.
func (f *fleet) release(claim *quorum.Claim) {
	f.t.Helper()
	testkit.Must(f.t, claim.Release(f.t.Context(), 0))
}

// values lists each node's value for key, with "-" for a node that has none.
func (f *fleet) values() string {
	values := make([]string, len(f.nodes))
	for i, node := range f.nodes {
		values[i] = "-"
		for _, h := range node.Keys() {
			if h.Key == key {
				values[i] = h.Value
			}
		}
	}
	return strings.Join(values, " ")
}

func (f *fleet) wantValues(want, when string) {
	f.t.Helper()
	synctest.Wait() // let the events of the current instant finish
	if got := f.values(); got != want {
		f.t.Errorf("%s, the nodes have the values %q, want %q", when, got, want)
	}
}

// remainingTTL returns the TTL of key on node i, counted from 1.
func (f *fleet) remainingTTL(i int) time.Duration {
	for _, h := range f.nodes[i-1].Keys() {
		if h.Key == key {
			return h.Remaining
		}
	}
	return 0
}

// now is the time since the fleet was made.
func (f *fleet) now() time.Duration { return time.Duration(f.clock.Now()) }

// sleepUntil sleeps until the given time after the fleet's creation.
func (f *fleet) sleepUntil(at time.Duration) {
	f.t.Helper()
	if at < f.now() {
		f.t.Fatalf("the time is %v, past %v", f.now(), at)
	}
	time.Sleep(at - f.now())
	synctest.Wait()
}

// each calls do for each of the nodes listed in which, counted from 1.
func (f *fleet) each(do func(n *memnode.Node), which ...int) {
	for _, i := range which {
		do(f.nodes[i-1])
	}
}

func validUntil(c *quorum.Claim) time.Duration { return time.Duration(c.ValidUntil()) }

func wantValidUntil(t *testing.T, c *quorum.Claim, want time.Duration, when string) {
	t.Helper()
	if got := validUntil(c); got != want {
		t.Errorf("%s, the claim is valid until %v, want %v", when, got, want)
	}
}

// A tap wraps a node, records its requests, and can delay them or replace the answers.
type tap struct {
	quorum.Node
	clock clock.Clock

	mu     sync.Mutex
	asks   []*asked
	closes int
	ahead  func(ctx context.Context, op quorum.Op)                    // runs before the node is asked
	behind func(ctx context.Context, op quorum.Op)                    // runs before the answer is given
	answer func(ctx context.Context, ops []quorum.Op) []quorum.Answer // answers instead of the node
	named  func()                                                     // runs when the node is asked for its name
}

// An asked records one operation that a node received.
type asked struct {
	op        quorum.Op
	from, to  clock.Instant // when the request and its answer arrived; to is Forever until the answer has arrived
	got       quorum.Answer
	remaining time.Duration // time until the context's deadline when the request was made
}

func (p *tap) Ask(ctx context.Context, ops []quorum.Op) []quorum.Answer {
	p.mu.Lock()
	ahead, behind, answer := p.ahead, p.behind, p.answer
	records := make([]*asked, len(ops))
	deadline, _ := ctx.Deadline()
	for i, op := range ops {
		records[i] = &asked{op: op, from: p.clock.Now(), to: clock.Forever, remaining: time.Until(deadline)}
	}
	p.asks = append(p.asks, records...)
	p.mu.Unlock()

	if answer == nil {
		answer = p.Node.Ask
	}
	if ahead != nil {
		ahead(ctx, ops[0])
	}
	answers := answer(ctx, ops)
	if behind != nil {
		behind(ctx, ops[0])
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	for i, r := range records {
		r.to = p.clock.Now()
		if i < len(answers) {
			r.got = answers[i]
		}
	}
	return answers
}

func (p *tap) Name() string {
	p.mu.Lock()
	named := p.named
	p.mu.Unlock()
	if named != nil {
		named()
	}
	return p.Node.Name()
}

func (p *tap) Close() error {
	p.mu.Lock()
	p.closes++
	p.mu.Unlock()
	return p.Node.Close()
}

// asked returns a copy of the recorded operations of the given kinds. Without arguments, it returns all operations.
func (p *tap) asked(kinds ...quorum.Kind) []asked {
	p.mu.Lock()
	defer p.mu.Unlock()
	var list []asked
	for _, r := range p.asks {
		if len(kinds) == 0 || slices.Contains(kinds, r.op.Kind) {
			list = append(list, *r)
		}
	}
	return list
}

// wantAsked checks the sequence of operations that each node received, such as "acquire release". An empty or missing
// string skips that node.
func (f *fleet) wantAsked(want ...string) {
	f.t.Helper()
	synctest.Wait()
	for i, w := range want {
		if got := f.taps[i].kinds(); w != "" && got != w {
			f.t.Fatalf("node %d was asked to %s, want %s", i+1, got, w)
		}
	}
}

// kinds lists the kinds of the operations that the node received, in order, as in "acquire release".
func (p *tap) kinds() string {
	var text []string
	for _, r := range p.asked() {
		text = append(text, r.op.Kind.String())
	}
	return strings.Join(text, " ")
}

func (p *tap) set(change func(p *tap)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change(p)
}

// reply makes node i, counted from 1, answer each operation by calling the function how. That function can call ask to
// forward the operation to the real node.
func (f *fleet) reply(i int, how func(op quorum.Op, ask func() quorum.Answer) quorum.Answer) {
	f.taps[i-1].set(func(p *tap) {
		p.answer = func(ctx context.Context, ops []quorum.Op) []quorum.Answer {
			answers := make([]quorum.Answer, len(ops))
			for j, op := range ops {
				answers[j] = how(op, func() quorum.Answer { return p.Node.Ask(ctx, ops[j:j+1])[0] })
			}
			return answers
		}
	})
}

// delayOnly delays requests of one kind by d before they reach the node.
func (p *tap) delayOnly(kind quorum.Kind, d time.Duration) {
	p.set(func(p *tap) { p.ahead = pauseAt(kind, d) })
}

// delayAnswersOnly delays the replies to one kind of request by d.
func (p *tap) delayAnswersOnly(kind quorum.Kind, d time.Duration) {
	p.set(func(p *tap) { p.behind = pauseAt(kind, d) })
}

func pauseAt(kind quorum.Kind, d time.Duration) func(context.Context, quorum.Op) {
	return func(ctx context.Context, op quorum.Op) {
		if op.Kind == kind {
			select {
			case <-time.After(d):
			case <-ctx.Done():
			}
		}
	}
}

// wantSerial fails the test if two operations of one claim were ever in flight on one node at the same time.
func (f *fleet) wantSerial() {
	f.t.Helper()
	synctest.Wait()
	for i, p := range f.taps {
		last := make(map[string]asked)
		for _, a := range p.asked() {
			before, found := last[a.op.Value]
			if found && a.op.Value != "" && a.from < before.to && before.from != a.from {
				f.t.Errorf("node %d was asked to %v %s at %v, while its %v, asked at %v, was under way until %v",
					i+1, a.op.Kind, a.op.Value, time.Duration(a.from), before.op.Kind, time.Duration(before.from), time.Duration(before.to))
			}
			last[a.op.Value] = a
		}
	}
}
