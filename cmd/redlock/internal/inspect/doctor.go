package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/redlock"
)

// DoctorCommand is redlock doctor.
type DoctorCommand struct {
	connect.NodesFlag
	connect.GuardFlag
	Name  string        `placeholder:"LOCK" help:"Name of the test lock, if the Redis user is limited to certain keys."`
	For   time.Duration `default:"3s" help:"How long to measure the clocks, from 100ms to 1h."`
	Watch bool          `help:"Repeat the check until Ctrl-C, and print whenever the findings change."`
	TTL   time.Duration `name:"ttl" default:"10s" help:"TTL of your locks. A node must reply within a twentieth of it, or a quarter if it is the only node."`
	connect.MaxTTLFlag
	cli.JSONFlag
}

const (
	minCheckTime = 100 * time.Millisecond
	maxCheckTime = time.Hour
)

// Validate returns an error if the value of a flag is out of range.
func (c DoctorCommand) Validate() error {
	return cli.ErrorIf(c.For < minCheckTime || c.For > maxCheckTime, "--for %v must be between %v and %v", c.For, minCheckTime, maxCheckTime)
}

// Run checks the nodes once, or until Ctrl-C with --watch.
func (c DoctorCommand) Run(env *cli.Env) error {
	nodes, err := c.Open(true)
	if err != nil {
		return err
	}
	locker, err := redlock.NewWithNodes(nodes, c.GuardOption(), redlock.WithEvenNodes(), redlock.WithTTL(c.TTL), redlock.WithMaxTTL(c.MaxTTL))
	if err != nil {
		return err
	}
	defer locker.Close()        //nolint:errcheck // a failed Close loses nothing: the check has released its locks
	connect.MuteWarnings(nodes) // the findings would repeat them
	ctx, stop := cli.UntilSignal(env.Ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	opts := []redlock.CheckOption{redlock.WithCheckTime(c.For)}
	if c.Name != "" {
		opts = append(opts, redlock.WithCheckName(c.Name))
	}
	var d DoctorDocument
	for again := true; again; again = c.Watch {
		report, err := locker.Check(ctx, opts...)
		if c.Watch && ctx.Err() != nil && errors.Is(err, context.Canceled) {
			break // Ctrl-C is the normal way to stop --watch
		} else if err != nil {
			return err
		}
		before := d
		if d = newDoctorDocument(report); before.Worst != "" && slices.EqualFunc(before.Findings, d.Findings, FindingDocument.sameKind) {
			continue
		}
		if c.JSON && c.Watch {
			err = cli.WriteJSONLine(env.Stdout, d)
		} else {
			err = c.Print(env.Stdout, d)
		}
		if err != nil {
			return err
		}
	}
	if d.Worst == redlock.Fault.String() {
		return cli.ExitWith(cli.ExitFailed, nil)
	}
	return nil
}

// A DoctorDocument is the output of redlock doctor --json.
type DoctorDocument struct {
	Worst     string               `json:"worst"`
	Findings  []FindingDocument    `json:"findings"`
	Unchecked []string             `json:"unchecked"`
	Spacing   cli.Millis           `json:"spacing_ms"`
	Nodes     []doctorNodeDocument `json:"nodes"`
}

// A FindingDocument is one finding of redlock doctor: what was found, its risk and its fix.
type FindingDocument struct {
	Severity string `json:"severity"`
	Code     string `json:"code"`
	Node     string `json:"node,omitempty"`
	Found    string `json:"found"`
	Risk     string `json:"risk"`
	Fix      string `json:"fix"`
}

type doctorNodeDocument struct {
	Node        string         `json:"node"`
	Version     string         `json:"version,omitempty"`
	Role        string         `json:"role,omitempty"`
	Run         string         `json:"run_id,omitempty"`
	Up          cli.Millis     `json:"up_ms"`
	Persistence string         `json:"persistence,omitempty"`
	RoundTrip   cli.Millis     `json:"round_trip_ms"`
	Guard       string         `json:"guard"`
	Quarantine  *cli.Millis    `json:"quarantine_ms,omitempty"`
	Cause       *causeDocument `json:"cause,omitempty"`
	Clock       *clockDocument `json:"clock,omitempty"`
	Group       *groupDocument `json:"group,omitempty"`
	Error       string         `json:"error,omitempty"`

	// unavailable is true if the node fails, and quarantined if it works but grants no locks yet.
	unavailable, quarantined bool
	// unconfirmed is true if a group will probably, but not certainly, grant the next lock.
	unconfirmed bool
}

type groupDocument struct {
	Primary  string `json:"primary"`
	Replicas int    `json:"replicas"`
	Online   int    `json:"online"`
	Working  int    `json:"working"`
	Tag      string `json:"tag,omitempty"`
	Slot     *int   `json:"slot,omitempty"`
}

// newGroupDocument returns nil if g is nil.
func newGroupDocument(g *redlock.GroupCheck) *groupDocument {
	if g == nil {
		return nil
	}
	d := &groupDocument{Primary: g.Primary, Replicas: g.Replicas, Online: g.Online, Working: g.Working, Tag: g.Tag}
	if g.Tag != "" {
		d.Slot = &g.Slot
	}
	return d
}

type clockDocument struct {
	Offset      cli.Millis `json:"offset_ms"`
	OffsetError cli.Millis `json:"offset_error_ms"`
	Rate        *float64   `json:"rate,omitempty"`
	RateError   *float64   `json:"rate_error,omitempty"`
	Steps       uint64     `json:"steps"`
}

func newDoctorDocument(r redlock.CheckReport) DoctorDocument {
	d := DoctorDocument{Worst: "none", Findings: []FindingDocument{}, Spacing: cli.Millis(r.Spacing), Nodes: []doctorNodeDocument{}}
	d.Unchecked = append([]string{}, r.Unchecked...)
	if worst := r.Worst(); worst > 0 {
		d.Worst = worst.String()
	}
	for _, f := range r.Findings {
		d.Findings = append(d.Findings, FindingDocument{f.Severity.String(), f.Code, f.Node, cli.Redact(f.Found), f.Risk, cli.WithFlagNames(f.Fix)})
	}
	for _, n := range r.Nodes {
		node := doctorNodeDocument{
			Node: n.Node, Version: n.Version, Role: n.Role, Run: n.RunID, Up: cli.Millis(n.Uptime),
			Persistence: n.Persistence, RoundTrip: cli.Millis(n.RoundTrip), Guard: n.Guard.State.String(), Quarantine: quarantineOf(n.Guard),
			Group: newGroupDocument(n.Group), unavailable: n.Err != nil || n.Guard.Err != nil, quarantined: staysInQuarantine(n.Guard),
			Cause: causeOf(n.Guard), unconfirmed: n.Guard.Unconfirmed,
		}
		if n.Err != nil {
			node.Error = cli.NodeReason(n.Err)
		}
		if c := n.Clock; c.Known {
			node.Clock = &clockDocument{Offset: cli.Millis(c.Offset), OffsetError: cli.Millis(c.OffsetError), Steps: c.Steps}
			if !math.IsInf(c.RateError, 0) {
				node.Clock.Rate, node.Clock.RateError = &c.Rate, &c.RateError
			}
		}
		d.Nodes = append(d.Nodes, node)
	}
	return d
}

// String returns the table of nodes, the findings and a summary.
func (d DoctorDocument) String() string {
	t := cli.Table{{"NODE", "VERSION", "ROLE", "PERSISTENCE", "GRANTS LOCKS", "ROUND TRIP", "CLOCK OFFSET", "CLOCK DRIFT"}}
	for _, n := range d.Nodes {
		t = append(t, n.row())
	}
	var text strings.Builder
	text.WriteString(t.String() + "\n" + d.groupTable())
	counts := make(map[string]int)
	for i, f := range d.Findings {
		counts[f.Severity]++
		if slices.IndexFunc(d.Findings, f.sameFix) == i {
			writeFindings(&text, slices.DeleteFunc(slices.Clone(d.Findings), func(g FindingDocument) bool { return !f.sameFix(g) }))
		}
	}
	summary := "No problem was found."
	if faults, warnings := counts[redlock.Fault.String()], counts[redlock.Warning.String()]; faults+warnings > 0 {
		summary = fmt.Sprintf("%s, %s.", cli.Plural(faults, "fault"), cli.Plural(warnings, "warning"))
	}
	if len(d.Nodes) != 1 {
		summary += fmt.Sprintf(" In a rolling restart, wait %v between two nodes.", time.Duration(d.Spacing))
	}
	if len(d.Unchecked) > 0 {
		summary += " Not checked: " + strings.Join(d.Unchecked, "; ") + "."
	}
	return text.String() + summary + "\n"
}

// groupTable returns the table of replicated groups, or "" if there are none.
func (d DoctorDocument) groupTable() string {
	t := cli.Table{{"GROUP", "PRIMARY", "REPLICAS ONLINE", "SLOT"}}
	for _, n := range d.Nodes {
		g := n.Group
		if g == nil {
			continue
		}
		slot := "-"
		if g.Slot != nil {
			slot = strconv.Itoa(*g.Slot)
		}
		online := fmt.Sprintf("%d of %d", g.Online, g.Replicas)
		if g.Working < g.Online {
			online += fmt.Sprintf(" (%d working)", g.Working)
		}
		t = append(t, []string{n.Node, orDash(g.Primary), online, slot})
	}
	if len(t) == 1 {
		return ""
	}
	return t.String() + "\n"
}

// writeFindings writes a group of findings, and then the risk and the fix that they share. The same problem on several nodes
// forms such a group.
func writeFindings(text *strings.Builder, alike []FindingDocument) {
	label := strings.ToUpper(alike[0].Severity)
	var causes cli.Causes
	for _, f := range alike {
		causes.Add(f.Node, cli.Printable(cli.OneLine(f.Found)))
	}
	for _, line := range causes.Lines() {
		fmt.Fprintf(text, "%s  %s\n", label, line)
		label = strings.Repeat(" ", len(label))
	}
	fmt.Fprintf(text, "    risk: %s\n    fix: %s\n\n", alike[0].Risk, alike[0].Fix)
}

func (f FindingDocument) sameFix(g FindingDocument) bool {
	return g.Severity == f.Severity && g.Risk == f.Risk && g.Fix == f.Fix
}

// sameKind reports whether f and g are the same finding. It ignores the texts, whose measurements change with each check.
func (f FindingDocument) sameKind(g FindingDocument) bool {
	return g.Severity == f.Severity && g.Code == f.Code && g.Node == f.Node
}

func (n doctorNodeDocument) row() []string {
	row := []string{n.Node, orDash(n.Version), orDash(n.Role), n.persistenceCell(), n.grantsCell(), "-", "-", "-"}
	if n.Clock != nil {
		row[5], row[6], row[7] = time.Duration(n.RoundTrip).Round(10*time.Microsecond).String(), n.Clock.offsetCell(), n.Clock.driftCell()
	}
	return row
}

func (n doctorNodeDocument) persistenceCell() string {
	switch n.Persistence {
	case "":
		return "-"
	case "none":
		return "no AOF"
	}
	return "AOF, fsync " + cli.Printable(n.Persistence)
}

// grantsCell says whether the node grants locks now.
func (n doctorNodeDocument) grantsCell() string {
	switch {
	case n.unavailable:
		return "no"
	case !n.quarantined && n.unconfirmed:
		return "probably"
	case !n.quarantined:
		return "yes"
	case n.Cause != nil && n.Cause.Pending:
		return "no (quarantine pending)"
	case n.Quarantine == nil:
		return "no (quarantine)"
	}
	return fmt.Sprintf("in %v (quarantine)", wholeSeconds(*n.Quarantine))
}

// offsetCell describes how far the clock is ahead or behind. An offset within the margin of error has no direction.
func (c clockDocument) offsetCell() string {
	switch bound := max(c.OffsetError, cli.Millis(50*time.Microsecond)); {
	case c.Offset > bound:
		return c.Offset.Short() + " ahead"
	case c.Offset < -bound:
		return (-c.Offset).Short() + " behind"
	default:
		return "under " + (2 * bound).Short()
	}
}

// driftCell describes how fast the clock runs. A drift within the margin of error has no direction.
func (c clockDocument) driftCell() string {
	if c.Rate == nil {
		return "-"
	}
	switch rate, margin := *c.Rate*100, max(*c.RateError*100, 0.005); {
	case rate > margin:
		return fmt.Sprintf("%.2f%% fast", rate)
	case rate < -margin:
		return fmt.Sprintf("%.2f%% slow", -rate)
	default:
		return fmt.Sprintf("under %.2f%%", max(math.Abs(rate)+margin, 0.01))
	}
}

func orDash(s string) string { return cmp.Or(cli.Printable(s), "-") }
