package quorum_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A deposed primary is a server that was replaced in a failover, but still replies as if it were the primary. These tests
// check that the engine does not rely on the stale replies of such a server. A term is the period in which one server is the
// primary, and each term has an ID.

// A scriptedGroup is a replicated node that answers with a function.
type scriptedGroup struct {
	name   string
	answer func(quorum.Op) quorum.Answer
}

func (g scriptedGroup) Name() string   { return g.name }
func (scriptedGroup) Close() error     { return nil }
func (scriptedGroup) Replicated() bool { return true }

func (g scriptedGroup) Ask(_ context.Context, batch []quorum.Op) (answers []quorum.Answer) {
	for _, op := range batch {
		answer := g.answer(op)
		answer.NodeTime = time.Hour
		answers = append(answers, answer)
	}
	return answers
}

func engineOnGroups(t *testing.T, groups ...quorum.Node) *quorum.Engine {
	t.Helper()
	return newEngine(t, groups, clock.Process(), func(c *quorum.Config) {
		c.Guard = &quorum.GuardRules{Guard: &quorum.Guard{MaxTTL: terms.TTL, Size: len(groups)}}
	})
}

func TestRuleOut_DoesNotReportLockFreeOnDeposedPrimarysReplyAlone(t *testing.T) {
	type testCase struct {
		// firstTerm is the term ID in the reply to the first, unguarded Inspect, which finds no key. All later replies carry
		// the term ID "current".
		firstTerm string
		// guarded is the verdict of the second Inspect, which RuleOut sends with the restart guard enabled. Here,
		// Quarantined means that the quarantine period has elapsed, but no client has marked the node as open yet.
		guarded  quorum.Verdict
		wantFree bool
	}
	inBubbles(t, map[string]testCase{
		"acquired after the first reply":         {"current", quorum.Other, true},
		"held on the new primary":                {"deposed", quorum.Other, false},
		"free on the new primary too":            {"deposed", quorum.Free, true},
		"the quarantine is over":                 {"current", quorum.Quarantined, true},
		"the new primary has not shown its keys": {"deposed", quorum.Quarantined, false},
	}, func(t *testing.T, tc testCase) {
		state := func(term string) *quorum.GuardState {
			return &quorum.GuardState{RunID: term, Opened: true, Open: tc.guarded != quorum.Quarantined, Term: quorum.Term{ID: term}}
		}
		e := engineOnGroups(t, scriptedGroup{"group", func(op quorum.Op) quorum.Answer {
			switch {
			case op.Kind == quorum.Hello:
				return quorum.Answer{Verdict: quorum.Mine, Guard: state("current")}
			case op.Guarded:
				return quorum.Answer{Verdict: tc.guarded, Holder: "holder", Guard: state("current")}
			}
			return quorum.Answer{Verdict: quorum.Free, Guard: state(tc.firstTerm)}
		}})
		replies, err := e.Inspect(t.Context(), key, sec)
		testkit.Must(t, err)
		if err := e.RuleOut(t.Context(), key, sec, replies, func(value string) string { return value }); (err == nil) != tc.wantFree {
			t.Errorf("RuleOut returned %v, want the lock to be free: %v", err, tc.wantFree)
		}
	})
}

func TestEndOfQuarantine_DoesNotTrustFencingCounterOfDeposedPrimary(t *testing.T) {
	const counter = 700
	type testCase struct{ deposed, bootstrap bool }
	inBubbles(t, map[string]testCase{
		"both others are confirmed":            {false, false},
		"one other is deposed":                 {true, false},
		"Bootstrap, both others are confirmed": {false, true},
		"Bootstrap, one other is deposed":      {true, true},
	}, func(t *testing.T, tc testCase) {
		floors := make(chan uint64, 1)
		restarted := scriptedGroup{"restarted", func(op quorum.Op) quorum.Answer {
			if op.Kind == quorum.Open && len(floors) == 0 {
				floors <- op.Opening.Floor
			}
			answer := quorum.Answer{Verdict: quorum.Mine, Guard: &quorum.GuardState{RunID: "restarted", Opened: true, Open: len(floors) > 0}}
			if op.Kind == quorum.Acquire {
				answer.Verdict = quorum.Quarantined
			}
			return answer
		}}
		open := func(name string, deposed bool) scriptedGroup {
			return scriptedGroup{name, func(op quorum.Op) quorum.Answer {
				state := &quorum.GuardState{RunID: name, Opened: true, Open: true, MaxCounter: counter}
				if deposed && op.Confirmed {
					state.Refusal = errors.New("no replica has confirmed")
				}
				return quorum.Answer{Verdict: quorum.Mine, Guard: state}
			}}
		}
		e := engineOnGroups(t, restarted, open("second", false), open("third", tc.deposed))
		if tc.bootstrap {
			testkit.Must(t, e.Bootstrap(t.Context(), true))
		}
		// Acquire notices that the quarantine period has elapsed, and makes the engine open the node.
		_, err := e.Acquire(t.Context(), key, "value", terms)
		testkit.Must(t, err)
		synctest.Wait()
		if len(floors) == 0 {
			t.Fatal("the node was not opened")
		}
		if floor := <-floors; (floor > counter) != tc.deposed {
			t.Errorf("token floor = %d, want the other nodes' counter %d, or a larger floor from the clock if one is deposed", floor, counter)
		}
	})
}
