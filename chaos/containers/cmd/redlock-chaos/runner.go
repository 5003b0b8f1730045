package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/campaign"
	"github.com/quorumlock/quorumlock/chaos/containers"
	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/servers"
	"github.com/quorumlock/quorumlock/chaos/trace"
)

// A runner runs the scenarios that the options select.
type runner struct {
	options
	stdout  io.Writer
	live    bool     // progress lines are overwritten
	omitted []string // skipped scenarios, with the reasons
	fleet   func() servers.Fleet
}

// choose selects the kind of cluster.
func (r *runner) choose(ctx context.Context) error {
	if r.cluster != asProcesses {
		err := containers.Available(ctx)
		switch {
		case err == nil:
			r.cluster = inContainers
		case r.cluster == inContainers || os.Getenv("CI") == "true":
			return fmt.Errorf("%w; start Docker, or pass --cluster process", err)
		default:
			r.cluster = asProcesses
			r.omitted = append(r.omitted, err.Error())
		}
	}
	r.fleet = func() servers.Fleet { return containers.NewFleet(r.say) }
	if r.cluster == asProcesses {
		r.fleet = servers.LocalFleet
	}
	r.plan.Makes = servers.NewSeparateServers(0, r.fleet()).Makes
	if slices.Contains(strings.Split(r.scenarios, ","), "all") { // otherwise nobody expects them
		for _, name := range r.plan.Omitted() {
			r.omitted = append(r.omitted, name+" needs containers")
		}
	}
	return nil
}

// say prints a line.
func (r *runner) say(text string) {
	if r.live {
		_, _ = fmt.Fprint(r.stdout, clearLine)
	}
	printLine(r.stdout, "%s", text)
}

// clearLine deletes the progress line.
const clearLine = "\r\x1b[K"

func (r *runner) list(scenarios []experiment.Scenario) {
	for _, s := range scenarios {
		_, _ = fmt.Fprintf(r.stdout, "%-16s %s\n", s.Name, s.About)
	}
	for _, text := range r.omitted {
		_, _ = fmt.Fprintln(r.stdout, "skipped:", text)
	}
}

// run runs the scenarios, and returns the exit code.
func (r *runner) run(ctx context.Context, scenarios []experiment.Scenario, stderr io.Writer) int {
	r.say(fmt.Sprintf("running %s, with %v of faults per scenario", count(len(scenarios), "scenario"), r.plan.For))
	for _, text := range r.omitted {
		r.say("skipped: " + text)
	}
	stage := campaign.Stage{
		Cluster:  r.newCluster,
		Check:    r.check,
		Replay:   r.command,
		Progress: r.progress,
	}
	if r.folder != "" {
		if err := os.MkdirAll(r.folder, 0o755); err != nil {
			return report(stderr, err)
		}
		stage.History = r.createHistory
	}
	played := revision()
	results, failed := campaign.Play(ctx, r.plan, scenarios, stage)
	if results == nil {
		return report(stderr, failed)
	}
	results.Command, results.Omitted, results.Machine = r.command(r.scenarios), r.omitted, machine(played)
	failed = errors.Join(failed, r.write(results))
	report(stderr, failed)
	return r.verdict(results, failed)
}

func (r *runner) newCluster(seed uint64) experiment.Cluster {
	if r.client != "" {
		return servers.NewPrograms(seed, r.fleet(), r.client)
	}
	return servers.NewSeparateServers(seed, r.fleet())
}

// verdict prints the result, and returns the exit code. failed is an error that is not in the results.
func (r *runner) verdict(results *campaign.Results, failed error) int {
	if results.Err != "" {
		r.say("INCOMPLETE " + results.Err)
	}
	incomplete := failed != nil || results.Err != ""
	for _, run := range results.Runs {
		incomplete = incomplete || run.Err != "" || run.Doubt != ""
		r.printProblems(run, results.Err)
	}
	if results.Servers > 0 {
		r.say("assumed: " + trace.Completeness)
	}
	r.say(fmt.Sprintf("%s in %v, %d acquisitions, seed %d: %s", count(len(results.Runs), "scenario"),
		results.Took.Round(time.Second), results.Acquired(), results.Seed, map[bool]string{true: "ok", false: "FAILED"}[results.OK()]))
	if a := results.Available(); a.Attempts > 0 {
		r.say(fmt.Sprintf("availability of uncontended locks: %.3f%% of %d attempts while a minority of the nodes was faulty, %.3f%% of %d before the faults",
			100*a.Share(), a.Attempts, 100*a.HealthyShare(), a.Healthy))
	}
	if r.folder != "" {
		r.say("report: " + filepath.Join(r.folder, pageName))
	}
	switch {
	case results.Broken() > 0: // also if another scenario could not be played
		return exitBroken
	case incomplete:
		return exitFailed
	case !results.OK():
		return exitBroken
	}
	return 0
}

// printProblems prints what went wrong in a run. told is an error that was printed already.
func (r *runner) printProblems(run campaign.Run, told string) {
	if run.Doubt != "" && run.Doubt != told {
		r.say(fmt.Sprintf("CANNOT TELL %s: %s", run.Scenario, run.Doubt))
	}
	for _, assumption := range run.Assumed {
		if assumption != trace.Completeness { // that one is printed once for all scenarios
			r.say(fmt.Sprintf("assumed in %s: %s", run.Scenario, assumption))
		}
	}
	for _, missed := range run.Missed {
		r.say(fmt.Sprintf("not counted as coverage in %s: %s", run.Scenario, missed))
	}
	if told != "" && run.Doubt == told {
		run.Report.Short = nil // the program logged too little, which explains the missing coverage
	}
	for i, line := range run.Violations() {
		if i == 0 && run.Err != "" { // the harness or the program failed, which says nothing about the lock
			r.say("ERROR " + line)
		} else {
			r.say("VIOLATION " + line)
		}
	}
	if !run.OK() && run.Report.Replay != "" {
		r.say("to repeat it: " + run.Report.Replay)
	}
}

// progress prints the progress of a scenario: on a terminal it overwrites the last line, and otherwise it prints one
// line at the end.
func (r *runner) progress(p campaign.Progress) {
	text := fmt.Sprintf("[%2d/%d] %-16s %3.0fs of %3.0fs  %6d acquired  %2d lost  %2d faults",
		p.Number, p.Count, p.Scenario, p.Since.Seconds(), p.For.Seconds(), p.Acquired, p.Lost, p.Faults)
	switch {
	case p.Run == nil && r.live:
		_, _ = fmt.Fprint(r.stdout, clearLine+text)
	case p.Run == nil:
	case p.Run.OK():
		if names := p.Run.Unchecked(); len(names) > 0 {
			r.say(text + "  ok; not checked: " + strings.Join(names, ", "))
		} else {
			r.say(text + "  ok")
		}
	case len(p.Run.Violations()) == 0:
		r.say(text + "  CANNOT TELL")
	default:
		r.say(text + "  FAILED")
		if p.Number == p.Count {
			return // the verdict says why
		}
		for _, line := range p.Run.Violations() { // the whole run may take another hour
			r.say("        " + line)
		}
	}
}
