package inspect

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
)

const (
	// statusBatchSize is the number of locks whose status is read concurrently. The library batches these reads into a few
	// requests per node.
	statusBatchSize = 200
	// maxReads limits how often statusesOf reads the same locks. A Locker waits for a distant node only after it has measured
	// the node's round-trip time. If the first read times out while the node connects, the second read takes that measurement.
	maxReads = 3
	// catchUpTimeout is how long a lagging node has to finish connecting, which takes several round trips. A frozen node rarely
	// costs this time, because a [connect.View] leaves it out.
	catchUpTimeout = 2 * time.Second
)

// statusesOf reads the status of several locks concurrently.
//
// [redlock.Locker.Status] gives up on a node that lags behind the others, for example because it is still connecting. If a
// result is inconclusive without that node, statusesOf lets the node catch up, and reads again. If detailed is true, it also
// adds the replies of lagging nodes to the conclusive results.
func statusesOf(ctx context.Context, v connect.View, names []string, detailed bool) ([]redlock.Status, []error) {
	for reads := 1; ; reads++ {
		found, errs := readOnce(ctx, v.Locker, names)
		lagging, needed := laggingNodes(v, found, errs)
		if !needed && !detailed || !anyReplies(ctx, lagging) {
			return found, errs
		}
		if !needed || reads == maxReads {
			addLateReplies(ctx, v, lagging, names, found)
			return found, errs
		}
	}
}

func readOnce(ctx context.Context, locker *redlock.Locker, names []string) ([]redlock.Status, []error) {
	found, errs := make([]redlock.Status, len(names)), make([]error, len(names))
	var asked sync.WaitGroup
	for i, name := range names {
		asked.Go(func() { found[i], errs[i] = locker.Status(ctx, name) })
	}
	asked.Wait()
	return found, errs
}

// addLateReplies reads the locks from each lagging node, and puts the replies into found where they are missing. It uses a
// separate Locker for each node, because a Locker always waits for its only node.
func addLateReplies(ctx context.Context, v connect.View, lagging []quorum.Node, names []string, found []redlock.Status) {
	var asked sync.WaitGroup
	for _, node := range lagging {
		asked.Go(func() {
			locker, err := connect.NewObserver([]quorum.Node{borrowedNode{node}}, redlock.DefaultMaxTTL,
				redlock.WithGuard(redlock.GuardOff), connect.QuietHooks(true))
			if err != nil {
				return // the node stays reported as failed
			}
			defer locker.Close()                    //nolint:errcheck // a failed Close loses nothing: the Locker holds no lock
			late, _ := readOnce(ctx, locker, names) // the node's error is also in its reply
			at := slices.Index(v.Nodes, node)
			for i, status := range late {
				if len(status.Nodes) > 0 && len(found[i].Nodes) > 0 && hasLagged(node, found[i].Nodes[at]) {
					found[i].Nodes[at] = status.Nodes[0]
				}
			}
		})
	}
	asked.Wait()
}

// A borrowedNode stays open when its Locker is closed.
type borrowedNode struct{ quorum.Node }

func (borrowedNode) Close() error { return nil }

// laggingNodes returns the nodes that have lagged for any of the locks in found. needed is true if such a lock's verdict is
// inconclusive.
func laggingNodes(v connect.View, found []redlock.Status, errs []error) (lagging []quorum.Node, needed bool) {
	for i, status := range found {
		for at, reply := range status.Nodes {
			if node := v.Nodes[at]; hasLagged(node, reply) {
				needed = needed || !newStatusDocument(status, errs[i]).Verdict.isConclusive()
				if !slices.Contains(lagging, node) {
					lagging = append(lagging, node)
				}
			}
		}
	}
	return lagging, needed
}

// hasLagged reports whether node may merely have been late: its reply is missing, but it has neither timed out nor sent an
// error.
func hasLagged(node quorum.Node, reply redlock.NodeStatus) bool {
	failure, failed := errors.AsType[*redlock.NodeError](reply.Err)
	_, absent := node.(connect.AbsentNode)
	return failed && !absent && failure.Code == "" && !errors.Is(failure, context.DeadlineExceeded)
}

// anyReplies sends a request to each of the nodes, waits for all of them, and reports whether any has replied in time.
func anyReplies(ctx context.Context, nodes []quorum.Node) bool {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	replied := make([]bool, len(nodes))
	var asked sync.WaitGroup
	for i, node := range nodes {
		asked.Go(func() {
			replied[i] = node.Ask(ctx, []quorum.Op{{Kind: quorum.Inspect, Key: quorum.ProbeKey}})[0].Answered()
		})
	}
	asked.Wait()
	return slices.Contains(replied, true)
}
