package campaign

import (
	"cmp"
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
	s.Prepare = nil
	if s.Topology == experiment.Independent { // a group keeps its one node, and its time to recover, which grantedAgain needs
		s.Nodes, s.Quarantine = servers, 0
	}
	if s.Topology == experiment.Sharded { // so that a program which uses the names as keys has its locks in the migrating slot
		for i, name := range s.Load.Locks {
			s.Load.Locks[i] = "{" + experiment.ClusterTag + "}:" + name
		}
	}
	s.Least.Acquired, s.Least.Contended = clients, 0
	s.About, _, _ = strings.Cut(s.About, "; ") // the rest is about this project's lock
	delete(s.Least.Faults, experiment.Reset)   // a program that connects for each command may have no connection then
	for i, f := range s.Schedule {
		switch { // a fault shows nothing unless a lock is held
		case f.Kind == experiment.StopClient || f.Kind == experiment.KillClient:
			s.Schedule[i].On, s.Schedule[i].Clients = experiment.Acquired, nil
		case s.Topology == experiment.Independent:
			s.Schedule[i].AwaitGrant = 3 * ttl // the program may be starting, or the previous fault may have left keys behind
		}
		var victims []int
		for _, node := range f.Nodes {
			victims = append(victims, node%servers)
		}
		slices.Sort(victims)
		s.Schedule[i].Nodes = slices.Compact(victims)
	}
	s.Holds = trace.Invariants(trace.DefaultClockError)
}

// addDoubts adds to the run of a program what its invariants do not report: suspected violations, and faults that show nothing.
func (r *Run) addDoubts(h experiment.History) {
	hits := r.discountMisses(h)
	r.Assumed = trace.Assumptions(h, trace.DefaultClockError)
	if r.Err != "" || slices.ContainsFunc(r.Report.Verdicts, func(v judge.Verdict) bool { return !v.OK() && !strings.HasPrefix(v.About, CheckPrefix) }) {
		return
	}
	r.Doubt = cmp.Or(trace.Doubt(h, trace.DefaultClockError), r.Doubt)
	if r.Doubt == "" && hits == 0 && len(r.Report.Least.Faults) > 0 {
		r.Doubt = "no fault hit the program while it held a lock: make it lock on the servers in REDIS_URL or CHAOS_SERVERS, " +
			"hold each lock for longer, or raise --for"
	}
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
	return Run{Scenario: s.Name, About: s.About, Report: judge.Judge(s, h), Picture: newPicture(s, nodes, clients, h)}
}
