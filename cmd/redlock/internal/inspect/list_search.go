package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// A search scans the keys of all nodes concurrently.
type search struct {
	cmd      ListCommand
	messages io.Writer
	progress *cli.Progress

	mu    sync.Mutex
	nodes []searchedNode
	// names is the set of keys that may be locks.
	names map[string]bool
	shown time.Time
}

// A searchedNode is the progress of the scan on one node. It is part of the output of redlock list --json.
type searchedNode struct {
	Node       string `json:"node"`
	Unreadable int    `json:"unreadable,omitempty"`
	Error      string `json:"error,omitempty"`

	scanned, total int
	done           bool
	// began is when the scan started, and due when it sends its next request.
	began, due time.Time
	// abandon cancels the scan.
	abandon context.CancelCauseFunc
	// quarantine describes the node's quarantine, in which it may lack locks that are held. It is empty if there is none.
	quarantine string
	// absence says why the node was not asked for the holders after the scan. It is empty if it was asked.
	absence string
}

func (n searchedNode) succeeded() bool { return n.done && n.Error == "" }

// coversAllLocks reports whether every held lock is on a node that was scanned completely. That is the case if the other nodes,
// together with those that may have lost locks, are less than a majority.
func coversAllLocks(nodes []searchedNode) bool {
	others := 0
	for _, n := range nodes {
		if !n.succeeded() || n.quarantine != "" {
			others++
		}
	}
	return others < quorum.Majority(len(nodes))
}

func newSearch(c ListCommand, messages io.Writer) *search {
	return &search{cmd: c, messages: messages, progress: cli.NewProgress(messages), nodes: make([]searchedNode, len(c.Nodes)), names: make(map[string]bool)}
}

// noteQuarantines records which nodes are in quarantine. It keeps earlier records, because a quarantine during the scan can
// have hidden a lock.
func (s *search) noteQuarantines(guards []redlock.NodeGuard) {
	for i, g := range guards {
		s.nodes[i].quarantine = cmp.Or(describeQuarantine(g), s.nodes[i].quarantine)
	}
}

// noteAbsences records which of the nodes are absent. The reason replaces the error of a failed scan, which may still say that
// the node was not needed.
func (s *search) noteAbsences(nodes []quorum.Node) {
	for i, node := range nodes {
		n := &s.nodes[i]
		switch absent, is := node.(connect.AbsentNode); {
		case !is:
			n.absence = ""
		case n.succeeded():
			n.absence = cli.NodeReason(absent.Reason)
		default:
			n.Error = cli.NodeReason(absent.Reason)
		}
	}
}

// A scanner is a node whose keys can be scanned, such as a [*redisnode.Node].
type scanner interface {
	Scan(ctx context.Context, s redisnode.Scan, visit func(redisnode.ScanPage)) error
}

// scanNodes scans the nodes that no earlier call has scanned completely.
func (s *search) scanNodes(ctx context.Context, nodes []quorum.Node, guards []redlock.NodeGuard) {
	var scans []func()
	for i, node := range nodes {
		if s.nodes[i].succeeded() {
			continue
		}
		if absent, is := node.(connect.AbsentNode); is {
			s.nodes[i] = searchedNode{Node: node.Name(), Error: cli.NodeReason(absent.Reason), done: true}
			continue
		}
		ctx, abandon := context.WithCancelCause(ctx)
		s.nodes[i] = searchedNode{Node: node.Name(), began: time.Now(), due: time.Now(), abandon: abandon}
		scans = append(scans, func() {
			defer abandon(nil)
			s.scan(ctx, i, node.(scanner))
		})
	}
	s.noteQuarantines(guards)
	var running, supervising sync.WaitGroup
	for _, scan := range scans {
		running.Go(scan)
	}
	finished := make(chan struct{})
	supervising.Go(func() { s.supervise(finished) })
	running.Wait()
	close(finished)
	supervising.Wait()
	s.progress.Clear()
}

// scan scans node i, and records the outcome.
func (s *search) scan(ctx context.Context, i int, node scanner) {
	err := node.Scan(ctx, redisnode.Scan{Match: s.cmd.Pattern, Rate: s.cmd.Rate}, func(page redisnode.ScanPage) { s.add(i, page) })
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.nodes[i].done = true; err != nil {
		s.nodes[i].Error = cli.NodeReason(cmp.Or(context.Cause(ctx), err))
	}
}

const (
	// slowNodeDelay is how long a node may be silent during a scan. After that, list abandons the node if the other nodes are
	// sufficient, and warns if the node has not replied at all.
	slowNodeDelay = time.Second
	// silenceCheckInterval is the time between two checks for silent nodes.
	silenceCheckInterval = 50 * time.Millisecond
)

var errAbandoned = errors.New("no reply during the scan; skipped, because the scans of the other nodes are sufficient")

// supervise deals with silent nodes until finished is closed.
func (s *search) supervise(finished <-chan struct{}) {
	for check, late := time.Tick(silenceCheckInterval), time.After(slowNodeDelay); ; {
		select {
		case <-check:
			s.abandonSilentNodes()
		case <-late:
			if silent := s.pendingNodes(); silent != "" {
				s.progress.Clear()
				s.cmd.Warn(s.messages, "waiting for a reply from "+silent)
			}
		case <-finished:
			return
		}
	}
}

// abandonSilentNodes cancels the scans that make no progress, unless they could still find a lock that the others have missed.
func (s *search) abandonSilentNodes() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !coversAllLocks(s.nodes) {
		return
	}
	for _, n := range s.nodes {
		if !n.done && time.Since(n.due) >= slowNodeDelay {
			n.abandon(errAbandoned)
		}
	}
}

// pendingNodes lists the nodes that have not replied yet.
func (s *search) pendingNodes() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var names []string
	for _, n := range s.nodes {
		if !n.done && n.scanned == 0 {
			names = append(names, n.Node)
		}
	}
	return strings.Join(names, ", ")
}

// add records one page of scan results from node i, and updates the progress line.
func (s *search) add(i int, page redisnode.ScanPage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := &s.nodes[i]
	n.scanned, n.total, n.Unreadable = page.Looked, page.Total, n.Unreadable+page.Unreadable
	// The pause that --rate demands is not silence.
	n.due = n.began.Add(max(time.Since(n.began), time.Duration(page.Looked)*time.Second/time.Duration(s.cmd.Rate)))
	for _, key := range page.Found {
		if (s.cmd.All || redlock.IsOwnValue(key.Value) || key.Value == quorum.SharedValue) && len(key.Key) <= redlock.MaxNameBytes {
			s.names[key.Key] = true
		}
	}
	if now := time.Now(); now.Sub(s.shown) >= cli.FrameInterval {
		s.shown = now
		s.progress.Set(s.String())
	}
}

// String returns the text of the progress line.
func (s *search) String() string {
	var parts []string
	for _, n := range s.nodes {
		switch {
		case n.total > 0:
			parts = append(parts, fmt.Sprintf("%s %d%%", n.Node, 100*min(n.scanned, n.total)/n.total))
		case n.scanned > 0:
			parts = append(parts, fmt.Sprintf("%s %d keys", n.Node, n.scanned))
		}
	}
	return "scanning for locks: " + strings.Join(parts, ", ")
}

// holders returns the held locks among names, and the names for which too few nodes replied.
func (c ListCommand) holders(ctx context.Context, v connect.View, names []string) (locks []heldLock, uncertain []string, err error) {
	for some := range slices.Chunk(names, statusBatchSize) {
		found, errs := statusesOf(ctx, v, some, len(names) <= statusBatchSize)
		for i := range some {
			switch lock, held := newHeldLock(found[i]); {
			case errors.Is(errs[i], redlock.ErrNoQuorum):
				uncertain = append(uncertain, some[i])
			case errs[i] != nil:
				return nil, nil, errs[i]
			case held && (c.All || !lock.ThirdParty):
				locks = append(locks, lock)
			}
		}
		if len(some) == statusBatchSize && clock.Sleep(ctx, statusBatchSize*time.Second/time.Duration(c.Rate)) != nil {
			return nil, nil, ctx.Err()
		}
	}
	return locks, uncertain, nil
}
