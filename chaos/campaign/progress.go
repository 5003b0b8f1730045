package campaign

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// Progress is the progress of a scenario.
type Progress struct {
	_ struct{}

	// Scenario is the name of the scenario, which is the Number-th of Count, from 1.
	Scenario      string
	Number, Count int
	// Since is the time since the scenario started. For is the length of its phase "faults".
	Since, For time.Duration
	// Phase is "starting" until the servers are ready, then "faults", then "recovery" while the clients work on healthy
	// servers, and finally "checking".
	Phase string
	// Left estimates the time until the end of the last scenario.
	Left time.Duration
	// Acquired, Lost and Faults are the numbers of acquired leases, lost leases and faults so far. A fault with several
	// targets counts once.
	Acquired, Lost, Faults int
	// Run is the result. It is nil until the scenario has ended.
	Run *Run
}

// The phases of a scenario, in their order.
const (
	starting = iota
	injecting
	recovering
	checking
)

var progressPhases = [...]string{starting: "starting", injecting: "faults", recovering: "recovery", checking: "checking"}

// phaseLengths returns how long each phase of a scenario usually takes.
func phaseLengths(s experiment.Scenario) [len(progressPhases)]time.Duration {
	calm := cmp.Or(s.Calm, 3*s.Load.WithDefaults().TTL)
	return [...]time.Duration{starting: time.Second, injecting: s.For, recovering: calm, checking: 3 * time.Second}
}

// usualLength returns how long the scenarios usually take.
func usualLength(scenarios []experiment.Scenario) (sum time.Duration) {
	for _, s := range scenarios {
		for _, length := range phaseLengths(s) {
			sum += length
		}
	}
	return sum
}

// A watch reports the progress of one scenario.
type watch struct {
	report  func(Progress) // or nil
	lengths [len(progressPhases)]time.Duration
	later   time.Duration // for the remaining scenarios
	start   time.Time

	mu         sync.Mutex
	progress   Progress
	phase      int
	phaseBegan time.Time
	faultBegan time.Duration                // of the last fault that was counted
	active     map[experiment.FaultKind]int // the targets of the faults that have not ended
}

// newWatch returns the watch of the i-th scenario.
func newWatch(scenarios []experiment.Scenario, i int, report func(Progress)) *watch {
	s, now := scenarios[i], time.Now()
	return &watch{
		report: report, lengths: phaseLengths(s), later: usualLength(scenarios[i+1:]), start: now, phaseBegan: now,
		progress: Progress{Scenario: s.Name, Number: i + 1, Count: len(scenarios), For: s.For},
		active:   make(map[experiment.FaultKind]int),
	}
}

// enter begins a phase, unless it has begun already. The caller holds mu.
func (w *watch) enter(phase int) {
	if phase > w.phase {
		w.phase, w.phaseBegan = phase, time.Now()
	}
}

// after returns a function for [experiment.Scenario].Prepare, which is the last step of the start. No event marks that moment.
func (w *watch) after(prepare func(context.Context, []*redis.Options) error) func(context.Context, []*redis.Options) error {
	return func(ctx context.Context, servers []*redis.Options) (err error) {
		if prepare != nil {
			err = prepare(ctx, servers)
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		w.enter(injecting)
		return err
	}
}

// See implements [experiment.Spectator]. It counts faults as [Picture].Bands does.
func (w *watch) See(e experiment.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.enter(injecting)
	switch e.Kind {
	case experiment.Acquired:
		w.progress.Acquired++
	case experiment.Lost:
		w.progress.Lost++
	case experiment.FaultBegan:
		if w.active[e.Fault]++; w.active[e.Fault] == 1 || startsApart(e.Fault, e.At-w.faultBegan) {
			w.progress.Faults, w.faultBegan = w.progress.Faults+1, e.At
		}
	case experiment.FaultEnded:
		w.active[e.Fault]--
	case experiment.Healed:
		w.enter(recovering)
	case experiment.Ended:
		w.enter(checking)
	}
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
	if w.report == nil {
		return
	}
	w.mu.Lock()
	p, phase, inPhase := w.progress, w.phase, time.Since(w.phaseBegan)
	w.mu.Unlock()
	p.Since, p.Phase, p.Left, p.Run = time.Since(w.start), progressPhases[phase], w.later, run
	if run == nil {
		p.Left += max(w.lengths[phase]-inPhase, 0)
		for _, length := range w.lengths[phase+1:] {
			p.Left += length
		}
	} else {
		p.Faults = len(run.Picture.Bands)
	}
	w.report(p)
}
