package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/alecthomas/kong"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
)

// StatusCommand is redlock status.
type StatusCommand struct {
	connect.NodesFlag
	connect.GuardFlag
	connect.MaxTTLFlag
	cli.JSONFlag
	Permits *int   `placeholder:"N" help:"Show the N permits of a semaphore, and any higher permits that are held."`
	Name    string `arg:"" help:"Name of the lock."`
}

// Validate returns an error for each flag whose value is out of range.
func (c StatusCommand) Validate() error { return connect.CheckPermits(c.Permits) }

// Run reads the lock from the nodes and prints the result.
func (c StatusCommand) Run(env *cli.Env, parsed *kong.Context) error {
	survey, err := c.NewSurvey(c.MaxTTL, c.GuardOption())
	if err != nil {
		return err
	}
	defer survey.Close()
	var (
		lock    StatusDocument
		permits PermitsDocument
	)
	err = survey.Read(env.Ctx, func(v connect.View) (conclusive bool, err error) {
		lock, permits, err = c.read(env.Ctx, v, connect.IsMaxTTLGiven(parsed))
		return lock.Verdict.isConclusive() && permits.isConclusive(), err
	})
	switch {
	case err != nil:
		return err
	case c.Permits != nil:
		return cli.RequireQuorum(c.Print(env.Stdout, permits), permits.isKnown())
	}
	return cli.RequireQuorum(c.Print(env.Stdout, lock), permits.isKnown()) // permit 0 is the lock itself
}

// read returns the state of the lock and of its permits.
func (c StatusCommand) read(ctx context.Context, v connect.View, knowsMaxTTL bool) (lock StatusDocument, permits PermitsDocument, err error) {
	found, errs := permitStatuses(ctx, v, c.Name)
	if !knowsMaxTTL {
		doubtFreeLocks(ctx, v, found, errs)
	}
	asked := 1
	if c.Permits != nil {
		asked = *c.Permits
	}
	for _, err := range errs[:asked] {
		if err != nil && !errors.Is(err, redlock.ErrNoQuorum) {
			return lock, permits, err
		}
	}
	lock, permits = newStatusDocument(found[0], errs[0]), newPermitsDocument(c.Name, found, errs, c.Permits)
	if c.Permits != nil {
		permits.causes = lock.causes()
		return lock, permits, nil
	}
	if slices.ContainsFunc(permits.Permits, func(p PermitDocument) bool { return p.Slot > 0 }) {
		lock.Permits = permits.Permits
	}
	guards, err := v.Locker.Guards(ctx)
	lock.addGuards(guards)
	return lock, permits, err
}

// A verdict says whether the lock is held, based on the replies of all nodes.
type verdict string

const (
	VerdictHeld      verdict = "held"
	VerdictFree      verdict = "free"
	verdictContended verdict = "contended"
	verdictNoLock    verdict = "no-lock"
	verdictUnknown   verdict = "unknown"
)

// isConclusive reports whether the verdict would stand if a failed node replied after all. A contended lock could turn out to
// be free.
func (v verdict) isConclusive() bool { return v != verdictUnknown && v != verdictContended }

// A StatusDocument is the state of one lock on all nodes. It is the output of redlock status --json.
type StatusDocument struct {
	Name      string         `json:"name"`
	Verdict   verdict        `json:"verdict"`
	Holder    string         `json:"holder,omitempty"`
	Remaining *cli.Millis    `json:"remaining_ms,omitempty"`
	Shared    bool           `json:"shared,omitempty"`
	Majority  int            `json:"majority"`
	Nodes     []nodeDocument `json:"nodes"`
	// Permits lists the permits that are or may be held. It is empty unless one of them is not permit 0, the lock itself.
	Permits []PermitDocument `json:"permits,omitempty"`

	// votes is the number of nodes that store the most common value, which is the holder's if the lock is held.
	votes int
	// free is the number of nodes without the key, and failed the number of nodes that returned an error.
	free   int
	failed int
	// thirdParty is true if the lock is held with a value that this library did not write.
	thirdParty bool
	// noLock says why the key cannot be a lock. It is empty unless a majority of the nodes store such a key.
	noLock string
}

type nodeDocument struct {
	Node      string      `json:"node"`
	State     string      `json:"state"`
	Holder    string      `json:"holder,omitempty"`
	Remaining *cli.Millis `json:"remaining_ms,omitempty"`
	Guard     string      `json:"guard,omitempty"`
	// Quarantine is nil unless the node is in a quarantine with a time limit.
	Quarantine *cli.Millis    `json:"quarantine_ms,omitempty"`
	Cause      *causeDocument `json:"cause,omitempty"`
	Error      string         `json:"error,omitempty"`

	// quarantine describes the node's quarantine for people. It is empty if there is none.
	quarantine string
	// doubt says why the reply of a node does not count, such as missing replicas. It is empty if there is no such reason.
	doubt string
}

// newStatusDocument derives the verdict from the replies of the nodes. The lock counts as free only if no client can have a
// majority, whatever the failed nodes store or the nodes in quarantine have lost. err is the error of [redlock.Locker.Status].
func newStatusDocument(s redlock.Status, err error) StatusDocument {
	d := StatusDocument{Name: s.Name, Majority: quorum.Majority(len(s.Nodes)), Nodes: []nodeDocument{}}
	value, votes := mostVotes(s.Nodes)
	d.votes, d.thirdParty = votes, s.Held && !s.Shared && !redlock.IsOwnValue(value)
	used := 0
	for _, node := range s.Nodes {
		n := nodeDocument{Node: node.Node, State: "free", doubt: doubtAbout(node.Node, err)}
		switch {
		case node.Err != nil:
			n.State, n.Error = "error", cli.NodeReason(node.Err)
			d.failed++
		case node.Held:
			n.State, n.Holder, n.Remaining = "held", node.Holder, finite(node.Remaining)
		default:
			d.free++
		}
		if why := whyNoLock(node); why != "" {
			if used++; used >= d.Majority {
				d.noLock = why
			}
		}
		d.Nodes = append(d.Nodes, n)
	}
	switch {
	case d.noLock != "":
		d.Verdict = verdictNoLock
	case s.Held:
		d.Verdict, d.Holder, d.Remaining, d.Shared = VerdictHeld, s.Holder, finite(s.Remaining), s.Shared
	case err != nil, d.votes+d.failed >= d.Majority:
		d.Verdict = verdictUnknown
	case d.free >= d.Majority:
		d.Verdict = VerdictFree
	default:
		d.Verdict = verdictContended
	}
	return d
}

// doubtAbout returns what err, the error of [redlock.Locker.Status], says about a node, or "". It leaves out a running
// quarantine, which describeQuarantine explains.
func doubtAbout(node string, err error) string {
	if failure, is := errors.AsType[*quorum.MissError](err); is {
		for _, failed := range failure.Nodes {
			if _, quarantined := errors.AsType[*quorum.QuarantineError](failed); failed.Node == node && !quarantined {
				return cli.NodeReason(failed)
			}
		}
	}
	return ""
}

func (d StatusDocument) addGuards(guards []redlock.NodeGuard) {
	for i, g := range guards {
		n := &d.Nodes[i]
		n.Guard, n.Quarantine, n.quarantine = g.State.String(), quarantineOf(g), describeQuarantine(g)
		n.Cause = causeOf(g)
	}
}

// mostVotes returns the value that the most nodes store, and the number of those nodes. It counts values, not holder labels,
// because two attempts by one client have the same label.
func mostVotes(nodes []redlock.NodeStatus) (value string, votes int) {
	count := make(map[string]int)
	for _, node := range nodes {
		if !node.Held {
			continue
		}
		if count[node.Value]++; count[node.Value] > votes {
			value, votes = node.Value, count[node.Value]
		}
	}
	return value, votes
}

// whyNoLock explains why the key on node cannot be a lock, or returns "" if it can. While such a key exists, the node grants
// the lock to no client.
func whyNoLock(node redlock.NodeStatus) string {
	failure, failed := errors.AsType[*redlock.NodeError](node.Err)
	switch {
	case failed && failure.Code == "WRONGTYPE":
		return "the key is not a string"
	case node.Held && node.Remaining < 0:
		return "the key never expires"
	}
	return ""
}

// String returns a table of the nodes and the verdict or, if permits are held, a table of the permits. The nodes that have
// failed or are in quarantine follow.
func (d StatusDocument) String() string {
	t := cli.Table{{"NODE", "STATE", "HOLDER", "EXPIRES IN"}}
	for _, n := range d.Nodes {
		switch {
		case n.State == "held":
			t = append(t, []string{n.Node, n.State, cli.HolderCell(n.Holder), formatRemaining(n.Remaining)})
		case n.State == "free" && n.quarantine != "":
			t = append(t, []string{n.Node, "in quarantine"})
		default:
			t = append(t, []string{n.Node, n.State})
		}
	}
	if len(d.Permits) > 0 {
		return PermitsDocument{Name: d.Name, Held: countPermits(d.Permits, VerdictHeld), Permits: d.Permits, causes: d.causes()}.String()
	}
	return fmt.Sprintf("%s\n%s\n%s", t.WithoutEmptyColumns(), d.summary(), d.causes())
}

// causes returns lines that name the nodes that have failed or are in quarantine.
func (d StatusDocument) causes() string {
	var causes cli.Causes
	for _, n := range d.Nodes {
		causes.Add(n.Node, cmp.Or(n.Error, n.doubt, n.quarantine))
	}
	return causes.String()
}

// summary returns the verdict as a sentence.
func (d StatusDocument) summary() string {
	name, total := cli.Redact(d.Name), len(d.Nodes)
	switch d.Verdict {
	case VerdictHeld:
		holder := cli.HolderName(d.Holder)
		if d.Shared {
			holder = "readers"
		}
		text := fmt.Sprintf("%q is held by %s on %d of %d nodes (quorum: %d). It expires in %s unless it is renewed.",
			name, holder, d.votes, total, d.Majority, formatRemaining(d.Remaining))
		if d.thirdParty {
			text += " The value was written by another program: it is another library's lock, or not a lock at all."
		}
		return text
	case VerdictFree:
		return fmt.Sprintf("%q is free.", name)
	case verdictNoLock:
		return fmt.Sprintf("%q is not a lock: %s. Another program uses the key, so use another lock name.", name, d.noLock)
	case verdictContended:
		return fmt.Sprintf("%q is contended: it is not free, but no client holds it on a quorum (%d of %d nodes).", name, d.Majority, total)
	}
	return fmt.Sprintf("%q may be held: too many nodes have failed or are in quarantine to tell.", name)
}

// finite converts a remaining time for the output. It returns nil for a negative d, which means no time limit.
func finite(d time.Duration) *cli.Millis {
	if d < 0 {
		return nil
	}
	return new(cli.Millis(d))
}

// formatRemaining formats a remaining time. nil means no time limit.
func formatRemaining(left *cli.Millis) string {
	if left == nil {
		return "never"
	}
	return cli.Seconds(time.Duration(*left))
}
