package connect

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// A Survey serves the commands that acquire no locks, but count the replies of the nodes. It refuses a server that is listed
// twice, and waits for an unresponsive node only if the command needs that node's reply. Its methods must not be called
// concurrently.
type Survey struct {
	endpoints []*redisnode.Endpoint
	maxTTL    time.Duration
	options   []redlock.Option
	ask       askFunc

	// roll is the latest roll call, or nil. rollUsed is when the Survey stopped waiting for it.
	roll     *rollCall
	rollUsed time.Time
	// view is kept for as long as the same nodes are absent. absences describes them.
	view     View
	absences string
}

// A View gives a command access to the nodes. The Survey closes its Locker.
type View struct {
	Locker *redlock.Locker
	// Nodes are the nodes of Locker, in the order of --nodes. Each is a [*redisnode.Node] or an [AbsentNode].
	Nodes []quorum.Node
	// Final is false if a node was skipped that may still reply.
	Final bool
}

// NewSurvey returns a Survey of the nodes, without connecting to them. maxTTL and opts are as for [NewObserver]. The caller
// must call Close.
func (f NodesFlag) NewSurvey(maxTTL time.Duration, opts ...redlock.Option) (*Survey, error) {
	endpoints, err := f.Endpoints()
	if err != nil {
		return nil, err
	}
	// The commands name the failed nodes themselves, and a node that is skipped need not be down.
	return &Survey{endpoints: endpoints, maxTTL: maxTTL, options: append(opts, QuietHooks(true)), ask: askRunID(LoginTimeout)}, nil
}

// rollCallLifetime is how long further calls of [Survey.Read] rely on a roll call.
const rollCallLifetime = 500 * time.Millisecond

// Read calls read with the nodes that reply promptly. read reports whether its result is conclusive, which means that the
// replies of the other nodes could not change it. If not, and the View was not final, Read waits until the skipped nodes have
// replied or timed out, and calls read again with a final View.
func (s *Survey) Read(ctx context.Context, read func(View) (conclusive bool, err error)) error {
	if s.roll == nil || time.Since(s.rollUsed) > rollCallLifetime {
		s.stopRollCall()
		s.roll = startRollCall(ctx, s.endpoints, s.ask)
		s.roll.awaitMost()
		s.rollUsed = time.Now()
	}
	for {
		if err := s.updateView(ctx); err != nil {
			return err
		}
		if conclusive, err := read(s.view); err != nil || conclusive || s.view.Final {
			return err
		}
		s.roll.awaitAll()
		s.rollUsed = time.Now()
	}
}

// updateView makes s.view match the roll call.
func (s *Survey) updateView(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := s.roll.checkDistinct(); err != nil {
		return err
	}
	absences := s.roll.absences()
	if s.view.Locker != nil && s.absences == fmt.Sprint(absences) {
		return nil
	}
	s.closeView()
	nodes, err := newNodes(s.endpoints, true)
	if err != nil {
		return err
	}
	var present []quorum.Node
	for i, node := range nodes {
		if absences[i] == nil {
			present = append(present, node)
			continue
		}
		nodes[i] = AbsentNode{name: node.Name(), group: s.endpoints[i].Group, Reason: absences[i]}
		_ = node.Close() // the node was never used
	}
	locker, err := NewObserver(nodes, s.maxTTL, s.options...)
	if err != nil {
		return err
	}
	Dial(ctx, present, len(present))
	s.view, s.absences = View{Locker: locker, Nodes: nodes, Final: s.roll.unfinished() == 0}, fmt.Sprint(absences)
	return nil
}

// Close closes all connections.
func (s *Survey) Close() {
	s.stopRollCall()
	s.closeView()
}

func (s *Survey) stopRollCall() {
	if s.roll != nil {
		s.roll.stop()
	}
}

func (s *Survey) closeView() {
	if s.view.Locker != nil {
		_ = s.view.Locker.Close() // a failed Close loses nothing: the Locker holds no lock
	}
	s.view = View{}
}

// An AbsentNode stands in for a node that has not replied. It fails every request at once, so a Locker treats it like any
// other failed node: as one that may store any lock.
type AbsentNode struct {
	// Reason says why the node is absent.
	Reason error
	name   string
	// group is nil for a single server.
	group *redisnode.Group
}

// Name implements [quorum.Node].
func (n AbsentNode) Name() string { return n.name }

// Replicated implements [quorum.Replicated].
func (n AbsentNode) Replicated() bool { return n.group != nil }

// SkipTerms reports what [redisnode.Node.SkipTerms] would, so that a Locker accepts the same guard policies.
func (n AbsentNode) SkipTerms() bool { return n.group == nil || n.group.Replicas == 0 }

// Ask implements [quorum.Node].
func (n AbsentNode) Ask(_ context.Context, batch []quorum.Op) []quorum.Answer {
	return slices.Repeat([]quorum.Answer{{Verdict: quorum.Failed, Err: n.Reason}}, len(batch))
}

// Close implements [quorum.Node].
func (AbsentNode) Close() error { return nil }
