package rules

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/internal/nodeclock"
)

const second = clock.Instant(time.Second)

// The claim has a TTL of 10 s and a grace of 2 s. The node has promised to keep the key until second 110, and has returned the
// counter 7. The request is sent at second 105. The allowance for drift is 1 s.
func TestEvidence_RecordsWhatReplyProves(t *testing.T) {
	const ttl, grace = 10 * time.Second, 2 * time.Second
	drift := clock.Drift{Step: time.Second - clock.Granularity}
	for name, tc := range map[string]struct {
		kind        Kind
		lifetime    time.Duration
		reply       Reply
		duplicate   bool
		wantUntil   clock.Instant
		wantCounter uint64
	}{
		"a promise counts from the request, less drift and grace": {Extend, 12 * time.Second, Reply{Verdict: Mine}, false, 114 * second, 7},
		"an extension may ask for more than the TTL":              {Extend, 22 * time.Second, Reply{Verdict: Mine}, false, 124 * second, 7},
		"a takeover counts for at most the TTL":                   {HandOver, 22 * time.Second, Reply{Verdict: Mine}, false, 114 * second, 7},
		"a shorter promise does not replace a longer one":         {Extend, 4 * time.Second, Reply{Verdict: Mine}, false, 110 * second, 7},
		"a greater counter is kept":                               {Acquire, 12 * time.Second, Reply{Verdict: Mine, Counter: 9}, false, 114 * second, 9},
		"a raise promises nothing":                                {Raise, 12 * time.Second, Reply{Verdict: Mine, Counter: 9}, false, 110 * second, 9},
		"a second address of a server promises nothing":           {Extend, 12 * time.Second, Reply{Verdict: Mine}, true, 110 * second, 7},
		"a missing reply changes nothing":                         {Extend, 12 * time.Second, Reply{Verdict: Failed, Counter: 9}, false, 110 * second, 7},
		"a late request changes nothing":                          {Heal, 12 * time.Second, Reply{Verdict: Late}, false, 110 * second, 7},
		"a missing key ends the promise":                          {Extend, 12 * time.Second, Reply{Verdict: Free}, false, clock.Never, 7},
		"another value ends the promise":                          {Raise, 0, Reply{Verdict: Other}, false, clock.Never, 7},
		"a quarantine ends the promise":                           {Heal, 12 * time.Second, Reply{Verdict: Quarantined}, false, clock.Never, 7},
	} {
		t.Run(name, func(t *testing.T) {
			node, e := nodeclock.New(0), NoEvidence
			e.Record(Request{Kind: Acquire, Sent: 101 * second, Lifetime: ttl + grace}, Reply{Verdict: Mine, Counter: 7}, Source{Clock: &node, Drift: drift}, ttl, grace)
			e.Record(Request{Kind: tc.kind, Sent: 105 * second, Lifetime: tc.lifetime}, tc.reply, Source{&node, drift, tc.duplicate}, ttl, grace)
			if until := e.Until(&node); until != tc.wantUntil || e.Counter != tc.wantCounter || e.Promised() != (until != clock.Never) {
				t.Errorf("promise until %v, counter %d; want %v and %d", time.Duration(until), e.Counter, time.Duration(tc.wantUntil), tc.wantCounter)
			}
		})
	}
}

// The node promises at second 100 to keep the key for 10 s. One second later, its clock has advanced by 4 s.
func TestEvidence_PromiseEndsEarlierIfNodeClockRunsAhead(t *testing.T) {
	for name, overtaken := range map[string]bool{"after the reply": false, "in a reply that has overtaken the promise": true} {
		node, e := nodeclock.New(0), NoEvidence
		node.Learn(nodeclock.Sample{Sent: 100 * second, Received: 100 * second, Node: time.Hour})
		step := func() {
			node.Learn(nodeclock.Sample{Sent: 101 * second, Received: 101 * second, Node: time.Hour + 4*time.Second})
		}
		if overtaken {
			step()
		}
		e.Record(Request{Kind: Acquire, Sent: 100 * second, Lifetime: 10 * time.Second}, Reply{Verdict: Mine, NodeTime: time.Hour}, Source{Clock: &node}, 10*time.Second, 0)
		step()
		if got, want := e.Until(&node), (107 * second).Add(-clock.Granularity); got != want {
			t.Errorf("%s: promise until %v, want %v", name, time.Duration(got), time.Duration(want))
		}
	}
}

func TestValidUntil_IsLastInstantWithEnoughPromises(t *testing.T) {
	promises := []clock.Instant{30, clock.Never, 50, 10, 40}
	for need, want := range map[int]clock.Instant{3: 30, 4: 10, 5: clock.Never, 6: clock.Never, 0: clock.Never} {
		if got := ValidUntil(promises, need); got != want {
			t.Errorf("with %d promises: valid until %d, want %d", need, got, want)
		}
	}
}

func TestIsUsable_NeedsSomeAndEnoughValidity(t *testing.T) {
	for _, tc := range []struct {
		left, minValidity time.Duration
		want              bool
	}{{5, 5, true}, {1, 0, true}, {4, 5, false}, {0, 0, false}, {-1, -2, false}} {
		if got := IsUsable(tc.left, tc.minValidity); got != tc.want {
			t.Errorf("%+v: got %v", tc, got)
		}
	}
}

// The request's deadline is 10, and the claim is valid until 20.
func TestRequest_LateRepliesThatDoNotCount(t *testing.T) {
	for name, tc := range map[string]struct {
		request    Request
		replicated bool
		now        clock.Instant
		tooLate    bool
	}{
		"a heal before its deadline":                       {Request{Kind: Heal}, false, 9, false},
		"a heal at its deadline":                           {Request{Kind: Heal}, false, 10, true},
		"an acquire, whose promise counts from its start":  {Request{Kind: Acquire}, true, 30, false},
		"a renewal of an expired claim on a single server": {Request{Kind: Extend}, false, 30, false},
		"a renewal of a valid claim on a group":            {Request{Kind: Extend}, true, 19, false},
		"a renewal of an expired claim on a group":         {Request{Kind: Extend}, true, 20, true},
		"the extension that resumes a value on a group":    {Request{Kind: Extend, Resumes: true}, true, 20, false},
	} {
		q := tc.request
		q.NotAfter = 10
		if got := q.HealedTooLate(tc.now) || q.RenewedTooLate(tc.replicated, tc.now, 20); got != tc.tooLate {
			t.Errorf("%s: too late = %v, want %v", name, got, tc.tooLate)
		}
	}
}
