package trace_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/trace"
)

func TestVerdict_AcceptsResumedLeasesUnlessTheyOverlap(t *testing.T) {
	// Each event is a time in seconds, a client, the event's name and a token.
	const detached = "1 server granted 7, 2 server released 0, "
	tests := map[string]struct {
		events string
		want   trace.Fact
	}{
		"another process resumes":                {events: detached + "3 a resumed 7, 4 a released 0, 5 b granted 8, 6 b released 0"},
		"the same process resumes":               {events: detached + "3 server resumed 7, 4 server valid 7, 5 server released 7"},
		"one worker resumes twice":               {events: detached + "3 a resumed 7, 4 a released 0, 4 a resumed 7, 5 a released 0"},
		"resumed within one instant":             {events: detached + "3 a resumed 7, 3 a released 0, 3 a resumed 7, 3 a released 0"},
		"the grant is not logged":                {events: "3 a resumed 7, 4 a released 0, 5 b resumed 7, 6 b released 0"},
		"two workers at once":                    {detached + "3 a resumed 7, 4 b resumed 7, 5 a released 0, 6 b released 0", trace.HeldTwice},
		"the first holder keeps using the lease": {"1 server granted 7, 2 a resumed 7, 3 server valid 0, 4 a released 0", trace.HeldTwice},
		"a grant repeats the token":              {detached + "3 a resumed 7, 4 a released 0, 5 b granted 7, 6 b released 0", trace.TokenFell},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			var log strings.Builder
			for event := range strings.SplitSeq(tc.events, ", ") {
				f := strings.Fields(event)
				fmt.Fprintf(&log, `{"time":"02:00:0%s.001","client":%q,"event":%q,"lock":"job","token":%s,"ttl":10}`+"\n", f[0], f[1], f[2], f[3])
			}
			history, err := trace.Read(0, trace.File{Name: "log", Text: strings.NewReader(log.String())})
			if err != nil {
				t.Fatal(err)
			}
			verdict := history.Verdict(time.Time{})
			var got trace.Fact
			if len(verdict.Groups) > 0 {
				got = verdict.Groups[0].First[0].What
			}
			if got != tc.want || verdict.OK() != (tc.want == "") || len(verdict.Faults) > 0 {
				t.Errorf("verdict %+v, want %q", verdict, tc.want)
			}
			overlaps, tokens := judge.MutualExclusion.Check(history.History), judge.TokensIncrease.Check(history.History)
			if (len(overlaps) > 0) != (tc.want == trace.HeldTwice) || (len(tokens) > 0) != (tc.want == trace.TokenFell) {
				t.Errorf("package judge finds %v and %v, want %q", overlaps, tokens, tc.want)
			}
		})
	}
}
