package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
)

type releaseCmd struct {
	nodesFlag
	guardFlag
	Force bool `help:"Required to release the lock. Without it, nothing is changed."`
	jsonFlag
	Name string `arg:"" help:"Name of the lock."`
}

// Help is what --help adds.
func (releaseCmd) Help() string {
	return `Asks every node for the lock's current value and deletes exactly that value, so a client that acquires the lock meanwhile keeps it. The holder is not asked: it notices the loss at its next renewal, within a third of its TTL, and until then it may work at the same time as the next holder. If the holder has died, better wait until its TTL ends.

It also releases locks of other libraries. A key that holds no string or never expires is no lock, and stays as it is.

Of a lock with permits, NAME is only permit 0. The others stay, and are listed if they are held: release each by its own name, NAME:permit:SLOT.

Exit code: 0 if a majority of the nodes released the lock or had none, 1 if the key is no lock, and 75 if too few nodes answered. Then the lock may remain until its TTL ends.

Examples:

    redlock release --force deploy
    redlock release --force --json deploy
    redlock release --force reports:permit:2

The JSON document has: name, taken_from (a list of holders), majority, nodes (a list of {node, outcome, holder, error}, where outcome is released, free, gone (it ended meanwhile), changed (another holder, who is named, acquired it meanwhile and keeps it), no-lock or error), and permits if others are still held (a list as in redlock status).`
}

// Run releases the lock, whoever holds it.
func (c releaseCmd) Run(env *environment) error {
	if !c.Force {
		return exitWith(exitUsage, fmt.Errorf(
			"release takes %q away from its holder, who may continue to work for a while; to do it, add --force", c.Name))
	}
	nodes, err := c.openDistinct(env.ctx)
	if err != nil {
		return err
	}
	finishAlone()
	r, err := release(env.ctx, nodes, c.Name, c.withGuard())
	if err != nil {
		return err
	}
	c.printDone(env, r) // the exit code says whether it is released
	if r.isNoLock() {
		return exitWith(exitFailed, nil)
	}
	return enoughAnswers(nil, r.done())
}

// release releases the lock on all nodes, whoever holds it, and closes the nodes.
func release(ctx context.Context, nodes []quorum.Node, name string, opts ...redlock.Option) (r removal, err error) {
	locker, err := newObserver(nodes, redlock.DefaultMaxTTL, opts...)
	if err != nil {
		return r, err
	}
	defer locker.Close() //nolint:errcheck // it holds nothing
	found, err := locker.Status(ctx, name)
	if err != nil && !errors.Is(err, redlock.ErrNoQuorum) { // otherwise the answers say which nodes have failed
		return r, err
	}
	r = removal{Name: name, TakenFrom: []string{}, Majority: quorum.Majority(len(nodes)), Nodes: make([]nodeRemoval, len(nodes))}
	var asked sync.WaitGroup
	for i, node := range nodes {
		asked.Go(func() { r.Nodes[i] = takeFrom(ctx, node, name, found.Nodes[i]) })
	}
	asked.Wait()
	if r.count(outcomeChanged) > 0 {
		found, _ = locker.Status(ctx, name) // if it fails, the new holders stay without a name
	}
	for i, n := range r.Nodes {
		switch {
		case n.Outcome == outcomeChanged && i < len(found.Nodes):
			r.Nodes[i].Holder = found.Nodes[i].Holder
		case n.Outcome == outcomeReleased && !slices.Contains(r.TakenFrom, n.Holder):
			r.TakenFrom = append(r.TakenFrom, n.Holder)
		}
	}
	if r.done() {
		all, _ := permitStatuses(ctx, locker, nodes, name) // one that cannot be asked about is not known to be held
		r.Permits = slices.DeleteFunc(newPermitsDocument(name, all, nil).Permits, func(p permitDocument) bool { return p.Slot == 0 })
	}
	return r, nil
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

// A nodeRemoval is the result on one node, with the holder that has lost the lock, or that has it now.
type nodeRemoval struct {
	Node    string      `json:"node"`
	Outcome nodeOutcome `json:"outcome"`
	Holder  string      `json:"holder,omitempty"`
	Error   string      `json:"error,omitempty"`
}

// takeFrom deletes the value that was found on a node, unless it has changed.
func takeFrom(ctx context.Context, node quorum.Node, name string, found redlock.NodeStatus) nodeRemoval {
	r := nodeRemoval{Node: found.Node, Outcome: outcomeFree, Holder: found.Holder}
	if why := noLock(found); why != "" {
		return nodeRemoval{Node: found.Node, Outcome: outcomeNoLock, Error: why}
	}
	switch {
	case found.Err != nil:
		return r.failed(found.Err)
	case !found.Held:
		return r
	}
	ctx, cancel := context.WithTimeout(ctx, removalTimeout)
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

// removalTimeout is how long a node has to delete the value.
const removalTimeout = time.Second

func (r nodeRemoval) failed(err error) nodeRemoval {
	r.Outcome, r.Error = outcomeError, reason(err)
	return r
}

// A removal is the result on all nodes, and the document of --json.
type removal struct {
	Name      string           `json:"name"`
	TakenFrom []string         `json:"taken_from"`
	Majority  int              `json:"majority"`
	Nodes     []nodeRemoval    `json:"nodes"`
	Permits   []permitDocument `json:"permits,omitempty"` // the other permits that are held
}

func (r removal) count(outcomes ...nodeOutcome) int {
	count := 0
	for _, n := range r.Nodes {
		if slices.Contains(outcomes, n.Outcome) {
			count++
		}
	}
	return count
}

// done reports whether a previous holder can no longer have a majority.
func (r removal) done() bool { return r.count(outcomeError, outcomeNoLock) < r.Majority }

// isNoLock reports whether another program uses the key.
func (r removal) isNoLock() bool { return r.count(outcomeNoLock) >= r.Majority }

// String returns the table of nodes, the result in words, and the permits that are left.
func (r removal) String() string {
	t := table{{"NODE", "OUTCOME", "HOLDER", "REASON"}}
	for _, n := range r.Nodes {
		t = append(t, []string{n.Node, string(n.Outcome), holderCell(n.Holder), n.Error})
	}
	return fmt.Sprintf("%s\n%s\n%s", t, r.sentence(), r.permitsLeft())
}

func (r removal) permitsLeft() string {
	if len(r.Permits) == 0 {
		return ""
	}
	t := table{{"NAME", "HOLDER", "REMAINING"}}
	for _, p := range r.Permits {
		t = append(t, []string{printable(redact(p.Name)), holderCell(p.Holder), remaining(p.Remaining)})
	}
	return "That is only permit 0. These are still held; to take one away, run redlock release --force with its name:\n\n" + t.String()
}

func (r removal) sentence() string {
	released, total := r.count(outcomeReleased), len(r.Nodes)
	from := make([]string, len(r.TakenFrom))
	for i, holder := range r.TakenFrom {
		from[i] = someone(holder)
	}
	switch {
	case r.isNoLock():
		return fmt.Sprintf("%q is no lock, and was left as it is: another program uses the key.", redact(r.Name))
	case !r.done():
		return fmt.Sprintf("%q may still be held: %d of %d nodes failed, and may keep the lock until its TTL ends.",
			redact(r.Name), r.count(outcomeError, outcomeNoLock), total)
	case released > 0:
		return fmt.Sprintf("%q was taken away from %s, on %d of %d nodes.", redact(r.Name), strings.Join(from, ", "), released, total)
	case r.count(outcomeChanged) > 0:
		return fmt.Sprintf("%q has just changed hands, and was left to its new holder.", redact(r.Name))
	}
	return fmt.Sprintf("%q was free already.", redact(r.Name))
}
