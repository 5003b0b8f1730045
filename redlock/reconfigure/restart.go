package reconfigure

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

const (
	// stopTime is how long Restarting.Restart may take until the node has stopped.
	stopTime = 30 * time.Second
	// noticeTime is enough for all clients to notice that a node is back, and to restore the keys of their leases there. A
	// client asks a node that was down, or did not vote, once a second.
	noticeTime = 3 * time.Second
	// openPause is the time between two questions whether a node votes now.
	openPause = 50 * time.Millisecond
)

// Restarting says how [Restart] restarts a node.
type Restarting struct {
	_ struct{}

	// Nodes are all nodes of the fleet, and Node is the index of the one to restart.
	Nodes []*redis.Options
	Node  int
	// Start starts the node after it was stopped. With nil something else has to start it, such as a supervisor. Start may
	// return before the node answers. Its ctx ends as soon as the node answers, so do not start the server's process with
	// that ctx, which would end it.
	Start func(ctx context.Context) error
	// Stops means that Start also has to stop the node, within 30 seconds and so that the node can save its data: for
	// containers, which their platform stops. Until then the node votes for nobody.
	Stops bool
	// Outage also allows a restart during which nobody gets a lock, since too few other nodes vote.
	Outage bool
	// Patience is how long to wait until the node is back. 0 means until ctx ends.
	Patience time.Duration
	// Drift is the clock error to allow for. A rate of 0 means [clock.DefaultRate].
	Drift clock.Drift
	// Progress is called after each step, unless it is nil.
	Progress func(RestartEvent)
}

// A RestartEvent is a step of [Restart].
type RestartEvent struct {
	_ struct{}

	// Stopped: the node has stopped, or votes for nobody until Start stops it.
	Stopped bool
	// Quarantine: the node is back, but may have forgotten locks because of Reason, and votes after Left.
	Quarantine bool
	Left       time.Duration
	Reason     error
	// Votes: the node votes again.
	Votes bool
}

// Restart restarts a node so that it votes at once afterwards, and returns when all clients know that. To restart several
// nodes, call it for one after another. Leases stay valid, and the others grant new locks meanwhile.
//
// The node must keep its data when it stops. If it is back without the last thing that it has written, it may have
// forgotten locks, and Restart waits until it votes after its quarantine. That is no error. The same quarantine follows
// if ctx ends before the node is back.
//
// Before it stops anything, Restart returns an error if a node does not vote, or if the others are no majority.
func Restart(ctx context.Context, s Restarting) error {
	r, err := newRestarting(s)
	if err != nil {
		return fmt.Errorf("restart: %w", err)
	}
	defer r.close()
	if err := r.run(ctx); err != nil {
		return fmt.Errorf("restart: %w", err)
	}
	return nil
}

// A restarting is one that is under way.
type restarting struct {
	Restarting
	fleet   *quorum.Engine    // of all nodes
	servers []*redisnode.Node // the nodes of fleet
	node    *redisnode.Node
}

func newRestarting(s Restarting) (*restarting, error) {
	if err := (Settings{From: s.Nodes, To: s.Nodes, MaxTTL: time.Millisecond, Drift: s.Drift}).validate(); err != nil {
		return nil, err
	}
	if s.Node < 0 || s.Node >= len(s.Nodes) {
		return nil, fmt.Errorf("there is no node %d in a list of %d", s.Node, len(s.Nodes))
	}
	if s.Drift.Rate == 0 {
		s.Drift.Rate = clock.DefaultRate
	}
	nodes, servers := make([]quorum.Node, len(s.Nodes)), make([]*redisnode.Node, len(s.Nodes))
	for i, opts := range s.Nodes {
		n, err := redisnode.New(opts, clock.System())
		if err != nil {
			return nil, err
		}
		n.ObserveOnly()
		nodes[i], servers[i] = n, n
	}
	guard := &quorum.Guard{MaxTTL: time.Millisecond, Size: len(nodes)} // nodes remember the longest of all clients
	fleet, err := quorum.NewEngine(nodes, quorum.Config{Clock: clock.System(), Drift: s.Drift, Guard: &quorum.GuardRules{Guard: guard}})
	if err != nil {
		return nil, err
	}
	node, err := redisnode.New(s.Nodes[s.Node], clock.System())
	return &restarting{Restarting: s, fleet: fleet, servers: servers, node: node}, err
}

func (r *restarting) close() {
	_ = r.node.Close() // nothing depends on these connections any more
	_ = r.fleet.Close()
}

func (r *restarting) run(ctx context.Context) error {
	redisnode.DialAll(ctx, r.servers, len(r.servers))
	if err := r.refusal(ctx); err != nil {
		return err
	}
	planned := r.node.Restart(r.Drift)
	if err := r.stop(ctx, planned); err != nil {
		return err
	}
	err := r.start(ctx, planned)
	if errors.Is(err, redisnode.ErrMayHaveForgotten) {
		err = r.sitOut(ctx, err)
	}
	if err != nil {
		return err
	}
	r.report(RestartEvent{Votes: true})
	return clock.Sleep(ctx, noticeTime)
}

// refusal returns why the node should not be stopped now, or nil.
func (r *restarting) refusal(ctx context.Context) error {
	guards, err := r.guards(ctx)
	if err == nil {
		err = r.fleet.Conflict(ctx)
	}
	if err != nil || r.Outage {
		return err
	}
	if n := len(r.Nodes); n-1 < quorum.Majority(n) {
		return fmt.Errorf("no lock could be acquired during the restart, because the remaining %d of %d nodes are not a majority", n-1, n)
	}
	var faults []error
	for _, g := range guards {
		switch {
		case g.Open:
		case g.Err != nil:
			faults = append(faults, g.Err)
		default:
			faults = append(faults, &quorum.NodeError{Node: g.Node, Err: &quorum.QuarantineError{Left: g.Left}})
		}
	}
	if err := errors.Join(faults...); err != nil {
		return fmt.Errorf("the restart was refused, because not all nodes grant locks: %w", err)
	}
	return nil
}

// guards returns the state of all nodes. It asks again for a while if one does not answer, and opens nodes whose quarantine
// is over: clients do that when they want a lock, but there may be none.
func (r *restarting) guards(ctx context.Context) ([]quorum.NodeGuard, error) {
	due := func(g quorum.NodeGuard) bool { return g.Err == nil && !g.Open && g.Left == 0 }
	silent := func(g quorum.NodeGuard) bool { return g.Err != nil }
	for end := time.Now().Add(noticeTime); ; {
		guards, err := r.fleet.Guards(ctx)
		isDue := slices.ContainsFunc(guards, due)
		if err != nil || !isDue && !slices.ContainsFunc(guards, silent) || time.Now().After(end) {
			return guards, err
		}
		if isDue {
			claim, err := r.fleet.Acquire(ctx, "redlock:restart", rand.Text(), quorum.Terms{TTL: time.Second, Timeout: time.Second})
			if err == nil {
				_ = claim.Release(ctx, 0) // it ends within a second anyway
			}
		}
		if err := clock.Sleep(ctx, openPause); err != nil {
			return nil, err
		}
	}
}

// stop stops the node, or prepares it for being stopped.
func (r *restarting) stop(ctx context.Context, planned *redisnode.Restart) error {
	var err error
	if r.Stops {
		err = planned.Freeze(ctx, stopTime)
	} else {
		err = planned.Stop(ctx)
	}
	if err == nil {
		r.report(RestartEvent{Stopped: true})
	}
	return err
}

// start starts the node, and opens it as soon as it is back.
func (r *restarting) start(ctx context.Context, planned *redisnode.Restart) error {
	ctx, cancel := context.WithCancelCause(ctx)
	if r.Patience > 0 {
		timer := time.AfterFunc(r.Patience, func() { cancel(fmt.Errorf("node %s has not come back within %v: start it", r.node.Name(), r.Patience)) })
		defer timer.Stop()
	}
	started := make(chan struct{})
	go func() {
		defer close(started)
		if r.Start == nil {
			return
		}
		if err := r.Start(ctx); err != nil {
			cancel(fmt.Errorf("node %s was not started: %w", r.node.Name(), err))
		}
	}()
	err := planned.Open(ctx)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	cancel(nil)
	<-started
	if err != nil && r.Stops {
		r.thaw(ctx, planned)
	}
	return err
}

// thaw lets a node go on that was not stopped.
func (r *restarting) thaw(ctx context.Context, planned *redisnode.Restart) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stepTimeout)
	defer cancel()
	planned.Thaw(ctx)
}

// sitOut waits until the node's quarantine is over.
func (r *restarting) sitOut(ctx context.Context, reason error) error {
	answered := time.Now()
	for told := false; ; {
		guards, err := r.guards(ctx)
		if err != nil {
			return err
		}
		switch g := guards[r.Node]; {
		case g.Open:
			return nil
		case g.Err != nil:
			if r.Patience > 0 && time.Since(answered) > r.Patience {
				return g.Err
			}
		default:
			if answered = time.Now(); !told {
				told = true
				r.report(RestartEvent{Quarantine: true, Left: g.Left, Reason: reason})
			}
		}
		if err := clock.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
}

func (r *restarting) report(e RestartEvent) {
	if r.Progress != nil {
		r.Progress(e)
	}
}
