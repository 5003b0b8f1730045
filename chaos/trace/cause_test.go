package trace_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/trace"
)

// Two leases overlap. Explained must name a split brain as the likely cause only if the split brain was active between the
// two grants, and if the first lease had not yet expired.
func TestExplained_BlamesOverlapOnSplitBrainOnlyIfActiveBetweenGrants(t *testing.T) {
	const s = time.Second
	for name, tc := range map[string]struct {
		from, to, ttl time.Duration
		want          string
	}{
		"during the fault":  {1 * s, 9 * s, 10 * s, "split-brain of n1: the old primary and the promoted replica both granted"},
		"after the fault":   {1 * s, 2 * s, 10 * s, "the server lost the key"},
		"before the fault":  {8 * s, 9 * s, 10 * s, "the server lost the key"},
		"an expired holder": {1 * s, 9 * s, 1 * s, "expired after"},
	} {
		h := experiment.History{
			{At: tc.from, Kind: experiment.FaultBegan, Fault: experiment.SplitBrain, Node: "n1"},
			{At: tc.to, Kind: experiment.FaultEnded, Fault: experiment.SplitBrain, Node: "n1"},
		}
		for client, granted := range map[string]time.Duration{"c1": 3 * s, "c2": 5 * s} {
			h = append(h,
				experiment.Event{At: granted, Kind: experiment.AcquireInvoked, Client: client, Lease: 1, Name: "job"},
				experiment.Event{At: granted, Kind: experiment.Acquired, Client: client, Lease: 1, Name: "job", Held: true, Remaining: tc.ttl},
				experiment.Event{At: 7 * s, Kind: experiment.Observed, Client: client, Lease: 1, Name: "job", Held: true},
			)
		}
		violations := trace.Explained(judge.MutualExclusion, 0).Check(experiment.MergeHistories(h))
		if len(violations) != 1 || !strings.Contains(violations[0].Text, tc.want) {
			t.Errorf("%s: %+v, want one violation with %q", name, violations, tc.want)
		}
	}
}

// Each history has an overlap of a and b. The TTL is 2 s.
func TestExplained_BlamesServerOnlyIfNoClientMistakeExplainsOverlap(t *testing.T) {
	const (
		server, release, elapsed = "the server lost", "a release must delete", "must count the TTL"
		expired, renewal         = "expired after 2s, and", "a renewal must extend"
		overlap                  = ", 20 a released, 20 b released"
		freed                    = "0 c granted ttl=2, 3 a granted ttl=2, 4 c lost, 4.1 b granted"
	)
	for name, tc := range map[string]struct {
		rows      string
		fault     experiment.FaultKind
		from, to  float64
		want, not string
	}{
		"a renewal after the expiry":     {rows: "0 a granted ttl=2, 3 b granted, 4 a renewed ttl=9", want: expired, not: server},
		"a renewal of another's key":     {rows: "0 a granted ttl=2, 3 b granted, 4 a renewed", want: renewal},
		"a renewal in time":              {rows: "0 a granted ttl=2, 1.5 a renewed, 3 b granted, 4 a renewed", want: "had 500ms left"},
		"a renewal logged after a pause": {"0 a granted ttl=2, 3 b granted, 4 a renewed", experiment.StopClient, 0.5, 4, expired, renewal},

		"a release after a loss":            {rows: freed, want: "c lost its lease, and may have released"},
		"a loss, and then an expiry":        {rows: "0 c granted ttl=2, 3 a granted ttl=2, 4 c lost, 6 b granted", want: expired},
		"a loss after the second grant":     {rows: "0 c granted ttl=2, 3 a granted ttl=2, 4 b granted, 4.5 c lost", want: server},
		"a release and a restart":           {freed, experiment.Kill, 3.2, 3.5, release, server},
		"a release and a wipe":              {freed, experiment.Wipe, 3.5, 3.5, "the injected wipe", release},
		"a wipe that the grant has started": {freed, experiment.Wipe, 4.11, 4.11, release, "wipe"},

		"a slow first grant":           {rows: "0 a asked, 1.5 a granted ttl=2, 2.5 b granted", want: "a learned of its grant late"},
		"a slow second grant":          {rows: "0 b asked, 2.5 a granted ttl=2, 3 b granted ttl=2", want: "b learned of its grant late"},
		"a slow grant that lasts":      {rows: "0 a asked, 0.5 a granted ttl=2, 1.2 b granted", want: server},
		"a wait for a release":         {rows: "0 c granted ttl=9, 0.1 a asked, 0.2 b asked, 5 c released, 5.1 a granted ttl=2, 6 b granted ttl=2", want: server},
		"a wait for an expiry":         {rows: "0 c granted ttl=5, 0.1 a asked, 5.1 a granted ttl=2, 6 b granted", want: server},
		"a reply that was held back":   {"0 c granted, 1 c released, 4 a granted ttl=2, 4.05 b granted", experiment.CutReply, 1, 4, elapsed, "atomic"},
		"an attempt after the replies": {"0 c granted, 1 c released, 4.2 a asked, 4.3 a granted ttl=2, 5.5 b granted", experiment.CutReply, 1, 4, server, elapsed},
	} {
		h := read(t, 0, jsonLines(tc.rows+overlap)).History
		if tc.fault != "" {
			e := experiment.Event{Fault: tc.fault, Node: "n1"}
			if tc.fault == experiment.StopClient {
				e.Client, e.Node = "a", ""
			}
			events := experiment.History{e, e}
			events[0].Kind, events[0].At = experiment.FaultBegan, h[0].At+time.Duration(tc.from*float64(time.Second))
			events[1].Kind, events[1].At = experiment.FaultEnded, h[0].At+time.Duration(tc.to*float64(time.Second))
			h = experiment.MergeHistories(h, events)
		}
		violations := trace.Invariants(0)[0].Check(h)
		if len(violations) != 1 || !strings.Contains(violations[0].Text, tc.want) || tc.not != "" && strings.Contains(violations[0].Text, tc.not) {
			t.Errorf("%s: %+v, want one violation with %q and without %q", name, violations, tc.want, tc.not)
		}
	}
}
