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
	// maxReads limits how often statusesOf reads the same locks.
	maxReads = 3
	// nodeTimeout is how long a node has for a request that a command sends to it directly.
	nodeTimeout = time.Second
)

// statusesOf reads the status of several locks concurrently.
//
// [redlock.Locker.Status] gives up on a node that lags behind the others, for example because it is still connecting. If a
// result is inconclusive without that node, statusesOf lets the node catch up, and reads again. If detailed is true, it
// does so for every result, but waits only briefly.
func statusesOf(ctx context.Context, v connect.View, names []string, detailed bool) ([]redlock.Status, []error) {
	found, errs := make([]redlock.Status, len(names)), make([]error, len(names))
	for reads := 1; ; reads++ {
		var asked sync.WaitGroup
		for i, name := range names {
			asked.Go(func() { found[i], errs[i] = v.Locker.Status(ctx, name) })
		}
		asked.Wait()
		lagging, needed := laggingNodes(v, found, errs)
		timeout := nodeTimeout
		if !needed {
			timeout = min(timeout, connect.MinGrace)
		}
		if reads == maxReads || !needed && !detailed || !anyReplies(ctx, lagging, timeout) {
			return found, errs
		}
	}
}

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

// anyReplies sends a request to each of the nodes, waits for all of them, and reports whether any has replied within timeout.
func anyReplies(ctx context.Context, nodes []quorum.Node, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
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
