package reconfigure

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// reconnectTime is how long clients have to connect again after their connections were closed.
const reconnectTime = time.Second

// A Lowering says to what [LowerMaxTTL] lowers the longest TTL that the nodes remember.
type Lowering struct {
	_ struct{}

	// Nodes and Endpoints together are all nodes of the fleet. Nodes are single servers. Endpoints, which come from
	// [redisnode.ParseEndpoint], may also be replicated groups.
	Nodes     []*redis.Options
	Endpoints []*redisnode.Endpoint
	// MaxTTL is the new longest TTL, at least a millisecond.
	MaxTTL time.Duration
	// Drift is the clock error to allow for. A rate of 0 means [clock.DefaultRate].
	Drift clock.Drift
	// Progress is called with the time left, about once a second, unless it is nil.
	Progress func(left time.Duration)
}

// LowerMaxTTL lowers the longest TTL that the nodes remember, which is how long a node that has restarted does not vote.
// Before, give all clients a [github.com/quorumlock/quorumlock/redlock.WithMaxTTL] that is not longer. It returns the
// longest TTL that the nodes remember then.
//
// It waits until every lock with a longer TTL has ended, that is, for as long as the quarantine was. Meanwhile locks work
// as always, and nothing is changed if ctx ends. Before and after, the connections to each node are closed once, one node
// after another, also those of other programs. So a client that still has a longer MaxTTL tells it again, which is an
// error.
//
// All nodes have to answer and to vote. On a replicated group, LowerMaxTTL changes the primary, and the replicas copy the
// change. A failover can undo it, which leaves the longer quarantine in place: call LowerMaxTTL again.
func LowerMaxTTL(ctx context.Context, s Lowering) (time.Duration, error) {
	if slices.Contains(s.Endpoints, nil) {
		return 0, errors.New("lower MaxTTL: one of Endpoints is nil")
	}
	var endpoints []*redisnode.Endpoint
	all := slices.Clone(s.Nodes)
	for _, opts := range s.Nodes {
		endpoints = append(endpoints, &redisnode.Endpoint{Options: opts})
	}
	for _, e := range s.Endpoints {
		endpoints, all = append(endpoints, e), append(all, e.Options)
	}
	if err := (Settings{From: all, To: all, MaxTTL: s.MaxTTL, Drift: s.Drift}).validate(); err != nil {
		return 0, fmt.Errorf("lower MaxTTL: %w", err)
	}
	if s.Drift.Rate == 0 {
		s.Drift.Rate = clock.DefaultRate
	}
	l := &lowering{Lowering: s}
	defer l.close()
	for _, e := range endpoints {
		n, err := e.NewNode(clock.System())
		if err != nil {
			return 0, fmt.Errorf("lower MaxTTL: %w", err)
		}
		l.nodes, l.steps = append(l.nodes, n), append(l.steps, n.Lower(s.MaxTTL))
	}
	redisnode.DialAll(ctx, l.nodes, len(l.nodes))
	longest, err := l.run(ctx)
	if err != nil {
		return longest, fmt.Errorf("lower MaxTTL: %w", err)
	}
	return longest, nil
}

// A lowering is one that is under way.
type lowering struct {
	Lowering
	nodes []*redisnode.Node
	steps []*redisnode.Lowering // of each node
}

func (l *lowering) close() {
	for i, n := range l.nodes {
		_ = l.steps[i].Close() // nothing depends on this connection any more
		_ = n.Close()
	}
}

func (l *lowering) run(ctx context.Context) (time.Duration, error) {
	longest, err := l.each(ctx, (*redisnode.Lowering).Inspect)
	if err != nil || longest <= l.MaxTTL {
		return longest, err
	}
	err = l.inTurn(ctx, func(ctx context.Context, i int) error {
		_, err := l.steps[i].Begin(ctx)
		return err
	})
	if err != nil {
		return longest, err
	}
	if err := l.wait(ctx, l.Drift.Quarantine(longest)); err != nil {
		return longest, err
	}
	err = l.inTurn(ctx, func(ctx context.Context, i int) error {
		state, err := l.steps[i].Finish(ctx, longest)
		if err == nil && state.MaxTTL > l.MaxTTL {
			err = fmt.Errorf("node %s has restarted, or a client still has a longer MaxTTL: lower it in all clients, and try again", l.nodes[i].Name())
		}
		return err
	})
	if err != nil {
		return longest, err
	}
	longest, err = l.each(ctx, (*redisnode.Lowering).Inspect)
	if err == nil && longest > l.MaxTTL {
		err = fmt.Errorf("a client still has a longer MaxTTL, and has raised it to %v again: lower it in all clients, and try again", longest)
	}
	return longest, err
}

// inTurn carries out a step that closes connections on one node after another: locks need a majority that is connected.
func (l *lowering) inTurn(ctx context.Context, step func(ctx context.Context, i int) error) error {
	for i := range l.steps {
		within, cancel := context.WithTimeout(ctx, stepTimeout)
		err := step(within, i)
		cancel()
		if err != nil {
			return err
		}
		if err := clock.Sleep(ctx, reconnectTime); err != nil {
			return err
		}
	}
	return nil
}

// wait waits until every lock with a longer TTL has ended, unless a client allows another one.
func (l *lowering) wait(ctx context.Context, wait time.Duration) error {
	for end := time.Now().Add(wait); ; {
		left := time.Until(end)
		if left <= 0 {
			return nil
		}
		if l.Progress != nil {
			l.Progress(left)
		}
		if err := clock.Sleep(ctx, min(left, pollInterval)); err != nil {
			return err
		}
		if _, err := l.each(ctx, l.unbroken); err != nil {
			return err
		}
	}
}

// unbroken is Inspect, with an error if a client has told a longer MaxTTL since Begin.
//
//nolint:revive // the arguments are in the order of Inspect's method expression
func (l *lowering) unbroken(step *redisnode.Lowering, ctx context.Context) (redisnode.LoweringState, error) {
	state, err := step.Inspect(ctx)
	if err == nil && state.Open && !state.Begun {
		err = fmt.Errorf("a client still has a longer MaxTTL than %v, so nothing was changed: lower it in all clients first", l.MaxTTL)
	}
	return state, err
}

// each carries out a step on all nodes at once. It returns the longest TTL that any of them remembers, and the errors,
// also of nodes that do not vote.
func (l *lowering) each(
	ctx context.Context, step func(*redisnode.Lowering, context.Context) (redisnode.LoweringState, error),
) (longest time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	states, errs := make([]redisnode.LoweringState, len(l.steps)), make([]error, len(l.steps))
	var group errgroup.Group // has no context, so that one node's error does not cancel the requests to the others
	for i, node := range l.steps {
		group.Go(func() error {
			if states[i], errs[i] = step(node, ctx); errs[i] == nil && !states[i].Open {
				errs[i] = fmt.Errorf("node %s is in quarantine: try again when all nodes grant locks", l.nodes[i].Name())
			}
			return errs[i]
		})
	}
	_ = group.Wait() // returns only the first error; errs has all of them
	for _, state := range states {
		longest = max(longest, state.MaxTTL)
	}
	return longest, errors.Join(errs...)
}
