package demo

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/quantile"
)

// A Report is the result of a demo. It is the output of redlock demo --json.
type Report struct {
	Nodes        string        `json:"nodes"`
	NodeNames    []string      `json:"node_names"`
	Workers      int           `json:"workers"`
	TTL          cli.Millis    `json:"ttl_ms"`
	Seed         uint64        `json:"seed"`
	Ran          cli.Millis    `json:"ran_ms"`
	Interrupted  bool          `json:"interrupted"`
	Acquisitions int           `json:"acquisitions"`
	PerWorker    []int         `json:"per_worker"`
	HandOver     handOver      `json:"hand_over"`
	LongestWait  cli.Millis    `json:"longest_wait_ms"`
	Renewals     int           `json:"renewals"`
	Losses       int           `json:"losses"`
	Faults       []faultReport `json:"faults"`
	Overlaps     int           `json:"overlaps"`
	Intrusions   int           `json:"intrusions"`
	Problems     []string      `json:"problems"`
}

// A handOver summarizes the times from a release to the next acquisition.
type handOver struct {
	Count int        `json:"count"`
	P50   cli.Millis `json:"p50_ms"`
	P99   cli.Millis `json:"p99_ms"`
}

// A faultReport is one fault, with the number of acquisitions during it.
type faultReport struct {
	Node string `json:"node"`
	Kind string `json:"kind"`
	// From is when the fault began, or 0 if it never did.
	From cli.Millis `json:"from_ms"`
	To   cli.Millis `json:"to_ms"`
	// Fired is true if the observer saw the node fail to reply during the fault.
	Fired bool `json:"fired"`
	// Back is true once the fault is over.
	Back         bool `json:"back"`
	Acquisitions int  `json:"acquisitions"`

	kind experiment.FaultKind
	// number is the node's number, counted from 1.
	number int
}

// newReport evaluates a demo that has ended.
func newReport(d *demo, interrupted bool, verdicts []judge.Verdict) Report {
	gaps := d.handOvers()
	p := Report{
		Nodes: d.kind, NodeNames: d.nodes, Workers: workers, TTL: cli.Millis(demoTTL), Seed: d.seed, Ran: cli.Millis(d.now), Interrupted: interrupted,
		Acquisitions: len(d.holds), PerWorker: d.perWorker(),
		HandOver:    handOver{Count: len(gaps), P50: cli.Millis(quantile.Of(gaps, 0.50)), P99: cli.Millis(quantile.Of(gaps, 0.99))},
		LongestWait: cli.Millis(d.longestWait), Renewals: d.renewals, Losses: d.losses, Intrusions: d.intrusions,
		Faults: []faultReport{}, Problems: []string{},
	}
	for _, f := range d.faults {
		if interrupted && !f.Fired {
			continue // the demo was interrupted before this fault took effect
		}
		f.Node = d.nodes[f.number-1]
		if !f.Back {
			f.To = p.Ran
		}
		for _, h := range d.holds {
			if f.Fired && h.from >= time.Duration(f.From) && h.from < time.Duration(f.To) {
				f.Acquisitions++
			}
		}
		p.Faults = append(p.Faults, f)
	}
	p.findProblems(verdicts)
	return p
}

// maxListed is how many violations of one kind are described.
const maxListed = 5

// findProblems fills in p.Overlaps and p.Problems. A problem is a violated invariant, or a reason why the demo proves
// nothing.
func (p *Report) findProblems(verdicts []judge.Verdict) {
	for _, v := range verdicts {
		if v.Invariant == judge.MutualExclusion.Name {
			p.Overlaps = v.Total
		}
		for _, violation := range v.Violations[:min(len(v.Violations), maxListed)] {
			p.problem("%s", leaseName.ReplaceAllString(violation.Text, "worker $1"))
		}
		if more := v.Total - maxListed; more > 0 {
			p.problem("and %d more like these", more)
		}
	}
	if p.Intrusions > 0 {
		p.problem("two workers were in the critical section %s", cli.Plural(p.Intrusions, "time"))
	}
	if p.Acquisitions == 0 && !p.Interrupted {
		p.problem("no worker acquired the lock, so this proves nothing")
	}
	for _, f := range p.Faults {
		if !f.Fired && !p.Interrupted {
			p.problem("node %d should have been %s but kept replying, so this proves nothing", f.number, faultWords[f.kind].done)
		}
	}
}

// leaseName matches the name of a lease in the text of a violation, such as c8/2, and captures the client's number.
var leaseName = regexp.MustCompile(`\bc(\d+)/\d+`)

func (p *Report) problem(format string, args ...any) {
	p.Problems = append(p.Problems, fmt.Sprintf(format, args...))
}

// String returns the report as text.
func (p Report) String() string {
	var s strings.Builder
	row := func(title, format string, args ...any) {
		fmt.Fprintf(&s, "  %-13s %s\n", title, fmt.Sprintf(format, args...))
	}
	fmt.Fprintf(&s, "\nResult after %s (TTL %v, seed %d):\n\n", cli.Seconds(time.Duration(p.Ran)), time.Duration(p.TTL), p.Seed)
	row("acquisitions", "%d (per worker: %s)", p.Acquisitions, strings.Trim(fmt.Sprint(p.PerWorker), "[]"))
	row("handover", "median %s, p99 %s (from a release to the next acquisition)", p.HandOver.P50.Short(), p.HandOver.P99.Short())
	row("longest wait", "%s", p.LongestWait.Short())
	row("renewals", "%d", p.Renewals)
	row("lost leases", "%d", p.Losses)
	title := "faults"
	for _, f := range p.Faults {
		row(title, "%v", f)
		title = ""
	}
	row("overlaps", "%d", p.Overlaps)
	s.WriteString("\n" + p.verdict() + "\n")
	return s.String()
}

// String returns the fault as one line.
func (f faultReport) String() string {
	if !f.Fired {
		return fmt.Sprintf("node %d was not %s", f.number, faultWords[f.kind].done)
	}
	text := fmt.Sprintf("node %d %s from %s to %s: %d acquisitions in that time",
		f.number, faultWords[f.kind].done, cli.Seconds(time.Duration(f.From)), cli.Seconds(time.Duration(f.To)), f.Acquisitions)
	if !f.Back {
		text += " (not recovered)"
	}
	return text
}

// verdict returns the conclusion. Acquisitions during each fault are reported but not required: a short fault on a slow
// machine may pass without one.
func (p Report) verdict() string {
	switch {
	case len(p.Problems) > 0:
		return "PROBLEMS:\n  " + strings.Join(p.Problems, "\n  ")
	case p.Interrupted && p.Acquisitions == 0:
		return "Stopped before any worker acquired the lock."
	case p.Interrupted:
		return "Stopped early. So far, no two workers held the lock at once."
	}
	return "No two workers held the lock at once."
}

// describeNodes returns the number and kind of the nodes.
func describeNodes(kind string, n int) string {
	if kind == KindServers {
		return fmt.Sprintf("%d redis-server processes", n)
	}
	return fmt.Sprintf("%d nodes in memory", n)
}
