package quorumtest

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

// A Fixture is one node under test, with funcs for what the suite cannot do through the node itself. Several nodes may
// share a server, since each check uses keys of its own.
type Fixture struct {
	// Node is the node under test. Only the check of Close closes it, so the open func must close it in its cleanup too,
	// and may ignore the error.
	Node quorum.Node
	// Clock is the caller's clock, to which every NotAfter refers.
	Clock clock.Clock
	// Plant stores a key without a TTL, as an operator or another program would.
	Plant func(key, value string)
	// Wipe removes all data of the server, as FLUSHALL does. Checks that need it are skipped if
	// it is nil.
	Wipe func()
	// Spoil stores a value of another type under key, such as a list. Checks that need it are
	// skipped if it is nil.
	Spoil func(key string)
}

// An Option changes how [Conformance] runs.
type Option interface{ apply(*runner) }

// A runner runs one check in the environment that the options select.
type runner struct {
	run func(t *testing.T, check func(t *testing.T))
}

type optionFunc func(*runner)

func (f optionFunc) apply(r *runner) { f(r) }

// InBubbles runs each check, with its fixture, in its own synctest bubble, where time is simulated and a leaked goroutine
// fails the test. Use it for nodes that have no sockets.
func InBubbles() Option {
	return optionFunc(func(r *runner) { r.run = synctest.Test })
}

// outside runs a check in real time. After the cleanups of the check and its fixture it looks for goroutines that are
// left behind.
func outside(t *testing.T, check func(t *testing.T)) {
	NoLeaks(t)
	check(t)
}

// checks maps a rule that every node must follow to the check for it. The rule is the name of the subtest.
type checks map[string]func(a *client)

// given returns checks that each call setUp first, and receive its result.
func given[T any](setUp func(*client) T, rest map[string]func(T)) checks {
	all := make(checks)
	for rule, check := range rest {
		all[rule] = func(a *client) { check(setUp(a)) }
	}
	return all
}

// topics groups all checks by the name of their parent subtest.
var topics = map[string][]checks{
	"acquire": {acquireChecks}, "extend": {extendChecks}, "heal": {healChecks}, "handover": {handOverChecks},
	"release": {releaseChecks}, "inspect": {inspectChecks}, "bytes": {byteChecks}, "announcements": {announceChecks},
	"token": {tokenChecks, heldTokenChecks, badTokenChecks}, "guard": {guardChecks, badGuardChecks},
	"time": {timeChecks}, "limit": {limitChecks}, "batch": {batchChecks}, "node": {nodeChecks},
	"shared": {sharedChecks, priorityChecks},
}

// Conformance checks that a node implements the [quorum.Node] contract, with one subtest per rule. open is called once per
// subtest, and must register its own cleanup.
func Conformance(t *testing.T, open func(t *testing.T) Fixture, opts ...Option) {
	r := runner{run: outside}
	for _, o := range opts {
		o.apply(&r)
	}
	for _, topic := range slices.Sorted(maps.Keys(topics)) {
		t.Run(topic, func(t *testing.T) {
			for _, group := range topics[topic] {
				r.all(t, group, open)
			}
		})
	}
}

// all runs a group of checks, in a stable order.
func (r runner) all(t *testing.T, group checks, open func(t *testing.T) Fixture) {
	for _, rule := range slices.Sorted(maps.Keys(group)) {
		t.Run(rule, func(t *testing.T) {
			r.run(t, func(t *testing.T) { group[rule](newClient(t, open(t))) })
		})
	}
}
