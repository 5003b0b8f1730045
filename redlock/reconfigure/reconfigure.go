// Package reconfigure changes the nodes of a fleet. For example, it replaces a node, or goes from three nodes to five.
// [Restart] and [LowerMaxTTL] keep the nodes: one restarts a node and waits for its quarantine, the other shortens quarantines.
//
// # Guarantee
//
// No lock is granted in the new fleet while a lease of the old one may still be valid, and fencing tokens continue to
// grow. A change may be interrupted at any moment: run it again with the same lists, and it continues. Until it is
// complete, nobody gets a lock.
//
// # How it works
//
// A majority of the old list and one of the new list may have no node in common, so the old fleet must end before the
// new one begins. First, all nodes of both lists are drained: they do not vote, reject clients that connect, and close
// existing connections, so that no lease can be extended. After
//
//	Q = MaxTTL*(1 + rate) + step + 2ms
//
// every lease has ended. Then the nodes of the new list are told the size of the new fleet, and opened one by one.
// Nobody has a majority before enough of them are open. Old nodes that are not on the new list stay drained. So nobody
// gets a lock for Q, and leases that are held are lost.
//
// # Requirements
//
//   - All new nodes answer, and so many old ones that the others are not a majority. An old node that does not answer
//     keeps its marker, which lets it vote: delete its data before it comes back.
//   - All clients get the new list. A client with the old one gets a
//     [github.com/quorumlock/quorumlock/redlock.ConfigError] from every node that was removed, or whose fleet has
//     another size now. But if you replace a node that is down, clients with the old list are not refused.
//   - The servers' user has the rights of a client, and also those to HGETALL and CLIENT KILL.
//   - No client uses GuardOff, or a proxy that keeps its connection open: such clients are not stopped.
//   - All nodes are single servers. Of this package, only [LowerMaxTTL] works on replicated groups.
//
// Connections of other programs to the same servers are closed, too.
package reconfigure

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

const (
	// stepTimeout limits each step on one node.
	stepTimeout = 5 * time.Second
	// pollInterval is the time between two looks at the nodes while old leases expire.
	pollInterval = time.Second
	// minNodes and maxNodes limit the length of a list.
	minNodes, maxNodes = 1, 99
)

// Settings describe a change. From, To and MaxTTL are required.
type Settings struct {
	_ struct{}

	// From are the nodes that clients use now, and To those that they will use afterwards.
	From, To []*redis.Options
	// MaxTTL is the largest MaxTTL of any client, at least a millisecond. If the nodes know a larger one, that counts.
	MaxTTL time.Duration
	// Drift is the clock error to allow for. A rate of 0 means [clock.DefaultRate].
	Drift clock.Drift
	// Progress is called after each step, unless it is nil. Only Run calls it.
	Progress func(Event)
}

// An Event is a step of Run: a node was drained or opened, or Run begins to wait for Left.
type Event struct {
	_ struct{}

	Drained, Opened string // the name of the node, or ""
	Left            time.Duration
}

// A Plan describes what a change does.
type Plan struct {
	_ struct{}

	// Kept are the nodes on both lists, Added those only on the new one, and Removed those only on the old one.
	Kept, Added, Removed []string
	// Silent are the old nodes that do not answer. Delete their data before they come back.
	Silent []string
	// Drain are the nodes that still have to be drained. Left is how long nobody gets a lock.
	Drain []string
	Left  time.Duration
	// Done means that the change is complete.
	Done bool
}

func (s Settings) validate() error {
	var faults []error
	for _, list := range []struct {
		name  string
		nodes []*redis.Options
	}{{"From", s.From}, {"To", s.To}} {
		if n := len(list.nodes); n < minNodes || n > maxNodes {
			faults = append(faults, fmt.Errorf("%s has %d nodes: want %d to %d", list.name, n, minNodes, maxNodes))
		}
	}
	if s.MaxTTL < time.Millisecond {
		faults = append(faults, fmt.Errorf("MaxTTL %v is less than 1ms", s.MaxTTL))
	}
	return errors.Join(append(faults, s.Drift.Validate())...)
}

// A change is a change under way.
type change struct {
	Settings
	nodes []*redisnode.Node
	steps []*redisnode.Reconfiguration // of each node
	lists fleet                        // which node is on which list, without the answers
}

// Preview returns what Run would do, and changes nothing. If Run would refuse the change, it returns that error.
func Preview(ctx context.Context, s Settings) (Plan, error) {
	c, err := newChange(s)
	if err != nil {
		return Plan{}, fmt.Errorf("reconfigure: %w", err)
	}
	defer c.close()
	redisnode.DialAll(ctx, c.nodes, len(c.nodes))
	f := c.inspect(ctx)
	if err := f.refusal(); err != nil {
		return Plan{}, fmt.Errorf("reconfigure: %w", err)
	}
	return c.plan(f), nil
}

// Run makes the change, and returns when the new fleet can be used. If it returns an error, or the process is killed,
// nobody gets a lock until you have called Run again with the same lists.
//
// If the change is complete, but a removed node has since lost its record of that, Run drains only that node, and returns an
// error that names it. The new fleet keeps working.
//
// Errors: joined *[quorum.NodeError] values, one for each node that has failed; the error of ctx.
func Run(ctx context.Context, s Settings) error {
	c, err := newChange(s)
	if err != nil {
		return fmt.Errorf("reconfigure: %w", err)
	}
	defer c.close()
	redisnode.DialAll(ctx, c.nodes, len(c.nodes))
	if err := c.run(ctx); err != nil {
		return fmt.Errorf("reconfigure: %w", err)
	}
	return nil
}

func newChange(s Settings) (*change, error) {
	if err := s.validate(); err != nil {
		return nil, err
	}
	if s.Drift.Rate == 0 {
		s.Drift.Rate = clock.DefaultRate
	}
	c := &change{Settings: s}
	var err error
	for i, opts := range slices.Concat(s.From, s.To) {
		if err = c.add(opts, i < len(s.From)); err != nil {
			break
		}
	}
	target := c.target()
	for _, n := range c.nodes {
		c.steps = append(c.steps, n.Reconfigure(target))
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// add adds a node from the old or the new list.
func (c *change) add(opts *redis.Options, old bool) error {
	n, err := redisnode.New(opts, clock.System())
	if err != nil {
		return err
	}
	at := slices.IndexFunc(c.lists, func(s nodeState) bool { return s.node == n.Name() })
	if at < 0 {
		c.nodes, c.lists = append(c.nodes, n), append(c.lists, nodeState{node: n.Name(), old: old, new: !old})
		return nil
	}
	_ = n.Close() // a duplicate, which was never used
	if n := &c.lists[at]; old || n.new {
		return fmt.Errorf("node %s is listed twice", n.node)
	}
	c.lists[at].new = true
	return nil
}

// target returns an ID of the change, which is the same in every run with the same lists.
func (c *change) target() string {
	var lines []string
	for _, n := range c.lists {
		lines = append(lines, fmt.Sprintf("%s %t %t\n", n.node, n.old, n.new))
	}
	slices.Sort(lines)
	sum := sha256.Sum256([]byte(strings.Join(lines, "")))
	return hex.EncodeToString(sum[:16])
}

func (c *change) close() {
	for _, r := range c.steps {
		_ = r.Close() // nothing depends on this connection any more
	}
	for _, n := range c.nodes {
		_ = n.Close()
	}
}

// inspect returns the states of all nodes.
func (c *change) inspect(ctx context.Context) fleet {
	return c.each(ctx, c.lists.indexes(func(nodeState) bool { return true }), (*redisnode.Reconfiguration).Inspect)
}

// each performs one step on the given nodes at the same time, and returns the states of all nodes.
func (c *change) each(
	ctx context.Context, nodes []int,
	step func(*redisnode.Reconfiguration, context.Context) (redisnode.ReconfigureState, error),
) fleet {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	f := slices.Clone(c.lists)
	var group errgroup.Group // has no context, so that one node's error does not cancel the requests to the others
	for _, i := range nodes {
		group.Go(func() error {
			f[i].ReconfigureState, f[i].err = step(c.steps[i], ctx)
			return f[i].err
		})
	}
	_ = group.Wait() // returns only the first error; f has the error of each node
	return f
}

func (c *change) plan(f fleet) Plan {
	var p Plan
	for _, n := range f {
		switch {
		case n.old && n.new:
			p.Kept = append(p.Kept, n.node)
		case n.new:
			p.Added = append(p.Added, n.node)
		default:
			p.Removed = append(p.Removed, n.node)
		}
		if n.err != nil {
			p.Silent = append(p.Silent, n.node)
		}
	}
	wait := c.wait(f)
	if p.Done = f.done(wait); p.Done {
		return p
	}
	p.Left = f.left(wait)
	for _, i := range f.undrained() {
		p.Drain, p.Left = append(p.Drain, f[i].node), wait
	}
	if f.opened() {
		p.Left = 0 // only removed nodes are left to drain
	}
	return p
}

// wait returns the length of the waiting period. It keeps the longest MaxTTL so far, because the nodes in f may forget it.
func (c *change) wait(f fleet) time.Duration {
	for _, n := range f {
		c.MaxTTL = max(c.MaxTTL, n.MaxTTL)
	}
	return c.Drift.Quarantine(c.MaxTTL)
}

// run drains the nodes, waits, and opens them. It continues a change that was interrupted. It inspects the nodes before
// each step, since one may restart and lose its marker at any time.
func (c *change) run(ctx context.Context) error {
	reported := false
	for {
		f := c.inspect(ctx)
		if err := errors.Join(ctx.Err(), f.refusal()); err != nil {
			return err
		}
		wait := c.wait(f)
		if f.done(wait) {
			return nil
		}
		unaware := f.indexes(func(n nodeState) bool { return n.Phase == redisnode.ReconfigureWaiting && n.MaxTTL < c.MaxTTL })
		if nodes := append(f.undrained(), unaware...); len(nodes) > 0 {
			if err := cmp.Or(c.drain(ctx, nodes), f.relapses()); err != nil {
				return err
			}
			continue
		}
		left := f.left(wait)
		if left == 0 {
			if err := c.open(ctx, f, wait); err != nil {
				return err
			}
			continue // a removed node may have restarted meanwhile
		}
		if !reported {
			reported = true
			c.report(Event{Left: left})
		}
		if err := clock.Sleep(ctx, min(left, pollInterval)); err != nil {
			return err
		}
	}
}

// drain drains nodes. If one fails, the change must not continue, since that node may still grant locks.
func (c *change) drain(ctx context.Context, nodes []int) error {
	f := c.each(ctx, nodes, func(r *redisnode.Reconfiguration, ctx context.Context) (redisnode.ReconfigureState, error) {
		return r.DrainFor(ctx, c.MaxTTL)
	})
	var errs []error
	for _, i := range nodes {
		if f[i].err != nil {
			errs = append(errs, f[i].err)
			continue
		}
		c.report(Event{Drained: f[i].node})
	}
	return errors.Join(errs...)
}

// open opens the new nodes.
func (c *change) open(ctx context.Context, f fleet, wait time.Duration) error {
	s := f.opening(wait)
	closed := f.indexes(nodeState.awaitsOpening)
	after := c.each(ctx, closed, func(r *redisnode.Reconfiguration, ctx context.Context) (redisnode.ReconfigureState, error) {
		return r.Finish(ctx, s)
	})
	var errs []error
	for _, i := range closed {
		switch n := after[i]; {
		case n.err != nil:
			errs = append(errs, n.err)
		case n.Phase != redisnode.ReconfigureDone:
			errs = append(errs, fmt.Errorf("node %s has restarted or was changed in the meantime: run the change again", n.node))
		default:
			c.report(Event{Opened: n.node})
		}
	}
	return errors.Join(errs...)
}

func (c *change) report(e Event) {
	if c.Progress != nil {
		c.Progress(e)
	}
}
