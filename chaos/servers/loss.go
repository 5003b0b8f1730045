package servers

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/internal/wait"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
)

// A loss is the period in which the writes of a primary do not reach the replica that a fault will promote.
type loss struct {
	node  *processNode
	fault experiment.Fault
	load  experiment.Load
	now   func() time.Duration // the clock of the run
	// programs is true if the clients are external programs, which may use other names and TTLs than the load's.
	programs bool
	// interrupted is closed if the run is canceled. The steps of a fault go on then, but they stop waiting for clients.
	interrupted <-chan struct{}

	began time.Duration
	probe string // a key that only the old primary has
	waits int    // the WAIT commands of clients during the loss
}

// begin marks the start of the loss, and returns how many WAIT commands the primary has received so far.
func (l *loss) begin(ctx context.Context, primary topology.Admin) (waits int, err error) {
	l.began = l.now()
	if l.probe, err = writeProbe(ctx, primary); err != nil {
		return 0, err
	}
	if l.programs { // the replica keeps these keys
		if err := l.node.recordLastingKeys(ctx, primary.Client, l.load); err != nil {
			return 0, err
		}
	}
	return waitCalls(ctx, primary)
}

// run is called when replication has stopped. It returns when it is time for the promotion.
func (l *loss) run(ctx context.Context, primary topology.Admin) error {
	before, err := l.begin(ctx, primary)
	if err != nil {
		return err
	}
	if err := wait.For(ctx, l.fault.By); err != nil {
		return err
	}
	// The replica misses the releases too. Until its keys have expired, it would refuse the locks that it has lost.
	since, stale := l.now(), l.began+l.load.TTL
	granted := l.node.recorder.Next(func(e experiment.Event) bool {
		return e.Kind == experiment.Acquired && e.At >= stale && (l.programs || slices.Contains(l.load.Locks, e.Name))
	})
	for over := false; !over; {
		select {
		case <-granted:
			over = true
		case <-l.interrupted:
			over = true
		case <-time.After(min(searchInterval, l.fault.LoseGrant)):
		}
		calls, err := waitCalls(ctx, primary)
		if err != nil {
			return err
		}
		l.waits = calls - before
		// A lock that waits for its only replica grants nothing until the promotion.
		over = over || l.now()-since >= l.fault.LoseGrant || l.waits > 0 && l.node.group.spare == nil
	}
	return nil
}

// end records that clients can use the promoted replica.
func (l *loss) end() {
	l.node.recorder.Append(experiment.Event{
		Kind: experiment.Promoted, Fault: l.fault.Kind, Node: l.node.name, Remaining: l.now() - l.began, Count: l.waits,
	})
}

// waitCalls returns how many WAIT commands the server has received.
func waitCalls(ctx context.Context, s topology.Admin) (int, error) {
	stats, err := s.Client.Info(ctx, "commandstats").Result()
	_, rest, found := strings.Cut(stats, "\ncmdstat_wait:calls=")
	if !found {
		return 0, err
	}
	calls, _, _ := strings.Cut(rest, ",")
	return strconv.Atoi(calls)
}
