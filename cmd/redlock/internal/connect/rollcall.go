package connect

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// MinGrace is the shortest time for which a command waits for a node whose reply it does not need. Only tests change it.
var MinGrace = 200 * time.Millisecond

const (
	// graceFactor prolongs MinGrace on a slow network: a node gets this multiple of the time that the majority of the nodes
	// took to reply, or that its own dial took.
	graceFactor = 4
	// runIDTimeout limits the request for a run ID, after the dial.
	runIDTimeout = time.Second
)

var (
	errSkipped = errors.New("no reply yet; skipped, because the replies of the other nodes are sufficient")
	errSilent  = errors.New("no reply within " + runIDTimeout.String())
)

// A rollCall asks all nodes concurrently for their run IDs. That shows which nodes reply, and whether two nodes are the same
// server. Its methods must not be called concurrently.
type rollCall struct {
	nodes []*redisnode.Endpoint
	began time.Time
	// entries holds what the waiting methods have received from updates, by node.
	entries []rollEntry
	updates chan rollEntry
	cancel  context.CancelFunc
	probes  sync.WaitGroup
}

// A rollEntry is the state of one node in a roll call.
type rollEntry struct {
	index int
	// dialTime is how long the dial took, or 0 if it has not succeeded.
	dialTime time.Duration
	finished bool
	// run is the server's run ID, or "" if the server has not reported one.
	run string
	// absence is the error of the dial, or errSilent.
	absence error
}

// A probeFunc returns the run and absence of a [rollEntry]. It calls dialed at most once.
type probeFunc func(ctx context.Context, node *redisnode.Endpoint, dialed func()) (run string, absence error)

// startRollCall starts probe for each node. The caller must call stop.
func startRollCall(ctx context.Context, nodes []*redisnode.Endpoint, probe probeFunc) *rollCall {
	r := &rollCall{nodes: nodes, began: time.Now(), entries: make([]rollEntry, len(nodes)), updates: make(chan rollEntry, 2*len(nodes))}
	ctx, r.cancel = context.WithCancel(ctx)
	if len(nodes) == 1 { // a single node has no duplicate, and its reply is always needed
		r.entries[0].finished = true
		return r
	}
	for i, node := range nodes {
		r.probes.Go(func() {
			entry := rollEntry{index: i}
			run, absence := probe(ctx, node, func() {
				entry.dialTime = time.Since(r.began)
				r.updates <- entry
			})
			entry.finished, entry.run, entry.absence = true, run, absence
			r.updates <- entry
		})
	}
	return r
}

// probeRunID is the [probeFunc] that asks a server, or a group's primary.
func probeRunID(ctx context.Context, e *redisnode.Endpoint, dialed func()) (run string, absence error) {
	node, err := e.NewNode(clock.System())
	if err != nil {
		return "", nil // the command reports this error when it creates its own client
	}
	defer node.Close() //nolint:errcheck // a failed Close loses nothing: the node was only used to read
	if err := node.Dial(ctx); err != nil {
		return "", err
	}
	dialed()
	ctx, cancel := context.WithTimeout(ctx, runIDTimeout)
	defer cancel()
	run, err = node.RunID(ctx)
	if err != nil && (ctx.Err() != nil || errors.Is(err, os.ErrDeadlineExceeded)) {
		return "", errSilent
	}
	return run, nil // other errors are ignored: a server may refuse only INFO
}

// stop cancels the probes that still run, and waits for them.
func (r *rollCall) stop() {
	r.cancel()
	r.probes.Wait()
}

// unfinished returns the number of nodes that have neither replied nor failed.
func (r *rollCall) unfinished() (count int) {
	for _, entry := range r.entries {
		if !entry.finished {
			count++
		}
	}
	return count
}

// awaitAll waits until every node has replied or failed.
func (r *rollCall) awaitAll() { r.awaitUntil(0) }

func (r *rollCall) awaitUntil(unfinished int) {
	for r.unfinished() > unfinished {
		entry := <-r.updates // probes return when the context is canceled
		r.entries[entry.index] = entry
	}
}

// awaitMost waits until a majority of the nodes has replied or failed, and then gives the other nodes a grace period.
func (r *rollCall) awaitMost() {
	r.awaitUntil(len(r.nodes) - quorum.Majority(len(r.nodes)))
	for slowest := time.Since(r.began); r.unfinished() > 0; {
		for _, entry := range r.entries {
			slowest = max(slowest, entry.dialTime)
		}
		select {
		case entry := <-r.updates:
			r.entries[entry.index] = entry
		case <-time.After(time.Until(r.began.Add(max(MinGrace, graceFactor*slowest)))):
			return
		}
	}
}

// absences returns for each node why a command should not use it, or nil. A node that is still being asked is absent, because
// it may be a second address of another node's server. If no majority is left, the silent nodes are used after all, in case
// they are only slow.
func (r *rollCall) absences() []error {
	absences, present := make([]error, len(r.nodes)), 0
	for i, entry := range r.entries {
		if absences[i] = entry.absence; !entry.finished {
			absences[i] = errSkipped
		} else if entry.absence == nil {
			present++
		}
	}
	for i, absence := range absences {
		if errors.Is(absence, errSilent) && present < quorum.Majority(len(r.nodes)) {
			absences[i] = nil
		}
	}
	return absences
}

// checkDistinct returns an error if two nodes have reported the same run ID. Different tags on one shard of a Cluster are
// distinct nodes.
func (r *rollCall) checkDistinct() error {
	type identity struct{ run, tag string }
	ids := make([]identity, len(r.nodes))
	for i, node := range r.nodes {
		if ids[i].run = r.entries[i].run; node.Group != nil {
			ids[i].tag = node.Group.Tag
		}
	}
	for i, id := range ids {
		if first := slices.Index(ids, id); id.run != "" && first < i {
			return cli.ExitWith(cli.ExitUsage, &quorum.SameServerError{Node: r.nodes[first].Name(), Other: r.nodes[i].Name(), RunID: id.run})
		}
	}
	return nil
}

// CheckDistinct returns an error if two nodes are the same server, whose vote would count twice. It waits for all nodes, and
// skips those that do not reply or do not report a run ID.
func CheckDistinct(ctx context.Context, nodes []*redisnode.Endpoint) error {
	r := startRollCall(ctx, nodes, probeRunID)
	defer r.stop()
	r.awaitAll()
	return r.checkDistinct()
}
