package inspect

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// A search scans the keys of all nodes concurrently.
type search struct {
	// all is true with --all, which also lists the locks of other libraries.
	all      bool
	progress *cli.Progress

	mu    sync.Mutex
	nodes []searchedNode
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
	// quarantine describes the node's quarantine, in which it may lack locks that are held. It is empty if there is none.
	quarantine string
}

// searchNodes scans all nodes. It returns the sorted names of the keys that may be locks, and the outcome for each node.
func (c ListCommand) searchNodes(ctx context.Context, nodes []quorum.Node, messages io.Writer) (names []string, searched []searchedNode) {
	p := cli.NewProgress(messages)
	s := &search{all: c.All, progress: p, names: make(map[string]bool)}
	for _, node := range nodes {
		s.nodes = append(s.nodes, searchedNode{Node: node.Name()})
	}
	late := time.AfterFunc(slowNodeDelay, func() {
		if silent := s.pendingNodes(); silent != "" {
			p.Clear()
			c.Warn(messages, "waiting for a reply from "+silent)
		}
	})
	defer late.Stop()
	var searches errgroup.Group
	for i, node := range nodes {
		searches.Go(func() error {
			params := redisnode.Scan{Match: c.Pattern, Rate: c.Rate}
			server := node.(*redisnode.Node)
			err := server.Scan(ctx, params, func(page redisnode.ScanPage) { s.add(i, page) })
			s.mu.Lock()
			defer s.mu.Unlock()
			s.nodes[i].done = true
			if err != nil {
				s.nodes[i].Error = cli.NodeReason(err)
			}
			return nil
		})
	}
	_ = searches.Wait() // the goroutines return no errors
	p.Clear()
	return slices.Sorted(maps.Keys(s.names)), s.nodes
}

// slowNodeDelay is how long list waits for a node's first reply before it prints a warning.
const slowNodeDelay = time.Second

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
	s.nodes[i].scanned, s.nodes[i].total = page.Looked, page.Total
	s.nodes[i].Unreadable += page.Unreadable
	for _, key := range page.Found {
		if (s.all || redlock.IsOwnValue(key.Value) || key.Value == quorum.SharedValue) && len(key.Key) <= redlock.MaxNameBytes {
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

// statusBatchSize is the number of locks whose status is read concurrently. The library batches these reads into a few
// requests per node.
const statusBatchSize = 200

// holders returns the held locks among names, and the number of names for which too few nodes replied.
func (c ListCommand) holders(ctx context.Context, locker *redlock.Locker, names []string) (locks []heldLock, unknown int, err error) {
	for some := range slices.Chunk(names, statusBatchSize) {
		found, errs := statusesOf(ctx, locker, some)
		for i := range some {
			switch lock, held := newHeldLock(found[i]); {
			case errors.Is(errs[i], redlock.ErrNoQuorum):
				unknown++
			case errs[i] != nil:
				return nil, 0, errs[i]
			case held && (c.All || !lock.ThirdParty):
				locks = append(locks, lock)
			}
		}
		if len(some) == statusBatchSize && clock.Sleep(ctx, statusBatchSize*time.Second/time.Duration(c.Rate)) != nil {
			return nil, 0, ctx.Err()
		}
	}
	return locks, unknown, nil
}
