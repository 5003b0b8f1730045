package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/chaos/campaign"
	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
)

// chaosFigures are the published part of the results of "make chaos". The whole results contain every lease, and are too
// large to commit.
type chaosFigures struct {
	Commit string        `json:"commit"`
	Cores  string        `json:"cores"`
	Seed   uint64        `json:"seed"`
	For    time.Duration `json:"for"`
	Took   time.Duration `json:"took"`
	// FaultKinds is the number of different kinds of fault that took effect.
	FaultKinds int                   `json:"fault_kinds"`
	Available  campaign.Availability `json:"available"`
	Scenarios  []chaosScenario       `json:"scenarios"`
}

// A chaosScenario holds the figures of one scenario.
type chaosScenario struct {
	Name     string `json:"name"`
	Acquired int    `json:"acquired"`
	// TwoHolders counts the violations of mutual exclusion. Only a scenario that provokes them passes with any.
	TwoHolders int `json:"two_holders,omitzero"`
	// Minority is true if availability was measured, which requires that no fault affects more than a minority of the nodes.
	Minority bool `json:"minority,omitzero"`
	// P99 has the latencies of uncontended locks before, during and after the faults. It is 0 for a phase without a grant.
	P99 []time.Duration `json:"p99"`
}

// extractChaos returns the figures of a results file, or an error if they are unfit to publish.
func extractChaos(path string) (*chaosFigures, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // the file is only read
	results, err := campaign.ReadResults(file)
	if err == nil {
		err = checkChaos(results)
	}
	if err != nil {
		return nil, fmt.Errorf("%s cannot be published: %w", path, err)
	}
	f := &chaosFigures{
		Commit: results.Machine["revision"], Cores: results.Machine["cores"], Seed: results.Seed, For: results.For, Took: results.Took,
		Available: results.Available(), Scenarios: measure.Mapped(results.Runs, extractScenario),
	}
	kinds := make(map[experiment.FaultKind]int)
	for _, run := range results.Runs {
		maps.Copy(kinds, run.Report.Covered.Faults)
	}
	f.FaultKinds = len(kinds)
	return f, nil
}

func checkChaos(results *campaign.Results) error {
	if results.Servers > 0 || results.Attack {
		return errors.New("the run has tested another program instead of this lock")
	}
	var problems []error
	if results.Err != "" {
		problems = append(problems, fmt.Errorf("the run ended early: %s", results.Err))
	}
	missing := campaign.Names()
	for _, run := range results.Runs {
		missing = slices.DeleteFunc(missing, func(name string) bool { return name == run.Scenario })
		if !run.OK() {
			problems = append(problems, fmt.Errorf("the scenario %q has failed", run.Scenario))
		}
	}
	return errors.Join(append(problems, incomplete(missing))...)
}

func extractScenario(run campaign.Run) chaosScenario {
	s := chaosScenario{
		Name: run.Scenario, Acquired: run.Report.Covered.Acquired, Minority: run.Availability.Attempts > 0,
		P99: measure.Mapped(run.Phases, func(p campaign.Phase) time.Duration { return p.P99 }),
	}
	for _, v := range run.Report.Verdicts {
		if v.Invariant == judge.MutualExclusion.Name {
			s.TwoHolders = v.Total
		}
	}
	return s
}

// summary returns the generated part of chaos/README.md.
func (f *chaosFigures) summary() string {
	acquired := measure.Sum(f.Scenarios, func(s chaosScenario) int { return s.Acquired })
	broken := measure.Where(f.Scenarios, func(s chaosScenario) bool { return s.TwoHolders > 0 })
	var during series
	for _, s := range f.Scenarios {
		if s.Minority {
			during = append(during, float64(measure.MicrosOf(s.P99[1])))
		}
	}
	a := f.Available
	return paragraph("All %s passed in %.0f minutes with `make chaos CHAOS_FOR=%v SEED=%d` at commit `%s`, on %s cores.",
		count(len(f.Scenarios), "scenario"), f.Took.Minutes(), f.For, f.Seed, f.Commit, f.Cores) +
		markdownTable([]string{"Measure", "Result"}, [][]string{
			{"Acquisitions", fmt.Sprintf("%s, under %s of fault", whole(acquired), count(f.FaultKinds, "kind"))},
			{"Locks with two holders", fmt.Sprintf("None, except in the %s that break an assumption or the lock on purpose", count(len(broken), "scenario"))},
			{"Attempts on free locks that succeeded in time before the faults", outOf(a.HealthyWithin, a.Healthy)},
			{"Attempts on free locks that succeeded in time while a minority of the servers was faulty", outOf(a.Within, a.Attempts)},
			{"p99 latency of attempts on free locks while a minority of the servers was faulty", micros(during.low()) + " to " + micros(during.high())},
		})
}
