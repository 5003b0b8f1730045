package bench

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
)

// A Report holds all results. It is the output of redlock bench --json.
type Report struct {
	Nodes       []string       `json:"nodes"`
	Unavailable []string       `json:"unavailable_nodes,omitempty"`
	TTL         cli.Millis     `json:"ttl_ms"`
	For         cli.Millis     `json:"for_ms"`
	Interrupted bool           `json:"interrupted"`
	Loads       []loadResult   `json:"loads"`
	HandOff     *handOffResult `json:"hand_off,omitempty"`
}

// A loadResult is the result for callers that each use their own lock.
type loadResult struct {
	Callers   int       `json:"callers"`
	PerSecond rate      `json:"per_second"`
	Cycles    int64     `json:"cycles"`
	Failures  int64     `json:"failures"`
	Failure   string    `json:"failure,omitempty"` // the text of the first error
	Acquire   latencies `json:"acquire"`
	Extend    latencies `json:"extend"`
	Release   latencies `json:"release"`
}

// A handOffResult is the result for clients that compete for one lock.
type handOffResult struct {
	Clients   int       `json:"clients"`
	PerSecond rate      `json:"per_second"`
	HandOvers int64     `json:"hand_overs"`
	Failures  int64     `json:"failures"`
	Failure   string    `json:"failure,omitempty"`
	Gap       latencies `json:"gap"`
}

// latencies summarizes the measured durations of one operation.
type latencies struct {
	Count int64      `json:"count"`
	P50   cli.Millis `json:"p50_ms"`
	P99   cli.Millis `json:"p99_ms"`
	Max   cli.Millis `json:"max_ms"`
}

// A rate is a number per second, rounded to one decimal.
type rate float64

func (r rate) String() string { return fmt.Sprintf("%.0f", float64(r)) }

func perSecond(count int64, took time.Duration) rate {
	return rate(math.Round(float64(count)/took.Seconds()*10) / 10)
}

// String returns the results as a table with explanations.
func (p Report) String() string {
	t := cli.Table{{"OPERATION", "CALLERS", "PER SECOND", "P50", "P99", "MAX", "FAILED"}}
	var reasons []string // the first error of each measurement
	for _, l := range p.Loads {
		callers := fmt.Sprint(l.Callers)
		t = append(t,
			l.Acquire.row("acquire", callers, "", ""),
			l.Extend.row("extend", callers, "", ""),
			l.Release.row("release", callers, "", ""),
			[]string{"full cycle", callers, l.PerSecond.String(), "", "", "", fmt.Sprint(l.Failures)})
		reasons = append(reasons, l.Failure)
	}
	if h := p.HandOff; h != nil {
		t = append(t, h.Gap.row("handover", fmt.Sprint(h.Clients), h.PerSecond.String(), fmt.Sprint(h.Failures)))
		reasons = append(reasons, h.Failure)
	}
	reasons = slices.DeleteFunc(reasons, func(reason string) bool { return reason == "" })
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n%s, TTL %v. Each caller has its own lock", t, cli.Plural(len(p.Nodes), "node"), time.Duration(p.TTL))
	if p.HandOff != nil {
		b.WriteString("; a handover is the time\nfrom the release of a lock to its acquisition by another client")
	}
	b.WriteString(".\n")
	for _, node := range p.Unavailable {
		fmt.Fprintf(&b, "Warning: %s did not grant locks all the time, so these are not the figures of all nodes.\n", node)
	}
	switch {
	case len(reasons) > 0:
		b.WriteString("Locks whose release failed remain until they expire.\n")
	case len(p.Loads) > 0 || p.HandOff != nil:
		b.WriteString("All locks were released.\n")
	}
	for _, reason := range reasons {
		fmt.Fprintf(&b, "First failure: %s\n", reason)
	}
	if p.Interrupted {
		b.WriteString("Stopped early.\n")
	}
	return b.String()
}

// allLoadsCompleted reports whether every load has completed at least one cycle.
func (p Report) allLoadsCompleted() bool {
	return !slices.ContainsFunc(p.Loads, func(l loadResult) bool { return l.Cycles == 0 })
}

func (b latencies) row(what, callers, perSecond, failed string) []string {
	if b.Count == 0 {
		return []string{what, callers, perSecond, "-", "-", "-", failed}
	}
	return []string{what, callers, perSecond, b.P50.Short(), b.P99.Short(), b.Max.Short(), failed}
}
