package campaign

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/redlock/safetext"
)

// Results are the results of a campaign. They can be written as JSON and read again.
type Results struct {
	_ struct{}

	Started time.Time     `json:"started"`
	Took    time.Duration `json:"took"`
	Seed    uint64        `json:"seed"`
	// For is how long each scenario injected faults.
	For time.Duration `json:"for"`
	// Servers is [Plan].Servers.
	Servers int `json:"servers,omitempty"`
	// Attack is true if the faults hit programs that were already running, instead of a cluster that the harness started.
	Attack bool `json:"attack,omitempty"`
	// Command is the command that was run, and Machine describes the computer.
	Command string            `json:"command,omitempty"`
	Machine map[string]string `json:"machine,omitempty"`
	// Omitted lists the scenarios that were left out, with the reasons.
	Omitted []string `json:"omitted,omitempty"`
	// Err says why the campaign ended early, if it did.
	Err  string `json:"err,omitempty"`
	Runs []Run  `json:"runs"`
}

// A Run is the result of one scenario.
type Run struct {
	_ struct{}

	Scenario string       `json:"scenario"`
	About    string       `json:"about"`
	Err      string       `json:"err,omitempty"` // why the scenario could not be played as described
	Report   judge.Report `json:"report"`
	// OnlyAvailability is true if no fault of the scenario is designed to give the lock of a client program two holders.
	OnlyAvailability bool `json:"only_availability,omitempty"`
	// Output has a heading and the last lines that a client program printed, if it got no lock at all, or a lock was stuck after the faults.
	Output []string `json:"output,omitempty"`
	// Doubt says why the absence of violations proves nothing, if so: a history is incomplete, or a check could not run.
	Doubt string `json:"doubt,omitempty"`
	// Faults is the schedule, one line per fault.
	Faults []string `json:"faults"`
	// Missed lists the faults that do not count as coverage, each with the reason.
	Missed []string `json:"missed,omitempty"`
	// Assumed lists what the verdicts on a client program assume about its output.
	Assumed []string `json:"assumed,omitempty"`
	// Picture is the data for the page.
	Picture Picture `json:"picture"`
	// Phases summarize the attempts on uncontended locks before, during and after faults.
	Phases []Phase `json:"phases"`
	// Availability is the availability of uncontended locks during faults. It is zero if a fault affects more than a
	// minority of the nodes.
	Availability Availability `json:"availability"`
}

func newRun(s experiment.Scenario, report judge.Report, h experiment.History) Run {
	var nodes, others []string
	for node := range s.Nodes {
		nodes = append(nodes, experiment.NodeName(node))
	}
	for client := range s.Load.Clients {
		others = append(others, experiment.ClientName(client))
	}
	r := Run{Scenario: s.Name, About: s.About, Report: report, Picture: newPicture(s, nodes, others, h)}
	r.OnlyAvailability = strings.HasSuffix(s.About, onlyAvailability)
	r.Report.Short = append(r.Report.Short, missing(s, r.Picture.Bands)...)
	if !slices.ContainsFunc(h, func(e experiment.Event) bool { return e.Kind == experiment.Looked }) {
		r.Report.Verdicts = slices.DeleteFunc(r.Report.Verdicts, needsEnd)
	}
	for _, f := range s.Schedule {
		r.Faults = append(r.Faults, f.String())
	}
	r.Phases, r.Availability = latencies(h)
	if slices.ContainsFunc(s.Schedule, func(f experiment.Fault) bool { return 2*len(f.Nodes) > s.Nodes }) {
		r.Availability = Availability{}
	}
	return r
}

// tooFewVictims is the prefix of each message that missing returns.
const tooFewVictims = "faults with "

// missing lists the numbers of simultaneous victims that never occurred, although there was certainly time for such a
// fault.
func missing(s experiment.Scenario, bands []Band) []string {
	var list []string
	for victims := 1; victims <= s.Nodes; victims++ {
		planned := slices.ContainsFunc(guaranteedFaults(s.Schedule), func(f experiment.Fault) bool {
			return f.On == "" && max(len(f.Nodes), len(f.Clients)) == victims
		})
		if planned && !slices.ContainsFunc(bands, func(b Band) bool { return len(b.Victims) == victims }) {
			list = append(list, fmt.Sprintf("%s%d targets at once: 0, want at least 1", tooFewVictims, victims))
		}
	}
	return list
}

// needsEnd reports whether the verdict depends on the end of the run, which an aborted run does not have.
func needsEnd(v judge.Verdict) bool {
	return v.Invariant == judge.NoOrphans.Name || v.Invariant == judge.Liveness(0).Name || v.Invariant == grantedAgain.Name
}

// OK reports whether the scenario was played as described, without a Doubt, and all verdicts are OK.
func (r Run) OK() bool { return r.Err == "" && r.Doubt == "" && r.Report.OK() }

// Failed reports whether the run shows a violation, or was played to its end and lacks the coverage or the expected violation
// that its scenario requires. A run that is neither OK nor Failed is inconclusive.
func (r Run) Failed() bool {
	return slices.ContainsFunc(r.Report.Verdicts, func(v judge.Verdict) bool { return !v.MustBreak && !v.OK() }) ||
		r.Err == "" && r.Doubt == "" && !r.OK()
}

// AddChecks adds the verdicts of additional checks, such as those of [Stage].Check. A check that could not run is a Doubt.
func (r *Run) AddChecks(verdicts []judge.Verdict) {
	for _, v := range verdicts {
		if r.Doubt == "" && v.Unchecked != "" {
			r.Doubt = v.Invariant + ": " + v.Unchecked
		}
	}
	r.Report.Verdicts = append(r.Report.Verdicts, verdicts...)
}

// Unchecked returns the names of the invariants that had nothing to check.
func (r Run) Unchecked() (names []string) {
	for _, v := range r.Report.Verdicts {
		if v.Unchecked != "" {
			names = append(names, v.Invariant)
		}
	}
	return names
}

// shownViolations is how many violations of one invariant get a line each.
const shownViolations = 3

// Violations describes everything that went wrong, one line each. Repeated violations of an invariant are counted.
func (r Run) Violations() []string {
	var lines []string
	add := func(format string, args ...any) {
		lines = append(lines, fmt.Sprintf("%s: %s", r.Scenario, fmt.Sprintf(format, args...)))
	}
	if r.Err != "" {
		add("the scenario could not run: %s", firstLine(r.Err))
	}
	for _, v := range r.Report.Verdicts {
		switch {
		case v.OK() || v.MustBreak && r.Err != "":
		case v.MustBreak:
			add("a violation of %s was expected, but none was detected", v.Invariant)
		default:
			shown := v.Violations[:min(len(v.Violations), shownViolations)]
			for _, violation := range shown {
				add("%s at %v: %s", v.Invariant, violation.At.Round(time.Microsecond), violation.Text)
			}
			if more := v.Total - len(shown); more > 0 {
				add("%s: %d more violation%s", v.Invariant, more, plural(more))
			}
		}
	}
	if r.Err != "" || r.Doubt != "" { // each explains a lack of coverage
		return lines
	}
	for _, missing := range r.Report.Short {
		add("too little coverage: %s", missing)
	}
	if len(lines) == 0 && !r.OK() {
		add("no lock was acquired, or no invariant was checked")
	}
	return lines
}

// OK reports whether the campaign did not end early, and all scenarios are OK.
func (r *Results) OK() bool {
	return r.Err == "" && len(r.Runs) > 0 && !slices.ContainsFunc(r.Runs, func(run Run) bool { return !run.OK() })
}

// Acquired returns the total number of leases.
func (r *Results) Acquired() int {
	sum := 0
	for _, run := range r.Runs {
		sum += run.Report.Covered.Acquired
	}
	return sum
}

// Available returns the availability of all runs together, without a Bound: each run has its own.
func (r *Results) Available() Availability {
	var sum Availability
	for _, run := range r.Runs {
		sum.Attempts += run.Availability.Attempts
		sum.Within += run.Availability.Within
		sum.Healthy += run.Availability.Healthy
		sum.HealthyWithin += run.Availability.HealthyWithin
	}
	return sum
}

// Broken returns the number of violations of invariants that had to hold.
func (r *Results) Broken() int {
	sum := 0
	for _, run := range r.Runs {
		for _, v := range run.Report.Verdicts {
			if !v.MustBreak {
				sum += v.Total
			}
		}
	}
	return sum
}

// WriteJSON writes the results as JSON.
func (r *Results) WriteJSON(w io.Writer) error {
	text, err := json.Marshal(r)
	if err == nil {
		_, err = w.Write(append(safetext.EscapeJSON(safetext.KeepBytes(text, r)), '\n'))
	}
	return err
}

// ReadResults reads results written by [Results.WriteJSON].
func ReadResults(r io.Reader) (*Results, error) {
	var results Results
	text, err := io.ReadAll(r)
	if err == nil {
		err = json.Unmarshal(text, &results) // which also refuses a second document
	}
	if err != nil {
		return nil, fmt.Errorf("campaign: results: %w", err)
	}
	return &results, nil
}
