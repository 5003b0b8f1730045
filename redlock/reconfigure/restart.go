package reconfigure

import (
	"cmp"
	"context"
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
	// openPause is the shortest time between two questions whether a node votes now.
	openPause = 50 * time.Millisecond
	// reminderInterval is the time between two events that say how much of a quarantine is left.
	reminderInterval = 30 * time.Second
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
	// Patience is how long to wait until the node is back. Its quarantine does not count. 0 means until ctx ends.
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
	// Quarantine: the node is back, but may have forgotten locks because of Reason, and votes after Left. This event is
	// repeated every 30 seconds.
	Quarantine bool
	Left       time.Duration
	Reason     error
	// Votes: the node votes again.
	Votes bool
}

// Restart restarts a node so that it keeps its data, and waits until it votes again and all clients know that. To restart several
// nodes, call it for one after another. Leases stay valid, and the others grant new locks meanwhile. If holders extend their locks
// themselves, as clients of the gateway do, wait for MaxTTL between two calls, so that each lock gets its key on the node again.
//
// The node has the same quarantine as after any restart, so Restart takes slightly longer than the MaxTTL that the nodes have
// stored. Only clients with GuardTrustPersistence end that quarantine early. If no client opens the node when its quarantine is
// over, Restart does, as a client without WithStrictTokens would.
//
// Before it stops anything, Restart returns an error if a node does not vote, if the others are no majority, or if no client has
// told the nodes its MaxTTL.
func Restart(ctx context.Context, s Restarting) error {
	if err := s.run(ctx); err != nil {
		return fmt.Errorf("restart: %w", err)
	}
	return nil
}

func (r *Restarting) run(ctx context.Context) error {
	if err := (Settings{From: r.Nodes, To: r.Nodes, MaxTTL: time.Millisecond, Drift: r.Drift}).validate(); err != nil {
		return err
	}
	if r.Node < 0 || r.Node >= len(r.Nodes) {
		return fmt.Errorf("there is no node %d in a list of %d", r.Node, len(r.Nodes))
	}
	r.Drift.Rate = cmp.Or(r.Drift.Rate, clock.DefaultRate)
	maxTTL, err := r.check(ctx)
	if err != nil {
		return err
	}
	node, err := redisnode.New(r.Nodes[r.Node], clock.System())
	if err != nil {
		return err
	}
	defer node.Close() //nolint:errcheck // nothing depends on this connection any more
	planned := node.Restart(r.Drift)
	if err := r.stop(ctx, planned); err != nil {
		return err
	}
	reason := r.start(ctx, planned, node.Name())
	if !errors.Is(reason, redisnode.ErrMayHaveForgotten) {
		return reason
	}
	if err := r.awaitOpening(ctx, maxTTL, reason); err != nil {
		return err
	}
	r.report(RestartEvent{Votes: true})
	return clock.Sleep(ctx, noticeTime)
}

// connect returns an engine for all nodes, which the caller closes. The engine only observes the nodes, except that with opens it
// is a client of the node that is restarted. It never takes the nodes for unused, because the clients' policy may forbid that.
func (r *Restarting) connect(ctx context.Context, maxTTL time.Duration, opens bool) (*quorum.Engine, error) {
	nodes, servers := make([]quorum.Node, len(r.Nodes)), make([]*redisnode.Node, len(r.Nodes))
	for i, opts := range r.Nodes {
		n, err := redisnode.New(opts, clock.System())
		if err != nil {
			return nil, err
		}
		if !opens || i != r.Node {
			n.ObserveOnly()
		}
		nodes[i], servers[i] = n, n
	}
	guard := &quorum.GuardRules{Guard: &quorum.Guard{MaxTTL: maxTTL, Size: len(nodes)}, Strict: true}
	engine, err := quorum.NewEngine(nodes, quorum.Config{Clock: clock.System(), Drift: r.Drift, Guard: guard})
	if err == nil {
		redisnode.DialAll(ctx, servers, len(servers))
	}
	return engine, err
}

// check returns the longest MaxTTL that the nodes have stored, or why the node should not be stopped now.
func (r *Restarting) check(ctx context.Context) (maxTTL time.Duration, err error) {
	observer, err := r.connect(ctx, time.Millisecond, false)
	if err != nil {
		return 0, err
	}
	defer observer.Close() //nolint:errcheck // it holds no lock
	guards, err := awaitGuards(ctx, observer, func(guards []quorum.NodeGuard) bool {
		return !slices.ContainsFunc(guards, func(g quorum.NodeGuard) bool { return g.Err != nil })
	})
	if err := cmp.Or(err, observer.Conflict(ctx)); err != nil {
		return 0, err
	}
	var faults []error
	for i, g := range guards {
		maxTTL = max(maxTTL, g.MaxTTL)
		switch {
		case g.Open, r.Outage && i != r.Node:
		case g.Err != nil:
			faults = append(faults, g.Err)
		case g.MaxTTL > 0 && g.Left > 0:
			faults = append(faults, &quorum.NodeError{Node: g.Node, Err: &quorum.QuarantineError{Left: g.Left}})
		default:
			faults = append(faults, &quorum.NodeError{Node: g.Node, Err: errAwaitsClient})
		}
	}
	switch n := len(r.Nodes); {
	case !r.Outage && n <= quorum.Majority(n):
		length := "about MaxTTL"
		if maxTTL > 0 {
			length = r.Drift.Quarantine(maxTTL).Round(100 * time.Millisecond).String()
		}
		return 0, fmt.Errorf("no lock could be acquired during the restart and the quarantine of %s after it, because the remaining %d of %d "+
			"nodes are not a majority: to accept that pause, pass --force to redlock restart, or set Outage in Go", length, n-1, n)
	case len(faults) > 0:
		return 0, fmt.Errorf("the restart was refused, because not all nodes grant locks: %w", errors.Join(faults...))
	case maxTTL <= time.Millisecond: // earlier releases of redlock doctor store a millisecond
		return 0, errors.New("the length of the quarantine is unknown, because no client has told the nodes its MaxTTL: " +
			"start a client first, or restart the node yourself")
	}
	return maxTTL, nil
}

var errAwaitsClient = errors.New("in quarantine until a client that acquires locks ends it: start such a client, " +
	"or run redlock bootstrap if all clients use GuardOff")

// awaitGuards returns the state of all nodes. It asks again for a while until isFinal returns true.
func awaitGuards(ctx context.Context, engine *quorum.Engine, isFinal func([]quorum.NodeGuard) bool) ([]quorum.NodeGuard, error) {
	for end := time.Now().Add(noticeTime); ; {
		guards, err := engine.Guards(ctx)
		if err != nil || isFinal(guards) || time.Now().After(end) {
			return guards, err
		}
		if err := clock.Sleep(ctx, openPause); err != nil {
			return nil, err
		}
	}
}

// stop stops the node, or prepares it for being stopped.
func (r *Restarting) stop(ctx context.Context, planned *redisnode.Restart) error {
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

// start starts the node, and returns [redisnode.ErrMayHaveForgotten] when it is back.
func (r *Restarting) start(ctx context.Context, planned *redisnode.Restart, name string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	if r.Patience > 0 {
		timer := time.AfterFunc(r.Patience, func() { cancel(fmt.Errorf("node %s has not come back within %v: start it", name, r.Patience)) })
		defer timer.Stop()
	}
	started := make(chan struct{})
	go func() {
		defer close(started)
		if r.Start == nil {
			return
		}
		if err := r.Start(ctx); err != nil {
			cancel(fmt.Errorf("node %s was not started: %w", name, err))
		}
	}()
	err := planned.Open(ctx)
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	cancel(nil)
	<-started
	if r.Stops && !errors.Is(err, redisnode.ErrMayHaveForgotten) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stepTimeout)
		defer cancel()
		planned.Thaw(ctx) // the node was not stopped
	}
	return err
}

// awaitOpening waits until the node votes. maxTTL was read before the node stopped, because the node may have forgotten it since.
//
// During the quarantine it only observes, so that the clients' policy decides whether the node needs a quarantine at all.
func (r *Restarting) awaitOpening(ctx context.Context, maxTTL time.Duration, reason error) error {
	observer, err := r.connect(ctx, maxTTL, false)
	if err != nil {
		return err
	}
	defer observer.Close() //nolint:errcheck // it holds no lock
	for due, reported := time.Now(), (time.Time{}); ; {
		guards, err := observer.Guards(ctx)
		if err != nil {
			return err
		}
		g := guards[r.Node]
		switch {
		case g.Open:
			return nil
		case g.Err == nil && g.Left > 0:
			if due = time.Now().Add(g.Left); time.Since(reported) > reminderInterval {
				reported = time.Now()
				r.report(RestartEvent{Quarantine: true, Left: g.Left, Reason: reason})
			}
		case g.Err == nil:
			if g.Err = r.open(ctx, maxTTL); g.Err == nil {
				return nil
			}
		}
		if g.Err != nil && r.Patience > 0 && time.Since(due) > r.Patience {
			return g.Err
		}
		if err := clock.Sleep(ctx, min(max(g.Left, openPause), pollInterval)); err != nil {
			return err
		}
	}
}

// open tries to open the node, whose quarantine is over. Clients do that when they want a lock, but there may be none.
func (r *Restarting) open(ctx context.Context, maxTTL time.Duration) error {
	client, err := r.connect(ctx, maxTTL, true)
	if err != nil {
		return err
	}
	defer client.Close() //nolint:errcheck // it holds no lock
	// An engine opens a node after the node has refused a request, such as this read, because of its quarantine.
	_, _ = client.Confirm(ctx, quorum.ProbeKey, "restart", false, quorum.MaxTimeout)
	guards, err := awaitGuards(ctx, client, func(guards []quorum.NodeGuard) bool { return guards[r.Node].Open })
	if err != nil || guards[r.Node].Open {
		return err
	}
	return cmp.Or[error](guards[r.Node].Err, &quorum.NodeError{Node: guards[r.Node].Node, Err: errAwaitsClient})
}

func (r *Restarting) report(e RestartEvent) {
	if r.Progress != nil {
		r.Progress(e)
	}
}
