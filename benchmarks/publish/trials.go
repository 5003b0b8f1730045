package main

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/chaos/trialreport"
	"github.com/quorumlock/quorumlock/redlock"
)

// leastTrials of each scenario are needed for a median that says something about a rerun.
const leastTrials = 10

// leastScenarios says how many scenarios a whole run has, for the tables that add scenarios up. A partial run would make a
// library look safer than it is.
var leastScenarios = []struct {
	kind    trialreport.Kind
	subject string
	n       int
}{
	{trialreport.Fault, groupSubject, 30},
	{trialreport.Fault, threeTagsSubject, 5},
	{trialreport.Fault, plainSubject, 25},
	{trialreport.Fault, "redislock", 30},
	{trialreport.Fault, "redsync", 30},
	{trialreport.Addresses, groupSubject, 7},
	{trialreport.Soak, plainSubject, 1},
}

// The subjects of the failover trials.
const (
	groupSubject     = "group"
	threeTagsSubject = "three tags"
	plainSubject     = "plain node"
)

// events are the rows of the table of pauses and lost leases.
var events = []struct {
	scenario string
	replicas int
	text     string
}{
	{"maintenance/replica-reconnects", 2, "One replica reconnects"},
	{"maintenance/replica-restarts", 2, "One replica restarts"},
	{"maintenance/replica-restarts-without-delay", 2, "One replica restarts, with `repl-diskless-sync-delay 0`"},
	{"limit/replica-restarts-from-disk", 2, "One replica restarts, with `repl-diskless-sync no`"},
	{"maintenance/replica-never-synchronizes", 2, "One replica never finishes its synchronization"},
	{"maintenance/dead-replica-replaced", 2, "A silently dead replica is replaced"},
	{"maintenance/backup-of-trio", 2, "A backup with `redis-cli --rdb`"},
	{"maintenance/backup-of-pair", 1, "A backup with `redis-cli --rdb`"},
	{"limit/backup-of-pair-without-delay", 1, "A backup with `redis-cli --rdb`, with `repl-diskless-sync-delay 0`"},
	{"maintenance/old-primary-loads-slowly", 1, "After a failover, the old primary returns and loads its data"},
	{"limit/half-open-link", 1, "The only replica reconnects beside its half-open connection"},
	{"limit/both-replicas-reconnect", 2, "Both replicas reconnect"},
	{"limit/replica-dies-before-reconnection", 2, "One replica dies silently just before the other reconnects"},
	{"maintenance/full-primary", 1, "The primary is out of memory for twice the TTL; locks pause only for that time"},
	{"maintenance/replication-lag", 1, "Replication lags by 600 ms; locks are still granted, but so slowly that the whole trial counts as a gap"},
	{"sentinel/planned-failover", 1, "A planned failover under Sentinel"},
	{"sentinel/crash", 1, "The primary crashes under Sentinel"},
	{"rolling/sentinel-two-replicas", 2, "All servers restart under Sentinel"},
	{"rolling/sentinel-one-replica", 1, "All servers restart under Sentinel"},
	{"cluster/planned-failover", 1, "A planned failover of a Cluster's shard"},
	{"cluster/crash", 1, "The primary of a Cluster's shard crashes"},
	{"cluster/migration", 1, "The slot of the tag migrates to another shard"},
	{"rolling/cluster-two-replicas", 2, "All servers of a Cluster's shard restart"},
	{"rolling/cluster-one-replica", 1, "All servers of a Cluster's shard restart"},
	{"machine/two-replicas", 2, "A machine with a primary and replicas of other shards fails and returns"},
	{"machine/one-replica", 1, "A machine with a primary and a replica of another shard fails and returns"},
}

// trials are the results of "make failover".
type trials []trialreport.Record

// readTrials returns the records in a file, or an error if they are unfit to publish.
func readTrials(path string) (trials, error) {
	records, err := trialreport.Read(path)
	if err != nil {
		return nil, err
	}
	t := trials(records)
	// Scenarios end in a different order in each run. Sorted, two runs can be compared with diff.
	slices.SortStableFunc(t, func(a, b trialreport.Record) int { return strings.Compare(a.Scenario, b.Scenario) })
	if err := t.check(); err != nil {
		return nil, fmt.Errorf("%s cannot be published: %w", path, err)
	}
	return t, nil
}

func (t trials) check() error {
	var problems []error
	for _, r := range t.where(func(r trialreport.Record) bool { return r.Subject == groupSubject }) {
		switch {
		case r.Failed:
			problems = append(problems, fmt.Errorf("the scenario %q has failed", r.Scenario))
		case r.Kind != trialreport.Soak && r.Trials < leastTrials:
			problems = append(problems, fmt.Errorf("the scenario %q has %d trials, want at least %d", r.Scenario, r.Trials, leastTrials))
		case r.Kind == trialreport.Routine && !isEvent(r.Scenario):
			problems = append(problems, fmt.Errorf("the scenario %q has no description in benchmarks/publish/trials.go", r.Scenario))
		}
	}
	for _, least := range leastScenarios {
		if n := len(t.of(least.kind, least.subject)); n < least.n {
			problems = append(problems, fmt.Errorf("%q has %d scenarios of the kind %q, want at least %d", least.subject, n, least.kind, least.n))
		}
	}
	wanted := []string{"faults", "moves/sentinel", "moves/cluster"}
	for _, e := range events {
		wanted = append(wanted, e.scenario)
	}
	missing := measure.Where(wanted, func(name string) bool { return t.find(name, groupSubject).Trials == 0 })
	return errors.Join(append(problems, incomplete(missing))...)
}

// incomplete returns the error for a run that lacks the scenarios, or nil if there are none.
func incomplete(missing []string) error {
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("the run is incomplete: it lacks %s, such as %q", count(len(missing), "scenario"), missing[0])
}

func isEvent(scenario string) bool {
	for _, e := range events {
		if e.scenario == scenario {
			return true
		}
	}
	return false
}

func (t trials) where(wanted func(trialreport.Record) bool) trials { return measure.Where(t, wanted) }

func (t trials) of(kind trialreport.Kind, subject string) trials {
	return t.where(func(r trialreport.Record) bool { return r.Kind == kind && r.Subject == subject })
}

// find returns the record of a subject in a scenario, or the zero value.
func (t trials) find(scenario, subject string) trialreport.Record {
	for _, r := range t {
		if r.Scenario == scenario && r.Subject == subject {
			return r
		}
	}
	return trialreport.Record{}
}

// total adds up the counts of the records.
func (t trials) total() (sum trialreport.Record) {
	for _, r := range t {
		sum.Trials += r.Trials
		sum.Repeats += r.Repeats
		sum.TwoHolders += r.TwoHolders
		sum.Misordered += r.Misordered
		sum.ForeignWrites += r.ForeignWrites
	}
	return sum
}

// regions returns the generated parts of docs/design/benchmarks.md by name.
func (t trials) regions() map[string]string {
	return map[string]string{
		"trials-setup": t.setup(), "trials-faults": t.faults(), "trials-soaks": t.soaks(), "trials-addresses": t.addresses(),
		"trials-pauses": t.pauses(),
	}
}

// distinct returns the different descriptions of the records' setups.
func (t trials) distinct(describe func(trialreport.Setup) string) string {
	all := measure.Mapped(t, func(r trialreport.Record) string { return describe(r.Setup) })
	slices.Sort(all)
	return strings.Join(slices.Compact(all), " and ")
}

func (t trials) setup() string {
	return paragraph("The trials ran with %s.", t.distinct(func(s trialreport.Setup) string { return s.Server + " on " + count(s.Cores, "core") }))
}

// origin says which commits the trials have tested, and how many trials were repeated.
func (t trials) origin() string {
	timed := slices.Concat(t.of(trialreport.Fault, groupSubject), t.of(trialreport.Routine, groupSubject)).total()
	return paragraph("The stored failover trials are from %s. A trial that exceeds a time limit during a measured stall of the machine is repeated with a "+
		"longer TTL; the %s of faults and maintenance needed %s.",
		t.distinct(func(s trialreport.Setup) string { return fmt.Sprintf("commit %#q", s.Commit) }), count(timed.Trials, "trial"), count(timed.Repeats, "repetition"))
}

// faults compares the libraries in the scenarios of crashes, split brains, failbacks and slot migrations.
func (t trials) faults() string {
	var rows [][]string
	for _, s := range []struct {
		name, label string
		hasTokens   bool
	}{
		{groupSubject, "quorumlock, group URL", true},
		{threeTagsSubject, "quorumlock, three tags", true},
		{plainSubject, "quorumlock, plain URL", true},
		{"redislock", "redislock", false},
		{"redsync", "redsync", false},
	} {
		records := t.of(trialreport.Fault, s.name)
		sum, misordered := records.total(), "no tokens"
		if s.hasTokens {
			misordered = outOf(sum.Misordered, sum.Trials)
		}
		rows = append(rows, []string{s.label, whole(len(records)), outOf(sum.TwoHolders, sum.Trials), misordered, records.firstGrants()})
	}
	return markdownTable([]string{"Library", "Scenarios", "Trials with two holders", "Trials with a token out of order", "First new lock after the failover, with the default MaxTTL"}, rows)
}

// firstGrants formats the median and the range of the scenarios' times to the first new lock.
func (t trials) firstGrants() string {
	var pauses series
	for _, r := range t {
		if r.FirstGrant > 0 {
			pauses = append(pauses, firstGrantByDefault(r).Seconds())
		}
	}
	if len(pauses) == 0 {
		return "none"
	}
	return withSpread(pauses, inSeconds)
}

// firstGrantByDefault returns how long the first new lock would have taken with the default MaxTTL.
func firstGrantByDefault(r trialreport.Record) time.Duration {
	if r.FirstGrant <= r.TTL/2 { // too soon for a quarantine
		return r.FirstGrant
	}
	return withDefaultMaxTTL(r.FirstGrant, r.TTL)
}

func (t trials) soaks() string {
	var rows [][]string
	for _, s := range []struct{ scenario, subject, label string }{
		{"faults", groupSubject, "Random faults, group URL"},
		{"faults", plainSubject, "Random faults, plain URL"},
		{"moves/sentinel", groupSubject, "Random moves under Sentinel"},
		{"moves/cluster", groupSubject, "Random moves on a Cluster"},
	} {
		r, faults := t.find(s.scenario, s.subject), 0
		for _, n := range r.Faults {
			faults += n
		}
		rows = append(rows, []string{s.label, number(r.Lasted.Minutes()), whole(faults), whole(r.Grants), whole(r.TwoHolders), whole(r.Misordered)})
	}
	return markdownTable([]string{"Soak", "Minutes", "Random events", "Leases", "Overlaps of two leases", "Tokens out of order"}, rows)
}

func (t trials) addresses() string {
	records := t.of(trialreport.Addresses, groupSubject)
	sum := records.total()
	slowest := slices.Max(measure.Mapped(records, func(r trialreport.Record) time.Duration { return r.FirstGrant }))
	byDefault := slices.Max(measure.Mapped(records, firstGrantByDefault))
	return markdownTable([]string{
		"Scenarios", "Trials with two holders", "Trials with a write to the other installation",
		"Longest wait for a lock after the failover", "Longest wait with the default MaxTTL",
	}, [][]string{{
		whole(len(records)), outOf(sum.TwoHolders, sum.Trials), outOf(sum.ForeignWrites, sum.Trials),
		inSeconds(slowest.Seconds()), inSeconds(byDefault.Seconds()),
	}})
}

// pauses returns the table of pauses and lost leases.
func (t trials) pauses() string {
	var rows [][]string
	for _, e := range events {
		for _, s := range []struct{ name, suffix string }{{groupSubject, ""}, {threeTagsSubject, ", with three tags"}} {
			if r := t.find(e.scenario, s.name); r.Trials > 0 {
				pause := time.Duration(r.Price.Pause * float64(r.TTL))
				byDefault := pause
				if 2*r.Price.Quarantined > r.Trials { // so the median trial had a quarantine
					byDefault = withDefaultMaxTTL(pause, r.TTL)
				}
				rows = append(rows, []string{
					e.text + s.suffix, whole(e.replicas), unbroken(duration(r.TTL)), outOf(r.Price.Quarantined, r.Trials),
					unbroken(inSeconds(pause.Seconds())), unbroken(inSeconds(r.Price.LongestPause * r.TTL.Seconds())),
					unbroken(inSeconds(byDefault.Round(time.Second).Seconds())), outOf(r.Price.LeasesLost, r.Price.Leases),
				})
			}
		}
	}
	return markdownTable([]string{
		"Event", "`replicas`", "MaxTTL", "Trials with a quarantine", "Median pause", "Longest pause", "Median pause with the default MaxTTL", "Leases lost",
	}, rows)
}

// withDefaultMaxTTL converts a pause that ended with a quarantine of maxTTL. The failure itself takes the same time with any
// MaxTTL, and an event during a quarantine restarts that quarantine, so the difference counts once.
func withDefaultMaxTTL(pause, maxTTL time.Duration) time.Duration {
	return pause + redlock.DefaultMaxTTL - maxTTL
}

// inSeconds formats a number of seconds to a tenth.
func inSeconds(s float64) string { return grouped(math.Round(10*s)/10) + " s" }
