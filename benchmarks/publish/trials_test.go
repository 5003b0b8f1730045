package main

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/trialreport"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// changedTrials returns a file with the stored trials, in which change has edited the group's record of one scenario.
func changedTrials(t *testing.T, scenario string, change func(*trialreport.Record)) string {
	t.Helper()
	records, err := trialreport.Read(filepath.Join(root, trialsFile))
	testkit.Must(t, err)
	change(&records[slices.IndexFunc(records, func(r trialreport.Record) bool { return r.Scenario == scenario && r.Subject == groupSubject })])
	path := filepath.Join(t.TempDir(), "trials.jsonl")
	testkit.Must(t, trialreport.Append(path, records...))
	return path
}

// The pause grows with MaxTTL only if the median trial, which is the lower of the two middle ones, had a quarantine.
func TestGenerate_WritesPausesInSecondsAlsoForDefaultMaxTTL(t *testing.T) {
	for quarantined, want := range map[int]string{
		7: "| Both replicas reconnect | 2 | 4 s | 7 of 12 | 5.2 s | 8 s | 31 s | 3 of 60 |",
		6: "| Both replicas reconnect | 2 | 4 s | 6 of 12 | 5.2 s | 8 s | 5 s | 3 of 60 |",
	} {
		path := changedTrials(t, "limit/both-replicas-reconnect", func(r *trialreport.Record) {
			r.Trials, r.TTL = 12, 4*time.Second
			r.Price = trialreport.Price{Quarantined: quarantined, Pause: 1.3, LongestPause: 2, Leases: 60, LeasesLost: 3}
		})
		files, err := generate(root, runs{trials: path})
		testkit.Must(t, err)
		if page := strings.ReplaceAll(files[tablesFile], "\u00a0", " "); !strings.Contains(page, want) {
			t.Errorf("the page lacks the row %q", want)
		}
	}
}

func TestGenerate_RejectsFailedOrIncompleteTrials(t *testing.T) {
	for want, spoil := range map[string]func(*trialreport.Record){
		`"maintenance/full-primary" has failed`:                   func(r *trialreport.Record) { r.Failed = true },
		"has 9 trials, want at least 10":                          func(r *trialreport.Record) { r.Trials = 9 },
		`"maintenance/new" has no description`:                    func(r *trialreport.Record) { r.Scenario = "maintenance/new" },
		`it lacks 1 scenario, such as "maintenance/full-primary"`: func(r *trialreport.Record) { r.Subject = "other" },
	} {
		t.Run(want, func(t *testing.T) {
			_, err := generate(root, runs{trials: changedTrials(t, "maintenance/full-primary", spoil)})
			wantError(t, err, want)
		})
	}
}

func TestGenerate_RejectsTrialsWithoutOneFaultScenario(t *testing.T) {
	_, err := generate(root, runs{trials: changedTrials(t, "pair/crash", func(r *trialreport.Record) { r.Subject = "other" })})
	wantError(t, err, `"group" has 29 scenarios of the kind "fault", want at least 30`)
}
