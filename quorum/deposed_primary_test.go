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

// A deposed primary has been replaced in a failover, but still replies. These tests check that the engine does not rely on
// its stale replies. A term identifies one server's time as the primary.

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

func TestRuleOut_TrustsTheFirstReplyOnlyWithinOneTerm(t *testing.T) {
	type testCase struct {
		// firstTerm is the term of the plain Inspect, which finds no key. All later answers are from the term "current".
		firstTerm string
		// guarded is the verdict of the guarded Inspect. Quarantined means that the quarantine has elapsed, but no client
		// has opened the node yet.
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

func TestOpening_TakesNoTokenFloorFromADeposedPrimary(t *testing.T) {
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
		_, err := e.Acquire(t.Context(), key, "value", terms) // notices that the quarantine has elapsed, and opens the node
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
