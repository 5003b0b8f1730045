package failover

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/quorumlock/quorumlock/chaos/trialreport"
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
	records := make([][]trialreport.Record, len(scenarios))
	// Subtests run in goroutines, because t.Parallel would allow only one for each processor.
	var running sync.WaitGroup
	for i, s := range scenarios {
		if testing.Short() && !s.short {
			continue
		}
		running.Go(func() {
			var results row
			passed := t.Run(s.name, func(t *testing.T) {
				// Each scenario runs one trial at a time. Otherwise Cluster trials, which need the most CPU, could take all
				// the slots.
				for n := range trials {
					slots <- struct{}{}
					runTrial(t, s, n+1, stalls, &results)
					<-slots
				}
			})
			records[i] = results.records(s)
			saveRecords(t, passed, records[i]...)
		})
	}
	running.Wait()
	t.Log("\n" + report(records) + "\n" + priceReport(slices.Concat(records...)))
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

// subjectNames has all subjects, in the order of the tables.
var subjectNames = []string{redislockSubject, redsyncSubject, plainSubject, groupSubject, threeTagsSubject}

// records summarizes the trials for each subject that has taken part.
func (r row) records(s scenario) (records []trialreport.Record) {
	for _, subject := range subjectNames {
		if record := r.record(s, subject); record.Trials > 0 {
			records = append(records, record)
		}
	}
	return records
}

func (r row) record(s scenario, subject string) trialreport.Record {
	record := trialreport.Record{Kind: s.kind(), Scenario: s.name, Subject: subject}
	var ttls, firstGrants []time.Duration
	for _, trial := range r {
		o, tookPart := trial.outcomes[subject]
		if !tookPart {
			return record
		}
		record.Trials++
		record.Repeats += trial.repeats
		record.TwoHolders += count(o.twoHolders)
		record.Misordered += count(o.misordered)
		record.HolderKept += count(o.keptLease)
		ttls = append(ttls, trial.ttl)
		if o.granted {
			firstGrants = append(firstGrants, o.pause)
		}
	}
	record.TTL = quantile.Of(ttls, 0.5)
	if 2*len(firstGrants) > len(r) {
		record.FirstGrant = max(quantile.Of(firstGrants, 0.5), 1) // zero would mean that there was no grant
	}
	if len(r) > 0 && (subject == groupSubject || subject == threeTagsSubject) {
		record.Price = r.price(subject)
	}
	return record
}

// price summarizes what the trials have cost a group.
func (r row) price(subject string) trialreport.Price {
	sum := trialreport.Price{Leases: len(r) * (meteredLeases + 1)}
	var pauses []float64
	for _, trial := range r {
		p := trial.outcomes[subject].price
		pauses = append(pauses, p.paused.Seconds()/trial.ttl.Seconds())
		sum.Quarantined += count(p.quarantined)
		sum.LeasesLost += p.leasesLost
		sum.RenewalGap = max(sum.RenewalGap, p.renewalGap)
	}
	sum.Pause, sum.LongestPause = quantile.Of(pauses, 0.5), slices.Max(pauses)
	return sum
}

func count(b bool) int {
	if b {
		return 1
	}
	return 0
}

// report returns the table of all scenarios that ran. It has a line for each list of records.
func report(scenarios [][]trialreport.Record) string {
	lines := []string{"scenario\ttrials\trepeated\tTTL\t" + strings.Join(subjectNames, "\t")}
	for _, records := range scenarios {
		if len(records) == 0 {
			continue
		}
		cells := slices.Repeat([]string{"-"}, len(subjectNames))
		for _, r := range records {
			cells[slices.Index(subjectNames, r.Subject)] = cell(r)
		}
		r := records[0]
		lines = append(lines, fmt.Sprintf("%s\t%d\t%d\t%v\t%s", r.Scenario, r.Trials, r.Repeats, r.TTL, strings.Join(cells, "\t")))
	}
	return "Each cell: trials with two holders, trials with a token out of order, trials in which the holder kept its\n" +
		"lease, and the median pause until the first new lock (none: most trials ended without one).\n" + table(lines)
}

func cell(r trialreport.Record) string {
	tokens, pause := fmt.Sprint(r.Misordered), "none"
	if peers[r.Subject] {
		tokens = "-"
	}
	if r.FirstGrant > 0 {
		pause = fmt.Sprintf("%.1fs", r.FirstGrant.Seconds())
	}
	return fmt.Sprintf("%2d %2s %2d %5s", r.TwoHolders, tokens, r.HolderKept, pause)
}

// priceReport returns the table of what the scenarios have cost the groups.
func priceReport(records []trialreport.Record) string {
	lines := []string{"scenario\tsubject\tno new locks: median\tlongest\ttrials with a quarantine\tleases lost\tlongest renewal gap"}
	for _, r := range records {
		p, gap := r.Price, "-"
		if p.Leases == 0 {
			continue
		}
		if p.RenewalGap > 0 {
			gap = p.RenewalGap.Round(time.Millisecond).String()
		}
		lines = append(lines, fmt.Sprintf("%s\t%s\t%.2f\t%.2f\t%d of %d\t%d of %d\t%s",
			r.Scenario, r.Subject, p.Pause, p.LongestPause, p.Quarantined, r.Trials, p.LeasesLost, p.Leases, gap))
	}
	return fmt.Sprintf("The time without new locks is the sum of all gaps of more than %v between grants, divided by the TTL.\n", minPause) + table(lines)
}

// table aligns lines of tab-separated cells.
func table(lines []string) string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 1, ' ', tabwriter.Debug)
	_, _ = fmt.Fprintln(w, strings.ReplaceAll(strings.Join(lines, "\n"), "\t", "\t ")) // a Builder cannot fail
	_ = w.Flush()
	return text.String()
}
