// Package doctor finds out whether the nodes meet the requirements of the lock. Package redlock copies the results
// into its own types.
package doctor

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

// A Check examines the nodes of a client, and evaluates them against the client's settings.
type Check struct {
	// Name is the name of the trial lock that is acquired, renewed and released on each node.
	Name string
	// IsNamed is true if the caller has chosen Name.
	IsNamed bool
	// WatchTime is how long the nodes' clocks are observed.
	WatchTime time.Duration

	Clock clock.Clock
	Drift clock.Drift
	// TTL is the client's default TTL, and MaxTTL its longest.
	TTL, MaxTTL time.Duration
	// Timeout is how long the client gives a node to reply to a lock request.
	Timeout time.Duration
	// Unguarded is true if a restarted node votes at once, even though it may have lost locks. That is the case if the
	// restart guard is off or trusts the node's persistence.
	Unguarded bool
}

const (
	// trialTTL is the TTL of the lock that Run acquires on each node, and renews and releases in the same batch. A node raises
	// its stored MaxTTL to the TTL of a lock with a token, except for this shortest TTL.
	trialTTL = time.Millisecond
	// sampleInterval is the time between two samples of the nodes' clocks.
	sampleInterval = 50 * time.Millisecond
	// timeout bounds each request.
	timeout = 2 * time.Second
	// restartMargin is added to the length of a quarantine to get the spacing of a rolling restart. It allows time for the
	// server to start, for clients to notice the restart, and for them to restore the keys of their leases afterwards.
	restartMargin = 5 * time.Second
)

// Run performs the check. key is the Redis key of the trial lock. Problems with nodes are findings in the report. Run
// returns an error only if ctx is done or the engine is closed ([quorum.ErrClosed]).
func (c Check) Run(ctx context.Context, engine *quorum.Engine, key string) (CheckReport, error) {
	nodes, err := engine.Examine(ctx, key, trialTTL, timeout)
	if err != nil {
		return CheckReport{}, err
	}
	guards, err := engine.Guards(ctx)
	if err != nil {
		return CheckReport{}, err
	}
	x := observations{Check: c, nodes: nodes, guards: Guards(guards), need: engine.Need()}
	if x.excuseDeniedName(key); x.deniedName {
		key = quorum.ProbeKey
	}
	if x.rtts, err = c.watchClocks(ctx, engine, key); err != nil {
		return CheckReport{}, err
	}
	x.states = engine.Nodes()
	return x.report(), nil
}

// watchClocks samples the nodes' clocks for WatchTime, and returns the shortest round-trip time to each node.
func (c Check) watchClocks(ctx context.Context, engine *quorum.Engine, key string) ([]time.Duration, error) {
	until := c.Clock.Now().Add(c.WatchTime)
	rtts := make([]time.Duration, engine.Size())
	for {
		if _, err := engine.Inspect(ctx, key, min(timeout, max(c.WatchTime, sampleInterval))); err != nil {
			return nil, err
		}
		for i, n := range engine.Nodes() {
			if rtt := 2 * n.Clock.OffsetError; n.Clock.Known && (rtts[i] == 0 || rtt < rtts[i]) {
				rtts[i] = rtt
			}
		}
		if !c.Clock.Now().Before(until) {
			return rtts, nil
		}
		if clock.SleepOn(ctx, c.Clock, sampleInterval, nil) != nil {
			return nil, quorum.ContextError(ctx)
		}
	}
}

// A Severity is how serious a [Finding] is.
type Severity uint8

// Package redlock documents these severities.
const (
	Note Severity = iota + 1
	Warning
	Fault
)

// String returns the severity's name in lower case.
func (s Severity) String() string {
	if names := [...]string{Note: "note", Warning: "warning", Fault: "fault"}; s > 0 && int(s) < len(names) {
		return names[s]
	}
	return "unknown"
}

// A Finding is a problem that a [Check] has found. Package redlock documents the fields.
type Finding struct {
	Severity                     Severity
	Code, Node, Found, Risk, Fix string
}

// A CheckReport is the result of a [Check]. Package redlock documents the fields.
type CheckReport struct {
	Findings  []Finding
	Nodes     []NodeReport
	Spacing   time.Duration
	Unchecked []string
}

// A NodeReport is a node's examination, and what else the check has learned about the node.
type NodeReport struct {
	quorum.NodeExamination
	Persistence string
	RoundTrip   time.Duration
	Clock       quorum.ClockState
	Guard       NodeGuard
	// Failure is why the node does not take part in locking, or has not replied: a [*quorum.NodeError].
	Failure error
}
