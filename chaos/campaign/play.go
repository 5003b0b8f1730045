package campaign

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/quorumlock/quorumlock/chaos"
	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/trace"
)

// A Stage defines where scenarios run, and who observes them.
type Stage struct {
	_ struct{}

	// Cluster returns a new cluster for one scenario.
	Cluster func(seed uint64) experiment.Cluster
	// Replay returns the command that repeats a scenario, for the report. Default: none.
	Replay func(scenario string) string
	// Progress is called at the start and end of each scenario, and about once per second meanwhile. Calls do not
	// overlap. Default: none.
	Progress func(Progress)
	// Check runs additional checks after each scenario, for example on the data that a service has stored. Its verdicts
	// become rows of the report. Default: none.
	Check func(ctx context.Context, scenario string) []judge.Verdict
	// History returns a writer for the history of a scenario, which consists of lines of JSON. Default: it is not
	// saved.
	History func(scenario string) (io.WriteCloser, error)
}

// Play runs the scenarios one after the other. It returns an error if a scenario could not be played as described, for
// instance because a fault did not take effect. The other scenarios still run, and the results contain all of them. If
// ctx ends, Play returns early with its error, and the results are not OK.
func Play(ctx context.Context, p Plan, scenarios []experiment.Scenario, stage Stage) (*Results, error) {
	if err := p.Validate(); err != nil {
		return nil, err
	}
	p = p.orDefault()
	results := &Results{Started: time.Now().UTC(), Seed: p.Seed, For: p.For, Servers: p.Servers}
	var errs []error
	for i, s := range scenarios {
		if ctx.Err() != nil {
			break
		}
		watched := newWatch(scenarios, i, stage.Progress)
		run, h, err := stage.play(ctx, p, s, watched)
		switch {
		case err != nil && ctx.Err() != nil: // the interruption has caused the error
			run.Err, run.Doubt = interrupted, ""
		case err != nil:
			errs = append(errs, fmt.Errorf("campaign: scenario %s: %w", s.Name, err))
			fallthrough
		default:
			results.Err = p.whyTooFewEvents(s, run, h)
			run.Doubt = cmp.Or(results.Err, run.Doubt)
		}
		results.Runs = append(results.Runs, run)
		if watched.reportProgress(&run); results.Err != "" { // another scenario would not change that
			break
		}
	}
	if err := ctx.Err(); err != nil {
		results.Err = fmt.Sprintf("%s after the start of %d of %d scenarios", interrupted, len(results.Runs), len(scenarios))
		errs = append(errs, fmt.Errorf("campaign: %s: %w", results.Err, err))
	}
	results.Took = time.Since(results.Started)
	return results, errors.Join(errs...)
}

// interrupted is the Err of a run whose context was canceled.
const interrupted = "interrupted"

// whyTooFewEvents returns why external programs logged too little to be checked, or "" if they logged enough.
func (p Plan) whyTooFewEvents(s experiment.Scenario, run Run, h experiment.History) string {
	switch {
	case p.Servers <= 0 || run.Err == interrupted:
		return ""
	case run.Report.Covered.Acquired > 0:
		return trace.Lacking(h)
	case run.Err != "":
		return "the scenario failed before a client acquired a lock"
	}
	return `no client logged a "granted" event: either the program got no lock, or it does not print and flush the events of ` +
		"chaos/histories.md to standard output" + maxTTLAdvice(h, s.Load.TTL)
}

// play runs one scenario.
func (stage Stage) play(ctx context.Context, p Plan, s experiment.Scenario, w *watch) (_ Run, _ experiment.History, err error) {
	settings := experiment.Settings{Seed: p.Seed, Spectator: w}
	if stage.Replay != nil {
		settings.Replay = stage.Replay(s.Name)
	}
	var out io.WriteCloser
	if stage.History != nil {
		if out, err = stage.History(s.Name); err != nil {
			return Run{Scenario: s.Name, About: s.About, Err: err.Error()}, nil, err
		}
		settings.Out = out
	}
	s.Prepare = w.after(s.Prepare)
	stop, cluster := w.everySecond(), stage.Cluster(p.Seed)
	report, h, err := chaos.Run(ctx, s, cluster, settings)
	if stop(); out != nil {
		err = errors.Join(err, out.Close())
	}
	run := newRun(s, report, h)
	if err != nil {
		run.Err = err.Error()
	}
	run.addCoverage(p, s, h)
	if programs, ok := cluster.(interface{ OutputTail() []string }); ok && whyStuck(h, s.Load) != "" {
		run.Output = programs.OutputTail()
	}
	if stage.Check != nil && err == nil {
		run.AddChecks(stage.Check(ctx, s.Name))
	}
	return run, h, err
}
