package campaign

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/trace"
)

// CheckPrefix is the prefix of the About text of a [judge.Verdict] from [Stage].Check. [JudgeAgain] keeps verdicts with
// this prefix.
const CheckPrefix = "the command succeeds: "

// forPrograms adapts the scenario to external programs whose lock uses the given number of servers. Their logs show only who
// holds the lock, so votes and stored keys are not checked.
func forPrograms(s *experiment.Scenario, servers int) {
	s.Holds = trace.Invariants(trace.DefaultClockError)
	if s.Topology == experiment.Independent { // a group keeps its one node, and its time to recover
		s.Nodes, s.Quarantine = servers, 0
	}
	if s.Topology == experiment.Sharded { // so that a program which uses the names as keys has its locks in the migrating slot
		for i, name := range s.Load.Locks {
			s.Load.Locks[i] = "{" + experiment.ClusterTag + "}:" + name
		}
	}
	s.Least.Acquired, s.Least.Contended = clients, 0
	delete(s.Least.Faults, experiment.Reset) // a program that connects for each command may have no connection then
	for i := range s.Schedule {
		aimAtPrograms(&s.Schedule[i], s.Nodes)
	}
	s.About, _, _ = strings.Cut(s.About, "; ") // the rest is about this project's lock
	if !slices.ContainsFunc(s.Schedule, func(f experiment.Fault) bool { return endangersHolder(f, s.Nodes) }) {
		s.About += onlyAvailability
	}
}

// aimAtPrograms makes the fault start while a lock is held, on servers that the programs have.
func aimAtPrograms(f *experiment.Fault, nodes int) {
	switch {
	case f.Kind.Target() == experiment.TargetClients:
		f.On, f.Clients = experiment.Acquired, nil
	case f.On == "" && f.Kind.Topology() == experiment.Independent:
		f.AwaitGrant = 3 * ttl // the program may be starting, or the previous fault may have left keys behind
	}
	if losesKeys(f.Kind) {
		f.For = time.Millisecond // the holder must still be at work when the server returns
	}
	var victims []int
	for _, node := range f.Nodes {
		victims = append(victims, node%nodes)
	}
	if f.On != "" && f.Kind.Target() == experiment.TargetLinks { // the holder must reach no server, however many there are
		for node := range nodes {
			victims = append(victims, node)
		}
	}
	slices.Sort(victims)
	f.Nodes = slices.Compact(victims)
}

func losesKeys(kind experiment.FaultKind) bool {
	return kind == experiment.Wipe || kind == experiment.KillWiped || kind == experiment.ShutdownWiped
}

// onlyAvailability ends the description of a scenario that is not designed to give a program's lock two holders.
const onlyAvailability = "; tests only availability"

// endangersHolder reports whether the fault lets another client acquire a lock while its holder is at work. The other faults
// keep all clients from the servers alike, or lose no key on a majority.
func endangersHolder(f experiment.Fault, nodes int) bool {
	switch {
	case losesKeys(f.Kind):
		return 2*len(f.Nodes) > nodes
	case f.Kind == experiment.StopClient, f.Kind == experiment.Cut && f.On != "":
		return true
	}
	return f.Kind.Topology() != experiment.Independent && f.Kind != experiment.SlotMigration
}

// addDoubts adds to the run of a program what its invariants do not report: suspected violations, faults that show nothing,
// and a program that does not recover.
func (r *Run) addDoubts(h experiment.History, load experiment.Load) {
	hits := r.discountMisses(h)
	r.Assumed = trace.Assumptions(h, trace.DefaultClockError)
	if r.Err != "" || slices.ContainsFunc(r.Report.Verdicts, func(v judge.Verdict) bool { return !v.OK() && !strings.HasPrefix(v.About, CheckPrefix) }) {
		return
	}
	if suspicion := trace.Doubt(h, trace.DefaultClockError); suspicion != "" {
		r.Doubt, r.Picture.Suspected = suspicion, suspected(h, trace.DefaultClockError)
	} else if why := r.whyUntested(h, hits, load); why != "" {
		r.Doubt = why + maxTTLAdvice(h, load.TTL)
	}
}

// whyUntested returns why a run without violations does not clear the program, or "". hits is the number of faults that count.
func (r *Run) whyUntested(h experiment.History, hits int, load experiment.Load) string {
	held := holdings(h)
	switch stuck := whyStuck(h, load); {
	case stuck != "":
		return stuck
	case !slices.ContainsFunc(held, holding.passedOn):
		return "no lock ever passed from one client to another: " + remedy(h, held, load)
	case hits == 0 && len(r.Report.Least.Faults) > 0:
		return "no fault put a held lock at risk: " + remedy(h, held, load)
	case len(r.Report.Short) > 0:
		return "too little coverage: " + strings.Join(r.Report.Short, "; ") + ": raise --for"
	}
	return ""
}

// remedy returns what to change so that the faults can expose a bug of the program.
func remedy(h experiment.History, held []holding, load experiment.Load) string {
	useTTL := fmt.Sprintf("give each lock the TTL in CHAOS_TTL_MS (%v)", load.TTL)
	key := slices.IndexFunc(h, func(e experiment.Event) bool { return e.Kind == experiment.Found })
	long := slices.IndexFunc(held, func(l holding) bool { return l.ttl > load.TTL })
	other := slices.IndexFunc(held, func(l holding) bool { return !slices.Contains(load.Locks, l.lock) })
	switch {
	case len(held) > 0 && !slices.ContainsFunc(held, func(l holding) bool { return l.client != held[0].client }):
		return fmt.Sprintf("only %s got locks, so let all %d copies of the program run at once and compete for them", held[0].client, load.Clients)
	case other >= 0 && !held[other].inDemand:
		return fmt.Sprintf("the clients do not compete for locks such as %q, so use the names in CHAOS_LOCKS", truncate(held[other].lock))
	case key >= 0:
		return describeKey(&h[key]) + ", so " + useTTL
	case long >= 0:
		return fmt.Sprintf("the program logs a TTL of %v, so %s", held[long].ttl, useTTL)
	}
	return "lock on the servers in REDIS_URL or CHAOS_SERVERS, " + useTTL + `, retry a held lock within half a second, hold each lock ` +
		`for longer, log "lost" when the program gives up a lock, or raise --for`
}

// maxTTLAdvice returns the end of a sentence that says what to set, if the servers show that the program uses this project's
// lock with a MaxTTL above the TTL of the scenario. Otherwise it returns "".
func maxTTLAdvice(h experiment.History, ttl time.Duration) string {
	i := slices.IndexFunc(h, func(e experiment.Event) bool { return e.Kind == experiment.FoundMaxTTL && e.Remaining > ttl })
	if i < 0 {
		return ""
	}
	return fmt.Sprintf("; the program uses quorumlock with a MaxTTL of %v, so a server grants no locks for that long after a restart or a failover: "+
		"pass redlock.WithTTL(ttl) and redlock.WithMaxTTL(ttl) to redlock.Open, or --ttl and --max-ttl to the command redlock, with the TTL in CHAOS_TTL_MS (%v)",
		h[i].Remaining, ttl)
}

// suspected returns the periods of the violations that a history suggests but does not prove.
func suspected(h experiment.History, clocks time.Duration) (list []Overlap) {
	for _, f := range (&trace.Trace{History: h, Clocks: clocks}).Judge() {
		if f.What == trace.Unsure && len(list) < mostMarks {
			list = append(list, Overlap{
				From: f.From.Sub(time.Time{}).Microseconds(), To: f.To.Sub(time.Time{}).Microseconds(), Name: f.Lock, One: f.Client, Other: f.Next,
			})
		}
	}
	return list
}

// Witnessed builds a Run from the history of external programs that this package did not start. Nodes and clients keep
// their names from the history. The programs' clocks may differ by up to clocks.
func Witnessed(name string, clocks time.Duration, h experiment.History) Run {
	s := experiment.Scenario{Name: name, About: "the lock events that your programs logged, starting shortly before the fault", Holds: trace.Invariants(clocks)}
	var nodes, clients []string
	type member struct {
		list *[]string
		name string
	}
	known := make(map[member]bool)
	for _, e := range h {
		for list, name := range map[*[]string]string{&nodes: e.Node, &clients: e.Client, &s.Load.Locks: e.Name} {
			if name != "" && !known[member{list, name}] {
				*list, known[member{list, name}] = append(*list, name), true
			}
		}
	}
	run := Run{Scenario: s.Name, About: s.About, Report: judge.Judge(s, h), Picture: newPicture(s, nodes, clients, h)}
	run.Picture.Suspected = suspected(h, clocks)
	return run
}
