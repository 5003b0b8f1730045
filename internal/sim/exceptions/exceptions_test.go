package exceptions

import (
	"log/slog"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/internal/sim/seeds"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

func TestMain(m *testing.M) {
	logging.Disable() // the faults cause errors
	slog.SetDefault(slog.New(slog.DiscardHandler))
	os.Exit(quorumtest.LeakFree(m))
}

// TestSimulation in package chaos runs more seeds.
func TestProfiles_ViolateNoRule(t *testing.T) {
	for _, p := range Profiles() {
		t.Run(p.Name, func(t *testing.T) { p.Test(t, seeds.Selected(t, 2)) })
	}
}

// A history feeds events to the judge of three open nodes.
type history struct{ *judge }

// set lets a client, or a fault, store a key on some nodes. An empty value deletes the key.
func (h history) set(client int, key, value string, ttl time.Duration, nodes ...int) {
	after := fakeredis.State{}
	if value != "" {
		after = fakeredis.State{Exists: true, Value: value, Expires: time.Duration(time.Now().Add(ttl).UnixNano())}
	}
	for _, i := range nodes {
		h.changed(i, fakeredis.Execution{Client: client, Key: key, Before: h.nodes[i].keys[key], After: after})
	}
}

func (h history) promise(owner string, d time.Duration, keys ...string) {
	h.promised(promise{owner: owner, keys: keys, until: time.Now().Add(d)}, len(keys))
}

// runJobTwice grants a lock again two seconds into a hold of a minute, whose first TTL is one second.
func (h history) runJobTwice(mayEnd, lost bool) {
	first := &hold{until: time.Now().Add(time.Minute), certain: time.Now().Add(time.Second), mayEnd: mayEnd}
	h.holdBegan(lockName, first)
	time.Sleep(2 * time.Second)
	h.holdBegan(lockName, new(hold))
	h.holdEnded(first, lost)
}

// A correct lock never triggers the checks, so these histories show that each can fail, and where its limit is.
func TestJudge_ReportsExactlyTheBrokenRules(t *testing.T) {
	const fault, second, permit = -1, time.Second, lockName + ":permit:1"
	for name, c := range map[string]struct {
		play func(h history)
		want []Rule
	}{
		"a takeover that keeps the expiry": {func(h history) { h.set(1, lockName, "b.ann", 2*second, 0) }, nil},
		"a takeover that lowers it":        {func(h history) { h.set(1, lockName, "b.ann", second, 0) }, []Rule{KeepsExpiry}},
		"a promise that a majority keeps":  {func(h history) { h.promise("ann", 2*second, lockName) }, nil},
		"a longer promise":                 {func(h history) { h.promise("ann", 3*second, lockName) }, []Rule{TruePromise}},
		"a promise for another slot":       {func(h history) { h.promise("ann", second, permit) }, []Rule{TruePromise}},
		"two promises on one slot": {func(h history) {
			h.promise("ann", second, lockName, permit)
			h.nodes[0].open = false
			h.nodes[0].longest[ownedKey{lockName, "bob"}] = time.Now().Add(second)
			h.set(fault, lockName, "b.bob", second, 2)
			h.promise("bob", second, lockName, permit)
		}, []Rule{TruePromise}},
		"an opening after a lost key has expired": {func(h history) {
			h.set(fault, lockName, "", 0, 0)
			time.Sleep(2 * second)
			h.checkOpening(0, "")
		}, nil},
		"an earlier opening": {func(h history) {
			h.set(fault, lockName, "", 0, 0)
			h.checkOpening(0, "")
		}, []Rule{SafeOpening}},
		"a new list during a promise": {func(h history) {
			h.promise("ann", second, lockName)
			h.reconfigured([]int{2}, nil)
		}, []Rule{SafeOpening}},
		"a removed node that is open":         {func(h history) { h.reconfigured([]int{2}, []int{0}) }, []Rule{EndsOldList}},
		"a read-only command that opens":      {func(h history) { h.checkObserver(0, nil, false) }, []Rule{ReadOnly}},
		"a read-only command that takes over": {func(h history) { h.set(observerClient, lockName, "b.ann", 2*second, 0) }, []Rule{ReadOnly}},
		"a lost hold that needs renewals":     {func(h history) { h.runJobTwice(true, true) }, nil},
		"such a hold, with no reported loss":  {func(h history) { h.runJobTwice(true, false) }, []Rule{KeepsHold}},
		"a lost hold that needs none":         {func(h history) { h.runJobTwice(false, true) }, []Rule{KeepsHold}},
		"a repeated token": {func(h history) {
			h.issued(lockName, 7, time.Now(), "")
			time.Sleep(second)
			h.issued(lockName, 7, time.Now(), "")
		}, []Rule{OrderedTokens}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := history{newJudge(3)}
				h.list = upTo(3)
				for _, n := range h.nodes {
					n.open = true
				}
				h.set(0, lockName, "a.ann", 2*second, 0, 1)
				c.play(h)
				var got []Rule
				for _, v := range h.report.Violations {
					got = append(got, v.Rule)
				}
				if !slices.Equal(got, c.want) {
					t.Errorf("got violations of %v, want %v:\n%s", got, c.want, h.report.Explain())
				}
			})
		})
	}
}
