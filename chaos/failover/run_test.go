package failover

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/quantile"
)

const (
	// concurrentTrials is far above the number of processors, because trials mostly sleep.
	concurrentTrials = 12
	// maxRepeats bounds how often a trial is repeated after a stall of the machine.
	maxRepeats = 3
	// stallThreshold is the shortest stall that explains a missed expectation.
	stallThreshold = 150 * time.Millisecond
)

// Each scenario injects one fault or maintenance event into real servers. A replicated group must never have two holders,
// and must keep leases and resume granting as the scenario expects.
func TestProveScenarios_GroupsMeetExpectations(t *testing.T) {
	t.Parallel()
	useMoreThreads(t)
	trials := 1
	if fullForm() {
		trials = 10
	}
	stalls := quorumtest.WatchStalls(t)
	slots := make(chan struct{}, concurrentTrials)
	rows := make([]row, len(scenarios))
	// Subtests run in goroutines, because t.Parallel would allow only one for each processor.
	var running sync.WaitGroup
	for i, s := range scenarios {
		if testing.Short() && !s.short {
			continue
		}
		running.Go(func() {
			t.Run(s.name, func(t *testing.T) {
				// Each scenario runs one trial at a time. Otherwise Cluster trials, which need the most CPU, could take all
				// the slots.
				for n := range trials {
					slots <- struct{}{}
					runTrial(t, s, n+1, stalls, &rows[i])
					<-slots
				}
			})
		})
	}
	running.Wait()
	t.Log("\n" + report(rows) + "\n" + priceReport(rows))
}

// runTrial runs a scenario once, and adds the result to the row. If the trial misses an expectation while the machine
// stalls, it is repeated with a longer TTL.
func runTrial(t *testing.T, s scenario, number int, stalls *quorumtest.StallWatch, r *row) {
	var last result
	t.Run(fmt.Sprint("trial-", number), func(t *testing.T) {
		stalls.Run(t, maxRepeats, func(timing *quorumtest.Trial) {
			last = result{ttl: s.ttl + time.Duration(timing.Repeats)*s.ttl/2, repeats: timing.Repeats}
			t.Run(fmt.Sprint("ttl-", last.ttl), func(t *testing.T) { // a subtest, so that its servers stop before the next run
				tr := &trial{T: t, timing: timing, ttl: last.ttl, want: s.want, polled: make(map[polledName]bool)}
				s.run(t.Context(), tr)
				last.outcomes = tr.judge()
			})
		})
	})
	if last.outcomes != nil {
		*r = append(*r, last)
	}
}

// A result describes one trial. outcomes is keyed by the name of the subject.
type result struct {
	ttl      time.Duration
	repeats  int
	outcomes map[string]outcome
}

// A row collects the trials of one scenario.
type row []result

// cell summarizes the trials of one subject.
func (r row) cell(subject string) string {
	var twoHolders, misordered, keptLease int
	var pauses []time.Duration
	for _, trial := range r {
		o, tookPart := trial.outcomes[subject]
		if !tookPart {
			return "-"
		}
		twoHolders += count(o.twoHolders)
		misordered += count(o.misordered)
		keptLease += count(o.keptLease)
		if o.granted {
			pauses = append(pauses, o.pause)
		}
	}
	tokens, pause := fmt.Sprint(misordered), "none"
	if peers[subject] {
		tokens = "-"
	}
	if 2*len(pauses) > len(r) {
		pause = fmt.Sprintf("%.1fs", quantile.Of(pauses, 0.5).Seconds())
	}
	return fmt.Sprintf("%2d %2s %2d %5s", twoHolders, tokens, keptLease, pause)
}

func count(b bool) int {
	if b {
		return 1
	}
	return 0
}

// report returns the table of all scenarios that ran.
func report(rows []row) string {
	subjects := []string{redislockSubject, redsyncSubject, plainSubject, groupSubject, threeTagsSubject}
	lines := []string{"scenario\ttrials\trepeated\tTTL\t" + strings.Join(subjects, "\t")}
	for i, r := range rows {
		if len(r) == 0 {
			continue
		}
		repeats, ttls := 0, []time.Duration(nil)
		for _, trial := range r {
			repeats, ttls = repeats+trial.repeats, append(ttls, trial.ttl)
		}
		line := fmt.Sprintf("%s\t%d\t%d\t%v", scenarios[i].name, len(r), repeats, quantile.Of(ttls, 0.5))
		for _, subject := range subjects {
			line += "\t" + r.cell(subject)
		}
		lines = append(lines, line)
	}
	return "Each cell: trials with two holders, trials with a token out of order, trials in which the holder kept its\n" +
		"lease, and the median pause until the first new lock (none: most trials ended without one).\n" + table(lines)
}

// priceReport returns the table of what the scenarios have cost the groups.
func priceReport(rows []row) string {
	lines := []string{"scenario\tsubject\tno new locks: median\tin quarantines\tlongest\ttrials with a quarantine\tleases lost\tlongest renewal gap"}
	for i, r := range rows {
		for _, subject := range []string{groupSubject, threeTagsSubject} {
			if cells := r.priceCells(subject); cells != "" {
				lines = append(lines, scenarios[i].name+"\t"+subject+"\t"+cells)
			}
		}
	}
	return fmt.Sprintf("The time without new locks is the sum of all gaps of more than %v between grants.\n", minPause) + table(lines)
}

// priceCells summarizes the prices of one subject, or returns "" if it has taken no part.
func (r row) priceCells(subject string) string {
	var paused, inQuarantines []float64
	var quarantined, lost int
	var renewalGap time.Duration
	for _, trial := range r {
		if o, tookPart := trial.outcomes[subject]; tookPart {
			p := o.price
			paused, inQuarantines = append(paused, p.paused.Seconds()), append(inQuarantines, p.paused.Seconds()/trial.ttl.Seconds())
			quarantined, lost, renewalGap = quarantined+count(p.quarantined), lost+p.leasesLost, max(renewalGap, p.renewalGap)
		}
	}
	if len(paused) == 0 {
		return ""
	}
	gap := "-"
	if renewalGap > 0 {
		gap = renewalGap.Round(time.Millisecond).String()
	}
	return fmt.Sprintf("%.1fs\t%.2f\t%.1fs\t%d of %d\t%d of %d\t%s",
		median(paused), median(inQuarantines), slices.Max(paused), quarantined, len(r), lost, len(r)*(meteredLeases+1), gap)
}

// table aligns lines of tab-separated cells.
func table(lines []string) string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 1, ' ', tabwriter.Debug)
	_, _ = fmt.Fprintln(w, strings.ReplaceAll(strings.Join(lines, "\n"), "\t", "\t ")) // a Builder cannot fail
	_ = w.Flush()
	return text.String()
}
