package connect

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// Only tests change these limits.
var (
	// MinGrace is the shortest time for which a command waits for a node whose reply it does not need.
	MinGrace = 200 * time.Millisecond
	// LoginTimeout is how long a [Survey] waits, after the dial, for the first reply of a node that it needs. A frozen server
	// costs this time, because its kernel still accepts connections.
	LoginTimeout = 700 * time.Millisecond
)

const (
	// graceFactor prolongs MinGrace on a slow network: the nodes get this multiple of the time that the majority took to reply,
	// or that any node took to accept the connection or the login.
	graceFactor = 4
	// runIDTimeout is the extra time for the request for a run ID, once the login has succeeded.
	runIDTimeout = 2 * time.Second
)

var (
	errSkipped = errors.New("no reply yet; skipped, because the replies of the other nodes are sufficient")
	errSilent  = errors.New("no reply")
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
	asking  sync.WaitGroup
}

// A rollEntry is the state of one node in a roll call.
type rollEntry struct {
	index int
	// progress is the time from the start of the roll call until the node accepted the connection or, later, the login.
	progress time.Duration
	finished bool
	// run is the server's run ID, or "" if the server has not reported one.
	run string
	// absence is the error of the dial, or wraps errSilent.
	absence error
}

// An askFunc returns the run and absence of a [rollEntry]. It calls progressed at most twice: after the dial, and after
// the login.
type askFunc func(ctx context.Context, node *redisnode.Endpoint, progressed func()) (run string, absence error)

// startRollCall calls ask for each node, in the background. The caller must call stop.
func startRollCall(ctx context.Context, nodes []*redisnode.Endpoint, ask askFunc) *rollCall {
	r := &rollCall{nodes: nodes, began: time.Now(), entries: make([]rollEntry, len(nodes)), updates: make(chan rollEntry, 3*len(nodes))}
	ctx, r.cancel = context.WithCancel(ctx)
	if len(nodes) == 1 { // a single node has no duplicate, and its reply is always needed
		r.entries[0].finished = true
		return r
	}
	for i, node := range nodes {
		r.asking.Go(func() {
			run, absence := ask(ctx, node, func() { r.updates <- rollEntry{index: i, progress: time.Since(r.began)} })
			r.updates <- rollEntry{index: i, finished: true, run: run, absence: absence}
		})
	}
	return r
}

// askRunID returns the [askFunc] that asks a server, or a group's primary. It limits the login and the request separately,
// so that it detects a frozen server early, and still gives a distant server enough time.
func askRunID(loginTimeout time.Duration) askFunc {
	return func(ctx context.Context, e *redisnode.Endpoint, progressed func()) (run string, absence error) {
		var loggedIn atomic.Bool
		endpoint, options := *e, *e.Options
		endpoint.Options, options.OnConnect = &options, func(context.Context, *redis.Conn) error {
			if !loggedIn.Swap(true) {
				progressed()
			}
			return nil
		}
		node, err := endpoint.NewNode(clock.System())
		if err != nil {
			return "", nil // the command reports this error when it creates its own client
		}
		defer node.Close() //nolint:errcheck // a failed Close loses nothing: the node was only used to read
		if err := node.Dial(ctx); err != nil {
			return "", err
		}
		progressed()
		dialed := time.Now()
		ctx, cancel := context.WithTimeout(ctx, loginTimeout+runIDTimeout)
		defer cancel()
		defer time.AfterFunc(loginTimeout, func() {
			if !loggedIn.Load() {
				cancel()
			}
		}).Stop()
		run, err = node.RunID(ctx)
		if err != nil && (ctx.Err() != nil || errors.Is(err, os.ErrDeadlineExceeded)) {
			return "", fmt.Errorf("%w within %v", errSilent, time.Since(dialed).Truncate(100*time.Millisecond))
		}
		return run, nil // other errors are ignored: a server may refuse only INFO
	}
}

// stop cancels the requests that still run, and waits for them.
func (r *rollCall) stop() {
	r.cancel()
	r.asking.Wait()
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
		r.record(<-r.updates) // requests return when the context is canceled
	}
}

// record stores an update. It ignores progress that a group's background connection reports after the request has finished.
func (r *rollCall) record(update rollEntry) {
	if !r.entries[update.index].finished {
		r.entries[update.index] = update
	}
}

// awaitMost waits until a majority of the nodes has replied or failed, and then gives the other nodes a grace period.
func (r *rollCall) awaitMost() {
	r.awaitUntil(len(r.nodes) - quorum.Majority(len(r.nodes)))
	for slowest := time.Since(r.began); r.unfinished() > 0; {
		for _, entry := range r.entries {
			slowest = max(slowest, entry.progress)
		}
		select {
		case entry := <-r.updates:
			r.record(entry)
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
	r := startRollCall(ctx, nodes, askRunID(time.Second))
	defer r.stop()
	r.awaitAll()
	return r.checkDistinct()
}
