package campaign

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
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

// Progress is the progress of a scenario.
type Progress struct {
	_ struct{}

	// Scenario is the name of the scenario, which is the Number-th of Count, from 1.
	Scenario      string
	Number, Count int
	// Since is the time since the scenario started. A scenario takes a little longer than For.
	Since, For time.Duration
	// Acquired, Lost and Faults are the numbers of acquired leases, lost leases and faults so far.
	Acquired, Lost, Faults int
	// Run is the result. It is nil until the scenario has ended.
	Run *Run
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
		watched := &watch{stage: stage, progress: Progress{Scenario: s.Name, Number: i + 1, Count: len(scenarios), For: s.For}}
		run, h, err := watched.play(ctx, p.Seed, s)
		if err != nil {
			run.Err = err.Error()
			errs = append(errs, fmt.Errorf("campaign: scenario %s: %w", s.Name, err))
		}
		if p.Servers > 0 {
			run.addDoubts(h)
			results.Err = whyTooFewEvents(run, h)
			run.Doubt = cmp.Or(results.Err, run.Doubt)
		}
		results.Runs = append(results.Runs, run)
		if watched.reportProgress(&run); results.Err != "" { // another scenario would not change that
			break
		}
	}
	if err := ctx.Err(); err != nil {
		err = fmt.Errorf("interrupted after the start of %d of %d scenarios: %w", len(results.Runs), len(scenarios), err)
		results.Err = err.Error()
		errs = append(errs, fmt.Errorf("campaign: %w", err))
	}
	results.Took = time.Since(results.Started)
	return results, errors.Join(errs...)
}

// whyTooFewEvents returns why the programs logged too little to be checked, or "" if they logged enough.
func whyTooFewEvents(run Run, h experiment.History) string {
	switch {
	case run.Report.Covered.Acquired > 0:
		return trace.Lacking(h)
	case run.Err != "":
		return "the client program failed before it acquired a lock"
	}
	return `the client program printed no "granted" event: it must print the events of chaos/histories.md to standard output, and flush each line`
}

// A watch runs one scenario and reports its progress. As the writer of the history, it counts events and passes them
// on.
type watch struct {
	stage Stage
	out   io.WriteCloser // or nil

	mu       sync.Mutex
	progress Progress
	start    time.Time
}

func (w *watch) play(ctx context.Context, seed uint64, s experiment.Scenario) (Run, experiment.History, error) {
	w.start = time.Now()
	if w.stage.History != nil {
		var err error
		if w.out, err = w.stage.History(s.Name); err != nil {
			return Run{Scenario: s.Name, About: s.About}, nil, err
		}
	}
	settings := experiment.Settings{Seed: seed, Out: w}
	if w.stage.Replay != nil {
		settings.Replay = w.stage.Replay(s.Name)
	}
	stop := w.everySecond()
	report, h, err := chaos.Run(ctx, s, w.stage.Cluster(seed), settings)
	stop()
	if w.out != nil {
		err = errors.Join(err, w.out.Close())
	}
	run := newRun(s, report, h)
	if w.stage.Check != nil && err == nil {
		run.AddChecks(w.stage.Check(ctx, s.Name))
	}
	return run, h, err
}

// everySecond reports the progress every second until stop is called.
func (w *watch) everySecond() (stop func()) {
	done := make(chan struct{})
	var telling sync.WaitGroup
	telling.Go(func() {
		for ticks := time.Tick(time.Second); ; {
			w.reportProgress(nil)
			select {
			case <-ticks:
			case <-done:
				return
			}
		}
	})
	return func() {
		close(done)
		telling.Wait()
	}
}

func (w *watch) reportProgress(run *Run) {
	if w.stage.Progress == nil {
		return
	}
	w.mu.Lock()
	p := w.progress
	w.mu.Unlock()
	p.Since, p.Run = time.Since(w.start), run
	w.stage.Progress(p)
}

// Write counts the event in line, which is one complete event.
func (w *watch) Write(line []byte) (int, error) {
	w.mu.Lock()
	p := &w.progress
	for kind, count := range map[experiment.Kind]*int{experiment.Acquired: &p.Acquired, experiment.Lost: &p.Lost, experiment.FaultBegan: &p.Faults} {
		if bytes.Contains(line, []byte(`"kind":"`+string(kind)+`"`)) {
			*count++
		}
	}
	w.mu.Unlock()
	if w.out == nil {
		return len(line), nil
	}
	return w.out.Write(line)
}
