package inspect

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/kong"
	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
)

// ReleaseCommand is redlock release.
type ReleaseCommand struct {
	connect.NodesFlag
	connect.GuardFlag
	connect.MaxTTLFlag
	Force bool `help:"Confirm the release. Without this flag, nothing is changed."`
	cli.JSONFlag
	Name string `arg:"" help:"Name of the lock."`
}

// Run releases the lock, whoever holds it.
func (c ReleaseCommand) Run(env *cli.Env, parsed *kong.Context) error {
	if !c.Force {
		return cli.ExitWith(cli.ExitUsage, fmt.Errorf(
			"%q was not released: add --force to confirm, because its holder may keep working for a while", c.Name))
	}
	survey, err := c.NewSurvey(c.MaxTTL, c.GuardOption())
	if err != nil {
		return err
	}
	defer survey.Close()
	var r ReleaseDocument
	err = survey.Read(env.Ctx, func(v connect.View) (attempted bool, err error) {
		cli.SurviveHangup()
		r, attempted, err = release(env.Ctx, v, c.Name, connect.IsMaxTTLGiven(parsed))
		return attempted, err
	})
	if err != nil {
		return err
	}
	c.PrintDone(env, r) // a failed write must not change the exit code, which says whether the lock was released
	if r.isNoLock() {
		return cli.ExitWith(cli.ExitFailed, nil)
	}
	return cli.RequireQuorum(nil, r.Done() && !r.mayBeLost())
}

// release releases the lock on all nodes that reply, whoever holds it. If the state of the lock depends on a node that may
// still reply, release changes nothing, and attempted is false.
func release(ctx context.Context, v connect.View, name string, knowsMaxTTL bool) (r ReleaseDocument, attempted bool, err error) {
	locker, nodes := v.Locker, v.Nodes
	statuses, errs := statusesOf(ctx, v, []string{name}, true)
	if !knowsMaxTTL {
		doubtFreeLocks(ctx, v, statuses, errs)
	}
	found, err := statuses[0], errs[0]
	if err != nil && !errors.Is(err, redlock.ErrNoQuorum) { // without a quorum, go on: found.Nodes says which nodes failed
		return r, false, err
	}
	if !v.Final && !newStatusDocument(found, err).Verdict.isConclusive() {
		return r, false, nil
	}
	r = ReleaseDocument{Name: name, TakenFrom: []string{}, Majority: quorum.Majority(len(nodes)), Nodes: make([]nodeRelease, len(nodes))}
	r.unsure = err != nil
	var requests errgroup.Group
	for i, node := range nodes {
		requests.Go(func() error {
			r.Nodes[i] = releaseOnNode(ctx, node, name, found.Nodes[i])
			return nil
		})
	}
	_ = requests.Wait() // the goroutines return no errors
	if r.count(outcomeChanged) > 0 {
		found, _ = locker.Status(ctx, name) // on failure, the output just lacks the names of the new holders
	}
	for i, n := range r.Nodes {
		switch {
		case n.Outcome == outcomeChanged && i < len(found.Nodes):
			r.Nodes[i].Holder = found.Nodes[i].Holder
		case n.Outcome == outcomeReleased && !slices.Contains(r.TakenFrom, n.Holder):
			r.TakenFrom = append(r.TakenFrom, n.Holder)
		}
	}
	if r.Done() {
		all, errs := permitStatuses(ctx, v, name)
		r.Permits = slices.DeleteFunc(newPermitsDocument(name, all, errs, nil).Permits, func(p PermitDocument) bool { return p.Slot == 0 })
	}
	return r, true, nil
}

// A nodeOutcome is the result on one node.
type nodeOutcome string

const (
	outcomeReleased nodeOutcome = "released"
	outcomeFree     nodeOutcome = "free"
	outcomeGone     nodeOutcome = "gone"
	outcomeChanged  nodeOutcome = "changed"
	outcomeNoLock   nodeOutcome = "no-lock"
	outcomeError    nodeOutcome = "error"
)

// outcomeWords has the text of each outcome for people.
var outcomeWords = map[nodeOutcome]string{
	outcomeReleased: "released", outcomeFree: "no key", outcomeGone: "already gone", outcomeChanged: "new holder",
	outcomeNoLock: "not a lock", outcomeError: "error",
}

// A nodeRelease is the result on one node, with a holder: the one that lost the lock or, for outcomeChanged, the new one.
type nodeRelease struct {
	Node    string      `json:"node"`
	Outcome nodeOutcome `json:"outcome"`
	Holder  string      `json:"holder,omitempty"`
	Error   string      `json:"error,omitempty"`
}

// releaseOnNode deletes the lock from node, but only if the node still stores found.Value.
func releaseOnNode(ctx context.Context, node quorum.Node, name string, found redlock.NodeStatus) nodeRelease {
	r := nodeRelease{Node: found.Node, Outcome: outcomeFree, Holder: found.Holder}
	if why := whyNoLock(found); why != "" {
		return nodeRelease{Node: found.Node, Outcome: outcomeNoLock, Error: why}
	}
	switch {
	case found.Err != nil:
		return r.failed(found.Err)
	case !found.Held:
		return r
	}
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	op := quorum.Op{Kind: quorum.Release, Key: name, Value: found.Value}
	switch left := node.Ask(ctx, []quorum.Op{op})[0]; left.Verdict {
	case quorum.Mine:
		r.Outcome = outcomeReleased
	case quorum.Other:
		r.Outcome, r.Holder = outcomeChanged, ""
	case quorum.Failed:
		return r.failed(left.Err)
	default:
		r.Outcome = outcomeGone
	}
	return r
}

// releaseTimeout is how long a node has to delete the value.
const releaseTimeout = time.Second

func (r nodeRelease) failed(err error) nodeRelease {
	r.Outcome, r.Error = outcomeError, cli.NodeReason(err)
	return r
}

// A ReleaseDocument is the result on all nodes. It is the output of redlock release --json.
type ReleaseDocument struct {
	Name      string        `json:"name"`
	TakenFrom []string      `json:"taken_from"`
	Majority  int           `json:"majority"`
	Nodes     []nodeRelease `json:"nodes"`
	// Permits lists the permits other than permit 0 that are or may be still held.
	Permits []PermitDocument `json:"permits,omitempty"`

	// unsure is true if the nodes could not confirm that the lock was free.
	unsure bool
}

func (r ReleaseDocument) count(outcomes ...nodeOutcome) int {
	count := 0
	for _, n := range r.Nodes {
		if slices.Contains(outcomes, n.Outcome) {
			count++
		}
	}
	return count
}

// Done reports whether the release succeeded on enough nodes that the previous holder cannot have a majority any more.
func (r ReleaseDocument) Done() bool { return r.count(outcomeError, outcomeNoLock) < r.Majority }

// mayBeLost reports whether no node has a key for the lock, although the lock may be held.
func (r ReleaseDocument) mayBeLost() bool {
	return r.unsure && r.count(outcomeReleased, outcomeChanged) == 0
}

// isNoLock reports whether a majority of the nodes store data under the name that cannot be a lock.
func (r ReleaseDocument) isNoLock() bool { return r.count(outcomeNoLock) >= r.Majority }

// String returns the table of nodes, a summary, and the permits that are still held.
func (r ReleaseDocument) String() string {
	t := cli.Table{{"NODE", "OUTCOME", "HOLDER"}}
	var causes cli.Causes
	for _, n := range r.Nodes {
		t = append(t, []string{n.Node, outcomeWords[n.Outcome], cli.HolderCell(n.Holder)})
		causes.Add(n.Node, n.Error)
	}
	return fmt.Sprintf("%s\n%s\n%s%s", t.WithoutEmptyColumns(), r.summary(), &causes, r.permitsLeft())
}

func (r ReleaseDocument) permitsLeft() string {
	if len(r.Permits) == 0 {
		return ""
	}
	t := cli.Table{{"NAME", "HOLDER", "EXPIRES IN"}}
	for _, p := range r.Permits {
		row := []string{cli.Printable(cli.Redact(p.Name)), "(may be held)"}
		if p.Verdict == VerdictHeld {
			row = []string{row[0], cli.HolderCell(p.Holder), formatRemaining(p.Remaining)}
		}
		t = append(t, row)
	}
	return "That was only permit 0. These permits are still held, or may be; to release one, run redlock release --force with its name:\n\n" + t.String()
}

func (r ReleaseDocument) summary() string {
	released, total := r.count(outcomeReleased), len(r.Nodes)
	from := make([]string, len(r.TakenFrom))
	for i, holder := range r.TakenFrom {
		if from[i] = cli.HolderName(holder); holder == quorum.SharedValue {
			from[i] = "readers"
		}
	}
	switch {
	case r.isNoLock():
		return fmt.Sprintf("%q is not a lock, and was left unchanged: another program uses the key.", cli.Redact(r.Name))
	case !r.Done():
		return fmt.Sprintf("%q may still be held: %d of %d nodes failed, and may keep the lock until it expires.",
			cli.Redact(r.Name), r.count(outcomeError, outcomeNoLock), total)
	case released > 0:
		return fmt.Sprintf("%q was released on %d of %d nodes. It was held by %s.", cli.Redact(r.Name), released, total, strings.Join(from, ", "))
	case r.count(outcomeChanged) > 0:
		return fmt.Sprintf("%q was just acquired by another client, which keeps it.", cli.Redact(r.Name))
	case r.mayBeLost():
		return fmt.Sprintf("%q may still be held: there is no key to delete, but nodes in quarantine may have lost it.", cli.Redact(r.Name))
	}
	return fmt.Sprintf("%q was already free.", cli.Redact(r.Name))
}
