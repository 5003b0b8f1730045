package quorumtest_test

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// A mutant wraps a correct node, and violates one rule of the Node contract.
type mutant struct {
	*memnode.Node
	mutation
}

// A mutation changes a correct node's requests, answers or announcements. Each field may be nil.
type mutation struct {
	before func(n *memnode.Node, op *quorum.Op)                  // changes the request
	after  func(n *memnode.Node, op quorum.Op, a *quorum.Answer) // changes the answer
	listen func(n *memnode.Node, key string, tell func(quorum.Announcement)) (stop func())
}

func (m mutant) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	answers := make([]quorum.Answer, len(batch))
	for i, op := range batch {
		asked := op
		if m.before != nil {
			m.before(m.Node, &asked)
		}
		answers[i] = m.Node.Ask(ctx, []quorum.Op{asked})[0]
		if m.after != nil {
			m.after(m.Node, op, &answers[i])
		}
	}
	return answers
}

func (m mutant) Announcements(key, waiter string, tell func(quorum.Announcement)) (stop func()) {
	if m.listen == nil {
		return m.Node.Announcements(key, waiter, tell)
	}
	return m.listen(m.Node, key, tell)
}

// asking changes the requests of one kind, or of every kind if kind is 0.
func asking(kind quorum.Kind, change func(n *memnode.Node, op *quorum.Op)) mutation {
	return mutation{before: func(n *memnode.Node, op *quorum.Op) {
		if kind == 0 || op.Kind == kind {
			change(n, op)
		}
	}}
}

// answering changes the answers with the given operation kind and verdict. A zero kind or verdict matches all.
func answering(kind quorum.Kind, verdict quorum.Verdict, change func(n *memnode.Node, op quorum.Op, a *quorum.Answer)) mutation {
	return mutation{after: func(n *memnode.Node, op quorum.Op, a *quorum.Answer) {
		if (kind == 0 || op.Kind == kind) && (verdict == 0 || a.Verdict == verdict) {
			change(n, op, a)
		}
	}}
}

// announcing delivers only the announcements for which passes returns true.
func announcing(passes func(quorum.Announcement) bool) mutation {
	return mutation{listen: func(n *memnode.Node, key string, tell func(quorum.Announcement)) (stop func()) {
		return n.Announcements(key, "", func(a quorum.Announcement) {
			if passes(a) {
				tell(a)
			}
		})
	}}
}

// holder returns the node's entry for key.
func holder(n *memnode.Node, key string) memnode.Held {
	for _, held := range n.Keys() {
		if held.Key == key {
			return held
		}
	}
	return memnode.Held{}
}

// execute runs one extra operation on the node.
func execute(n *memnode.Node, op quorum.Op) quorum.Answer {
	return n.Ask(context.Background(), []quorum.Op{op})[0]
}

// addWaiter queues op's waiter for a key that is held.
func addWaiter(n *memnode.Node, op quorum.Op) {
	execute(n, quorum.Op{Kind: quorum.Acquire, Key: op.Key, Value: "nobody's", TTL: time.Minute, Waiter: op.Waiter})
}

// raise increases the fencing counter of a held key by the given amount, and returns the new counter.
func raise(n *memnode.Node, key string, by uint64) uint64 {
	op := quorum.Op{Kind: quorum.Raise, Key: key, Value: holder(n, key).Value, Token: 1, MaxTTL: time.Millisecond}
	if op.Value == "" {
		return 0
	}
	op.Token = execute(n, op).Token + by
	return execute(n, op).Token
}

func raiseByOne(n *memnode.Node, op quorum.Op, _ *quorum.Answer) { raise(n, op.Key, 1) }

// mutants are the faulty nodes that the conformance suite must reject. None is redundant: the set of checks that one mutant
// fails is never a subset of the checks that another mutant fails.
var mutants = map[string]mutation{
	"an acquire steals":                    asking(quorum.Acquire, func(n *memnode.Node, op *quorum.Op) { n.Put(op.Key, op.Value, op.TTL) }),
	"an extend shortens":                   asking(quorum.Extend, func(_ *memnode.Node, op *quorum.Op) { op.Kind = quorum.Release }),
	"a release forgets its TTL":            asking(quorum.Release, func(_ *memnode.Node, op *quorum.Op) { op.TTL = 0 }),
	"a release takes any value":            asking(quorum.Release, func(n *memnode.Node, op *quorum.Op) { n.Put(op.Key, op.Value, time.Hour) }),
	"a release does not queue its waiter":  asking(quorum.Release, func(_ *memnode.Node, op *quorum.Op) { op.Waiter = nil }),
	"a heal issues a token":                asking(quorum.Heal, func(_ *memnode.Node, op *quorum.Op) { op.Kind = quorum.Acquire }),
	"a hand-over ignores NotAfter":         asking(quorum.HandOver, func(_ *memnode.Node, op *quorum.Op) { op.NotAfter = 0 }),
	"a hand-over leaves its waiter queued": asking(quorum.HandOver, func(_ *memnode.Node, op *quorum.Op) { op.Waiter = nil }),
	"every grant announces":                asking(quorum.Acquire, func(_ *memnode.Node, op *quorum.Op) { op.Announce = true }),
	"NotAfter is ignored":                  asking(0, func(_ *memnode.Node, op *quorum.Op) { op.NotAfter = 0 }),
	"values end at a NUL":                  asking(0, func(_ *memnode.Node, op *quorum.Op) { op.Value, _, _ = strings.Cut(op.Value, "\x00") }),
	"fractions are rounded down":           asking(0, func(_ *memnode.Node, op *quorum.Op) { op.TTL = op.TTL.Truncate(time.Millisecond) }),
	"hints are not taken":                  asking(0, func(_ *memnode.Node, op *quorum.Op) { op.TokenHint = min(op.TokenHint, 1) }),
	"too large tokens are cut":             asking(0, func(_ *memnode.Node, op *quorum.Op) { op.Token = min(op.Token, quorum.MaxToken-1) }),
	"a release with a TTL only extends": asking(quorum.Release, func(_ *memnode.Node, op *quorum.Op) {
		if op.TTL > 0 {
			op.Kind = quorum.Extend
		}
	}),
	"an inspection extends": asking(quorum.Inspect, func(_ *memnode.Node, op *quorum.Op) {
		if op.TTL > 0 {
			op.Kind = quorum.Extend
		}
	}),
	"an own value without a TTL gets one": asking(0, func(n *memnode.Node, op *quorum.Op) {
		if held := holder(n, op.Key); held.Value == op.Value && held.Remaining == quorum.NoExpiry {
			n.Put(op.Key, op.Value, time.Hour)
		}
	}),
	"a hand-over steals": asking(quorum.HandOver, func(n *memnode.Node, op *quorum.Op) {
		if op.Value != "" && op.Next != op.Value {
			n.Put(op.Key, op.Value, op.TTL)
		}
	}),
	"a hand-over keeps the rest of the TTL": asking(quorum.HandOver, func(n *memnode.Node, op *quorum.Op) {
		if held := holder(n, op.Key); held.Value == op.Value {
			op.TTL = held.Remaining
		}
	}),
	"a hand-over is no vote the second time": asking(quorum.HandOver, func(n *memnode.Node, op *quorum.Op) {
		if op.Next != "" && holder(n, op.Key).Value == op.Next {
			op.Kind = quorum.Inspect
		}
	}),
	"a raise steals": asking(quorum.Raise, func(n *memnode.Node, op *quorum.Op) {
		if held := holder(n, op.Key); held.Value != "" && op.Value != "" {
			op.Value = held.Value
		}
	}),
	"a raise creates": asking(quorum.Raise, func(n *memnode.Node, op *quorum.Op) {
		if holder(n, op.Key).Value == "" && op.Value != "" {
			n.Put(op.Key, op.Value, time.Minute)
		}
	}),
	"invalid waiter IDs are accepted": asking(0, func(_ *memnode.Node, op *quorum.Op) {
		if op.Waiter != nil && strings.ContainsAny(op.Waiter.ID, " \n") {
			op.Waiter = &quorum.Waiter{ID: "any"}
		}
	}),
	"waiters get no token": asking(0, func(_ *memnode.Node, op *quorum.Op) {
		if op.Waiter != nil {
			op.TokenHint = 0
		}
	}),
	"a release queues its waiter too early": asking(quorum.Release, func(n *memnode.Node, op *quorum.Op) {
		if op.Announce && op.Waiter != nil {
			addWaiter(n, *op)
			op.Waiter = nil
		}
	}),
	"a renewed waiter loses its position": asking(quorum.Acquire, func(n *memnode.Node, op *quorum.Op) {
		if held := holder(n, op.Key); op.Waiter != nil && held.Value != "" {
			n.Put(op.Key, op.Value, time.Hour)
			execute(n, quorum.Op{Kind: quorum.Acquire, Key: op.Key, Value: op.Value, TTL: time.Minute, Waiter: op.Waiter}) // removes the old queue entry
			n.Put(op.Key, held.Value, held.Remaining)
		}
	}),

	"answers have no holder": answering(0, 0, func(_ *memnode.Node, _ quorum.Op, a *quorum.Answer) { a.Holder = "" }),
	"the node's clock stands still": answering(0, 0, func(_ *memnode.Node, _ quorum.Op, a *quorum.Answer) {
		a.NodeTime = min(a.NodeTime, 30*365*24*time.Hour)
	}),
	"no expiry is a long one":       answering(0, 0, func(_ *memnode.Node, _ quorum.Op, a *quorum.Answer) { a.Remaining = min(a.Remaining, 24*time.Hour) }),
	"answers say that nobody waits": answering(0, 0, func(_ *memnode.Node, _ quorum.Op, a *quorum.Answer) { a.Waiting = false }),
	"answers say that others wait":  answering(0, quorum.Mine, func(_ *memnode.Node, _ quorum.Op, a *quorum.Answer) { a.Waiting = true }),
	"grants have no token":          answering(0, 0, func(_ *memnode.Node, _ quorum.Op, a *quorum.Answer) { a.Token = 0 }),
	"tokens repeat":                 answering(0, 0, func(_ *memnode.Node, _ quorum.Op, a *quorum.Answer) { a.Token &^= 1 }),
	"tokens are rounded to 14 digits": answering(0, 0, func(_ *memnode.Node, _ quorum.Op, a *quorum.Answer) {
		a.Token -= a.Token % (1 + a.Token/100_000_000_000_000)
	}),
	"a raise says what it was asked for": answering(quorum.Raise, quorum.Mine, func(_ *memnode.Node, op quorum.Op, a *quorum.Answer) { a.Token = op.Token }),
	"a raise goes one further":           answering(quorum.Raise, quorum.Mine, raiseByOne),
	"refused raises are carried out":     answering(quorum.Raise, quorum.Other, raiseByOne),
	"late operations consume a token":    answering(0, quorum.Late, raiseByOne),
	"NotAfter applies to extensions": answering(quorum.Extend, 0, func(_ *memnode.Node, op quorum.Op, a *quorum.Answer) {
		if op.NotAfter != 0 {
			*a = quorum.Answer{Verdict: quorum.Late, NodeTime: a.NodeTime}
		}
	}),
	"NotAfter applies to raises": answering(quorum.Raise, 0, func(n *memnode.Node, op quorum.Op, a *quorum.Answer) {
		if op.NotAfter != 0 {
			*a = quorum.Answer{Verdict: quorum.Late, NodeTime: n.Time()}
		}
	}),
	"a raise lengthens": answering(quorum.Raise, 0, func(n *memnode.Node, op quorum.Op, _ *quorum.Answer) {
		if op.TTL > 0 {
			op.Kind = quorum.Extend
			execute(n, op)
		}
	}),
	"a hint from the future is believed": answering(0, quorum.Mine, func(n *memnode.Node, op quorum.Op, a *quorum.Answer) {
		if op.WantsToken() && op.TokenHint > a.Token {
			a.Token = raise(n, op.Key, op.TokenHint-a.Token)
		}
	}),
	"a failed acquire leaves its key": answering(quorum.Acquire, 0, func(n *memnode.Node, op quorum.Op, a *quorum.Answer) {
		if !a.Answered() && holder(n, op.Key).Value == "" && op.WantsToken() && op.TokenHint < quorum.MaxToken && op.MaxTTL >= time.Millisecond {
			n.Put(op.Key, op.Value, op.TTL)
		}
	}),
	"a failed hand-over leaves its key": answering(quorum.HandOver, 0, func(n *memnode.Node, op quorum.Op, a *quorum.Answer) {
		if !a.Answered() && holder(n, op.Key).Value == op.Value && op.WantsToken() && op.TokenHint < quorum.MaxToken {
			n.Put(op.Key, op.Next, op.TTL)
		}
	}),
	"a release that keeps the key announces": answering(quorum.Release, quorum.Mine, func(n *memnode.Node, op quorum.Op, _ *quorum.Answer) {
		if op.TTL > 0 && op.Announce {
			op.TTL = 0
			execute(n, op)
			n.Put(op.Key, op.Value, time.Hour)
		}
	}),
	"a refused release queues its waiter": answering(quorum.Release, quorum.Other, func(n *memnode.Node, op quorum.Op, _ *quorum.Answer) {
		if op.Waiter != nil {
			addWaiter(n, op)
		}
	}),
	"a successful waiter stays queued": answering(quorum.Acquire, quorum.Mine, func(n *memnode.Node, op quorum.Op, _ *quorum.Answer) {
		if op.Waiter != nil {
			addWaiter(n, op)
		}
	}),
	"a late acquire queues its waiter": answering(0, quorum.Late, func(n *memnode.Node, op quorum.Op, _ *quorum.Answer) {
		if op.Waiter != nil {
			addWaiter(n, op)
		}
	}),
	"a hand-over dequeues another waiter": answering(quorum.HandOver, quorum.Mine, func(n *memnode.Node, op quorum.Op, a *quorum.Answer) {
		if a.Waiting {
			execute(n, quorum.Op{Kind: quorum.Release, Key: op.Key, Value: op.Next, Announce: true})
			n.Put(op.Key, op.Next, op.TTL)
		}
	}),

	"Listening is never announced": announcing(func(a quorum.Announcement) bool { return a.Kind != quorum.Listening }),
	"grants are not announced":     announcing(func(a quorum.Announcement) bool { return a.Kind != quorum.Taken }),
	"stopping a listener has no effect": {listen: func(n *memnode.Node, key string, tell func(quorum.Announcement)) func() {
		n.Announcements(key, "", tell)
		return func() {}
	}},
	"listeners hear trimmed keys": {listen: func(n *memnode.Node, key string, tell func(quorum.Announcement)) func() {
		return n.Announcements(strings.Trim(key, "\x00 "), "", tell)
	}},
	"listeners hear a neighbour too": {listen: func(n *memnode.Node, key string, tell func(quorum.Announcement)) func() {
		stop := n.Announcements(key, "", tell)
		quiet := announcing(func(a quorum.Announcement) bool { return a.Kind != quorum.Listening }).listen(n, key+"\x00", tell)
		return func() { quiet(); stop() }
	}},
}

// sharing makes all keys use one fencing counter.
func sharing() mutation {
	last := uint64(0)
	return mutation{
		before: func(n *memnode.Node, op *quorum.Op) {
			if op.WantsToken() && op.TokenHint < quorum.MaxToken && holder(n, op.Key).Value == "" {
				op.TokenHint = max(op.TokenHint, last+1)
			}
		},
		after: func(_ *memnode.Node, _ quorum.Op, a *quorum.Answer) {
			last = min(max(last, a.Token), quorum.MaxToken-2)
		},
	}
}

// A batchMutant violates a rule that concerns a whole Ask call instead of one operation.
type batchMutant struct {
	*memnode.Node
	ask func(ctx context.Context, n *memnode.Node, batch []quorum.Op) []quorum.Answer
}

func (c batchMutant) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	return c.ask(ctx, c.Node, batch)
}

// everyMutant maps each mutant's name to a function that builds it from a correct node.
func everyMutant() map[string]func(*memnode.Node) quorum.Node {
	all := map[string]func(*memnode.Node) quorum.Node{
		"keys share a counter": func(n *memnode.Node) quorum.Node { return mutant{n, sharing()} },
		"an ended context is ignored": func(n *memnode.Node) quorum.Node {
			return batchMutant{n, func(_ context.Context, n *memnode.Node, batch []quorum.Op) []quorum.Answer {
				return n.Ask(context.Background(), batch)
			}}
		},
		"large batches are cut": func(n *memnode.Node) quorum.Node {
			return batchMutant{n, func(ctx context.Context, n *memnode.Node, batch []quorum.Op) []quorum.Answer {
				return n.Ask(ctx, batch[:min(len(batch), 100)])
			}}
		},
	}
	for name, how := range mutants {
		all[name] = func(n *memnode.Node) quorum.Node { return mutant{n, how} }
	}
	return all
}

// judged names the environment variable that makes the test binary run the conformance suite on the mutants. Each of those
// runs is expected to fail.
const judged = "QUORUMTEST_MUTANTS"

// The suite runs in a child process, so that its expected failures do not fail this test.
func TestConformance_RejectsEveryFaultyNode(t *testing.T) {
	if testing.Short() {
		t.Skip("make simulate runs it, without the race detector")
	}
	if os.Getenv(judged) != "" {
		for name, change := range everyMutant() {
			t.Run(strings.ReplaceAll(name, " ", "_"), func(t *testing.T) { judge(t, change) })
		}
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestConformance_RejectsEveryFaultyNode$")
	cmd.Env = append(os.Environ(), judged+"=1")
	out, _ := cmd.CombinedOutput() // the child is expected to fail
	for name := range everyMutant() {
		if verdict := "--- FAIL: TestConformance_RejectsEveryFaultyNode/" + strings.ReplaceAll(name, " ", "_") + " "; !strings.Contains(string(out), verdict) {
			t.Errorf("the faulty node %q passes the suite, want a failure", name)
		}
	}
	if t.Failed() {
		t.Logf("output:\n%s", out)
	}
}

func judge(t *testing.T, change func(*memnode.Node) quorum.Node) {
	quorumtest.Conformance(t, func(t *testing.T) quorumtest.Fixture {
		clk := clock.Process()
		node := memnode.New("mem-1", clk)
		t.Cleanup(func() { node.Close() })
		return quorumtest.Fixture{
			Node: change(node), Clock: clk, Wipe: node.Wipe,
			Plant: func(key, value string) { node.Put(key, value, 0) },
		}
	}, quorumtest.InBubbles())
}
