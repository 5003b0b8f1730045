package grouprules

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

func TestNeeded_MakesMajorityWithPrimary(t *testing.T) {
	for declared, want := range []int{0, 1, 1, 2, 2, 3} {
		if got := Needed(declared); got != want {
			t.Errorf("Needed(%d) = %d, want %d", declared, got, want)
		}
	}
}

func TestPlan_ConfirmsWhatCallersRelyOn(t *testing.T) {
	const ms = time.Millisecond
	type request struct {
		kind    quorum.Kind
		timeout time.Duration
	}
	waits := func(timeout time.Duration) Plan {
		return Plan{ChecksTerm: true, Needed: 2, Replicas: 2, Timeout: timeout}
	}
	for name, tc := range map[string]struct {
		batch []request
		want  Plan
	}{
		"a release needs nothing":            {[]request{{quorum.Release, 500 * ms}}, Plan{}},
		"a call of guard.lua needs its term": {[]request{{quorum.Hello, 500 * ms}}, Plan{ChecksTerm: true}},
		"a grant before a release":           {[]request{{quorum.Acquire, 500 * ms}, {quorum.Release, 700 * ms}}, waits(500 * ms)},
		"the longest timeout counts":         {[]request{{quorum.Extend, 600 * ms}, {quorum.Acquire, 100 * ms}}, waits(600 * ms)},
		"WAIT gets at least 50 ms":           {[]request{{quorum.Extend, 0}}, waits(50 * ms)},
		"WAIT gets at most 800 ms":           {[]request{{quorum.Extend, time.Second}}, waits(800 * ms)},
	} {
		var got Plan
		for _, r := range tc.batch {
			got = got.With(&quorum.Op{Kind: r.kind}, r.timeout, Check{Needed: 2})
		}
		if got != tc.want {
			t.Errorf("%s: the plan is %+v, want %+v", name, got, tc.want)
		}
	}
	want := Plan{ChecksTerm: true, Needed: 2, Replicas: 3, Timeout: 50 * ms, ForCanary: true}
	if got := waits(time.Second).WithCanary(Check{Needed: 2, Working: 3}); got != want {
		t.Errorf("after a canary, the plan is %+v, want %+v", got, want)
	}
}

// fate describes what the outcome means for the first execution of op.
func fate(o Outcome, op quorum.Op) string {
	op.Guard = new(quorum.Guard)
	action, _ := o.Apply(&op, Executed, History{})
	return [...]string{Count: "counts", CountInOrder: "counts", Resend: "resent", Fail: "fails"}[action]
}

func TestJudge_CountsOnlyConfirmedBatchesOfOneTerm(t *testing.T) {
	type batch struct {
		Plan
		Confirmation
		before Check
	}
	for name, tc := range map[string]struct {
		change         func(b *batch)
		grant, renewal string
	}{
		"confirmed in one term":           {func(*batch) {}, "counts", "counts"},
		"one acknowledgement too few":     {func(b *batch) { b.Acknowledged = 1 }, "fails", "fails"},
		"too few in the time of a canary": {func(b *batch) { b.Acknowledged, b.ForCanary = 1, true }, "resent", "resent"},
		"WAIT has failed":                 {func(b *batch) { b.WaitErr = errors.New("NOPERM") }, "fails", "fails"},
		"the term check has failed":       {func(b *batch) { b.CheckErr = errors.New("READONLY") }, "fails", "fails"},
		"term.lua was not cached":         {func(b *batch) { b.CheckErr = errors.New("NOSCRIPT no") }, "resent", "resent"},
		"another term":                    {func(b *batch) { b.After.ID = "other" }, "resent", "resent"},
		"more replicas than declared":     {func(b *batch) { b.After.Members = 4 }, "fails", "fails"},
		"replicas have left since":        {func(b *batch) { b.After.Online = 1 }, "fails", "fails"},
		"a term is pending":               {func(b *batch) { b.After.Pending = quorum.TermReconnection }, "resent", "counts"},
		"a term was pending":              {func(b *batch) { b.before.Pending = quorum.TermReconnection }, "resent", "counts"},
		"pending and unconfirmed":         {func(b *batch) { b.After.Pending, b.Acknowledged = quorum.TermReconnection, 1 }, "fails", "fails"},
	} {
		t.Run(name, func(t *testing.T) {
			check := Check{Term: quorum.Term{ID: "term"}, Needed: 2, Online: 3, Members: 3, Working: 3}
			b := batch{Plan{ChecksTerm: true, Needed: 2, Replicas: 2}, Confirmation{Acknowledged: 2, After: check}, check}
			tc.change(&b)
			o := Judge(b.Plan, b.before, &b.Confirmation, 3)
			for kind, want := range map[quorum.Kind]string{quorum.Acquire: tc.grant, quorum.Extend: tc.renewal, quorum.Release: "counts"} {
				if got := fate(o, quorum.Op{Kind: kind}); got != want {
					t.Errorf("%v: %s, want %s", kind, got, want)
				}
			}
			if refusal := o.Refusal(); (refusal == nil) != (tc.grant == "counts") {
				t.Errorf("the refusal is %v, although a grant %s", refusal, tc.grant)
			}
			if got := o.ResendsGuardCall(History{}); got != (tc.grant == "resent") {
				t.Errorf("a call of guard.lua is resent: %v, although a grant %s", got, tc.grant)
			}
		})
	}
}

func TestApply_ConsidersEarlierExecutions(t *testing.T) {
	retry, once := Outcome{Retry: true}, History{}.Retried()
	for name, tc := range map[string]struct {
		outcome Outcome
		kind    quorum.Kind
		result  Result
		history History
		want    Action
		err     error
	}{
		"a first refusal needs no confirmation": {retry, quorum.Acquire, Refused, History{}, Count, nil},
		"an error needs no confirmation":        {retry, quorum.Acquire, Errored, once, Count, nil},
		"a refusal after a new term":            {Outcome{}, quorum.Acquire, Refused, once, Fail, ErrNewTerm},
		"a refusal after a rejected call":       {Outcome{}, quorum.Acquire, Refused, History{MayHaveStored: true}, Fail, ErrRefusedAgain},
		"a refused read has stored nothing":     {Outcome{}, quorum.Inspect, Refused, once, Count, nil},
		"a release keeps its order":             {retry, quorum.Release, Executed, History{}, CountInOrder, nil},
		"the last retry":                        {retry, quorum.Extend, Executed, once.Retried(), Resend, nil},
		"no retry is left":                      {retry, quorum.Extend, Executed, once.Retried().Retried(), Fail, ErrNewTerm},
	} {
		if got, err := tc.outcome.Apply(&quorum.Op{Kind: tc.kind}, tc.result, tc.history); got != tc.want || !errors.Is(err, tc.err) {
			t.Errorf("%s: action %d with error %v, want %d with %v", name, got, err, tc.want, tc.err)
		}
	}
}

func TestRefusal_AdvisesToDeclareEveryListedReplica(t *testing.T) {
	err, _ := errors.AsType[*ReplicasError](Check{Members: 3, Online: 4, Duplicates: 1}.Refusal(2))
	const want = "declare replicas=5 in all clients, plus any replicas that are down"
	if advice := err.Advice(2); !strings.Contains(advice, want) {
		t.Errorf("the advice is %q, want %q", advice, want)
	}
}
