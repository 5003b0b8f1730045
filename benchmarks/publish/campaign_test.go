package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/campaign"
	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// changedCampaign returns a file with a campaign in which every scenario has passed, after change has edited it. The first
// scenario is "kill".
func changedCampaign(t *testing.T, change func(*campaign.Results)) string {
	t.Helper()
	results := &campaign.Results{Seed: 7, For: 22 * time.Second, Took: 23 * time.Minute, Machine: map[string]string{"revision": "abc1234", "cores": "2"}}
	for _, name := range campaign.Names() {
		results.Runs = append(results.Runs, campaign.Run{
			Scenario: name,
			Report: judge.Report{
				Covered:  experiment.Coverage{Acquired: 1000},
				Verdicts: []judge.Verdict{{Invariant: judge.MutualExclusion.Name}},
			},
			Phases: []campaign.Phase{{P99: 5 * time.Millisecond}, {P99: 12 * time.Millisecond}, {}},
		})
	}
	results.Runs[0].Availability = campaign.Availability{Attempts: 2000, Within: 1999}
	change(results)
	var text strings.Builder
	testkit.Must(t, results.WriteJSON(&text))
	path := filepath.Join(t.TempDir(), "results.json")
	testkit.Must(t, os.WriteFile(path, []byte(text.String()), 0o600))
	return path
}

func TestGenerate_WritesFiguresOfNewCampaign(t *testing.T) {
	files, err := generate(root, runs{campaign: changedCampaign(t, func(r *campaign.Results) {
		r.Runs[0].Report.Covered.Faults = map[experiment.FaultKind]int{"kill": 3}
		r.Runs[1].Report.Covered.Faults = map[experiment.FaultKind]int{"kill": 1, "wipe": 1}
		r.Runs[1].Report.Verdicts[0].MustBreak, r.Runs[1].Report.Verdicts[0].Total = true, 6
	})})
	testkit.Must(t, err)
	page := strings.ReplaceAll(files[chaosReadmeFile], "\u00a0", " ")
	for _, want := range []string{
		"`make chaos CHAOS_FOR=22s SEED=7` at commit `abc1234`",
		"under 2 kinds of fault",
		"except in the 1 scenario that",
		"| 1,999 of 2,000 |",
		"| 12 ms to 12 ms |",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("%s lacks %q", chaosReadmeFile, want)
		}
	}
}

func TestGenerate_RejectsFailedOrIncompleteCampaign(t *testing.T) {
	for want, spoil := range map[string]func(*campaign.Results){
		`the scenario "kill" has failed`:      func(r *campaign.Results) { r.Runs[0].Report.Verdicts[0].Total = 1 },
		`it lacks 1 scenario, such as "kill"`: func(r *campaign.Results) { r.Runs = r.Runs[1:] },
		"ended early: interrupted":            func(r *campaign.Results) { r.Err = "interrupted" },
		"has tested another program":          func(r *campaign.Results) { r.Servers = 5 },
	} {
		t.Run(want, func(t *testing.T) {
			_, err := generate(root, runs{campaign: changedCampaign(t, spoil)})
			wantError(t, err, want)
		})
	}
}
