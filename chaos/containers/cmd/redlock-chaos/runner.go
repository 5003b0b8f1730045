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
)

// A runner runs the scenarios that the options select.
type runner struct {
	options
	stdout  io.Writer
	live    bool     // progress lines are overwritten
	omitted []string // skipped scenarios, with the reasons
	fleet   func() servers.Fleet
	phase   string // of the last progress line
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
	if ctx.Err() != nil { // the verdict says so, and names the scenarios that failed before
		failed = nil
	}
	failed = errors.Join(failed, r.write(results))
	report(stderr, failed)
	return r.verdict(results, failed)
}

func (r *runner) newCluster(seed uint64) experiment.Cluster {
	if r.client != "" {
		return servers.NewPrograms(seed, r.fleet(), r.client).KeepOutput(r.folder)
	}
	return servers.NewSeparateServers(seed, r.fleet())
}

// verdict prints the result, and returns the exit code. failed is an error that is not in the results.
func (r *runner) verdict(results *campaign.Results, failed error) int {
	if results.Err != "" {
		r.say("INCOMPLETE " + results.Err)
	}
	for _, run := range results.Runs {
		r.printProblems(run, results.Err)
	}
	r.printAssumptions(results.Runs)
	code := exitCode(results, failed)
	r.say(fmt.Sprintf("%s in %v, %s, seed %d: %s", count(len(results.Runs), "scenario"), results.Took.Round(time.Second),
		count(results.Acquired(), "acquisition"), results.Seed, map[int]string{0: "ok", exitBroken: "FAILED", exitFailed: "CANNOT TELL"}[code]))
	if a := results.Available(); a.Attempts > 0 {
		r.say(fmt.Sprintf("availability of uncontended locks: %.3f%% of %d attempts while a minority of the nodes was faulty, %.3f%% of %d before the faults",
			100*a.Share(), a.Attempts, 100*a.HealthyShare(), a.Healthy))
	}
	if r.folder != "" {
		r.say("report: " + filepath.Join(r.folder, pageName))
	}
	return code
}

// exitCode returns the exit code of a campaign. failed is an error that is not in the results.
func exitCode(results *campaign.Results, failed error) int {
	switch {
	case results.Broken() > 0: // also if another scenario could not be played
		return exitBroken
	case failed != nil || results.Err != "" || slices.ContainsFunc(results.Runs, func(run campaign.Run) bool { return run.Err != "" || run.Doubt != "" }):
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
	cutShort := run.Err != "" && strings.HasPrefix(told, run.Err) // by an interruption, which is reported once
	indent := ""
	for _, line := range run.Output {
		r.say(indent + line)
		indent = "    " // the output of a user's program must not look like a line of the report
	}
	for i, line := range run.Violations() {
		switch {
		case i > 0 || run.Err == "":
			r.say("VIOLATION " + line)
		case !cutShort: // the harness or the program failed, which says nothing about the lock
			r.say("ERROR " + line)
		}
	}
	if cutShort {
		return
	}
	for _, missed := range run.Missed {
		r.say(fmt.Sprintf("not counted as coverage in %s: %s", run.Scenario, missed))
	}
	if !run.OK() && run.Report.Replay != "" {
		r.say("to repeat it: " + run.Report.Replay)
	}
}

// printAssumptions prints each assumption once, with its scenarios unless all of them make it.
func (r *runner) printAssumptions(runs []campaign.Run) {
	var texts []string
	scenarios := make(map[string][]string)
	for _, run := range runs {
		for _, text := range run.Assumed {
			if scenarios[text] = append(scenarios[text], run.Scenario); len(scenarios[text]) == 1 {
				texts = append(texts, text)
			}
		}
	}
	for _, text := range texts {
		if len(scenarios[text]) == len(runs) {
			r.say("assumed: " + text)
		} else {
			r.say(fmt.Sprintf("assumed in %s: %s", strings.Join(scenarios[text], ", "), text))
		}
	}
}

// progress prints the progress of a scenario. On a terminal it overwrites the last line, and otherwise it prints one line for
// each phase. The last line of a scenario has its result.
func (r *runner) progress(p campaign.Progress) {
	scenario := fmt.Sprintf("[%2d/%d] %-15s", p.Number, p.Count, p.Scenario)
	if p.Run != nil {
		r.phase = ""
		r.say(fmt.Sprintf("%s took %3.0fs  %6d acquired  %2d lost  %2d faults  %s", scenario, p.Since.Seconds(), p.Acquired, p.Lost, p.Faults, outcome(*p.Run)))
		if p.Run.Failed() && p.Number < p.Count { // the whole run may take another hour
			for _, line := range p.Run.Violations() {
				r.say("        " + line)
			}
		}
		return
	}
	text := fmt.Sprintf("%s %-8s %6v left", scenario, p.Phase, p.Left.Round(time.Second))
	if r.live {
		_, _ = fmt.Fprintf(r.stdout, "%s%s %5d acquired %2d faults", clearLine, text, p.Acquired, p.Faults)
	} else if p.Phase != r.phase {
		r.say(text)
	}
	r.phase = p.Phase
}

// outcome returns the result of a run in a few words.
func outcome(run campaign.Run) string {
	switch {
	case run.Failed():
		return "FAILED"
	case !run.OK():
		return "CANNOT TELL"
	}
	text := "ok"
	if run.OnlyAvailability {
		text += "; tests only availability"
	}
	if names := run.Unchecked(); len(names) > 0 {
		text += "; not checked: " + strings.Join(names, ", ")
	}
	return text
}
