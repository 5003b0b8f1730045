package benchmarks

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/internal/page"
	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestWritePage_BeginsWithWarningsAndSummary(t *testing.T) {
	r := storedResults(t)
	r.Failure = "no server"
	var out strings.Builder
	testkit.Must(t, r.WritePage(&out))
	start, _, _ := strings.Cut(out.String(), "<details")
	for _, want := range []string{"These figures mean nothing", "This run is incomplete: no server", "Locks per second, 1 node, 4 callers"} {
		expect(t, strings.Contains(start, want), want+" before the first section", "none")
	}
	wantCount(t, "highlights", strings.Count(start, "<li>"), 8)
	r.Plan.Name, r.Failure = "full", ""
	wantCount(t, "warnings about a complete run of the full plan", len(r.warnings()), 0)
}

func TestSummary_NeverRanksSubjectThatHadTwoHolders(t *testing.T) {
	for name, spoil := range map[string]func(*Results){
		"hand-off": func(r *Results) {
			r.HandOff = append(r.HandOff, HandOffRun{Subject: "fake", Rounds: []lock.HandOffRound{{Overlaps: 1}}})
		},
		"slow hand-off": func(r *Results) {
			r.SlowHandOff = []HandOffRun{{Subject: "fake", Rounds: []lock.HandOffRound{{}, {Overlaps: 1}}}}
		},
		"election": func(r *Results) {
			r.Leader.Failovers[len(r.Leader.Failovers)-1].Rounds = []FailoverRound{{Gap: 1, Overlap: 1}}
		},
	} {
		r := storedResults(t)
		for _, cell := range slices.Clone(r.Load) {
			cell.Subject = "fake"
			r.Load = append(r.Load, cell)
		}
		r.Load = slices.DeleteFunc(r.Load, func(c LoadCell) bool { return c.Subject != "fake" && c.Subject != "redlock" })
		r.Leader.Failovers = append(r.Leader.Failovers, FailoverRun{Subject: "fake", Event: LeaderKilled, Rounds: []FailoverRound{{Gap: 1}}})
		section := map[bool]string{true: "leader", false: "load"}[name == "election"]
		ranked := func() bool {
			return slices.ContainsFunc(r.summary(), func(h page.Highlight) bool { return h.Section == section && h.Other.Subject == "fake" })
		}
		expect(t, ranked(), name+": a rank without an overlap", r.summary())
		spoil(r)
		expect(t, !ranked(), name+": no rank", r.summary())
		expect(t, strings.Contains(strings.Join(r.warnings(), " "), "fake is not ranked"), name+": a warning", r.warnings())
	}
}

func TestHighlight_ComparesWithBestOtherLibrary(t *testing.T) {
	figures := map[string]float64{"redlock": 5, "redlock, no token": 9, "baseline batched": 10, "redsync": 2, "redislock": 7, "failed": 0}
	names := []string{"baseline batched", "failed", "redsync", "redlock", "redlock, no token", "redislock"}
	for want, s := range map[page.Figure]scale{{Subject: "redislock", Value: "7"}: higher, {Subject: "redsync", Value: "2"}: fewer} {
		got := measure.First(highlight("load", "", s, nil, names, func(name string) (string, float64, bool) { return name, figures[name], true }))
		expect(t, got.Own == page.Figure{Subject: "redlock", Value: "5"} && got.Other == want, "redlock beside "+want.Subject, got)
	}
}

func TestProgress_NamesScenarioAndAdjustsTimeLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p progress
		all := new(Suite).scenarios(t.Context(), new(Results))
		for _, s := range all {
			expect(t, shares[s.name] > 0, "a share for "+s.name, shares)
		}
		expect(t, p.prefix() == "", "no prefix before the first scenario", p.prefix())
		p.begin("full", all, 0)
		expect(t, p.prefix() == "[1/19 load, about 60m left] ", "the usual length of the plan", p.prefix())
		time.Sleep(26 * time.Minute) // twice as long as usual
		p.begin("full", all, 1)
		expect(t, p.prefix() == "[2/19 network, about 86m left] ", "a longer estimate", p.prefix())
	})
}
