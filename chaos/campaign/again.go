package campaign

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
)

// JudgeAgain checks the saved histories of a campaign with the current invariants, without running the scenarios again. The
// required coverage and the faults of each run are taken from the old results, because they depend on the cluster. history
// opens the saved history of a scenario, as written to [Stage].History. The campaign must have been run without
// [Plan].Open.
func JudgeAgain(old *Results, history func(scenario string) (io.ReadCloser, error)) (*Results, error) {
	again := *old
	again.Runs = nil
	for _, run := range old.Runs {
		judged, err := judgeAgain(Plan{For: old.For, Seed: old.Seed, Servers: old.Servers}, run, history)
		switch {
		case err == nil:
			run = judged
		case run.Err == "": // the history of an aborted run may be missing or incomplete
			return nil, fmt.Errorf("campaign: judging scenario %s again: %w", run.Scenario, err)
		}
		again.Runs = append(again.Runs, run)
	}
	return &again, nil
}

func judgeAgain(p Plan, old Run, history func(scenario string) (io.ReadCloser, error)) (Run, error) {
	s, err := p.Named(old.Scenario)
	if err != nil {
		return old, err
	}
	file, err := history(old.Scenario)
	if err != nil {
		return old, err
	}
	h, err := experiment.ReadHistory(file)
	if err := errors.Join(err, file.Close()); err != nil {
		return old, err
	}
	s.Least, s.Schedule = old.Report.Least, nil
	report := judge.Judge(s, h)
	report.Seed, report.Cluster, report.Replay = old.Report.Seed, old.Report.Cluster, old.Report.Replay
	var checks []judge.Verdict
	for _, v := range old.Report.Verdicts {
		if strings.HasPrefix(v.About, CheckPrefix) { // an external check cannot be repeated, so keep its old verdict
			checks = append(checks, v)
		}
	}
	run := newRun(s, report, h)
	run.Err, run.Faults, run.Output = old.Err, old.Faults, old.Output
	run.addCoverage(p, s, h)
	run.AddChecks(checks)
	run.Doubt = cmp.Or(run.Doubt, p.whyTooFewEvents(s, run, h))
	for _, line := range old.Report.Short {
		if strings.HasPrefix(line, tooFewVictims) {
			run.Report.Short = append(run.Report.Short, line)
		}
	}
	if old.Availability == (Availability{}) { // a majority was faulty
		run.Availability = old.Availability
	}
	return run, nil
}
