package redisnode

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lua"
)

// maxHandshakeRetries limits how often a request for a lock is resent on a new connection after the server has restarted or
// lost its data.
const maxHandshakeRetries = 2

// A guardClient holds the facts about this client that are passed to guard.lua.
type guardClient struct {
	// sawOpen is true once this client has seen the server open for votes. guard.lua uses it to detect lost data.
	sawOpen bool
	// observer is true if the client takes no locks; see [Node.ObserveOnly].
	observer bool
}

// guardArguments returns the arguments of guard.lua. o is nil unless the server is to be opened.
func guardArguments(g *quorum.Guard, o *quorum.Opening, client guardClient) []string {
	field, flags := "cfg", ""
	if g.Fleet != "" {
		field += ":" + g.Fleet
	}
	if g.Trust {
		flags += "t"
	}
	if client.sawOpen {
		flags += "o"
	}
	if client.observer {
		flags += "l"
	}
	args := []string{field, strconv.Itoa(g.Size), strconv.FormatInt(milliseconds(g.MaxTTL), 10), flags}
	if o == nil {
		return args
	}
	wait := o.Wait.Microseconds()
	if o.Wait%time.Microsecond > 0 {
		wait++
	}
	return append(args, o.RunID, strconv.FormatInt(o.FirstAsked.Microseconds(), 10), strconv.FormatInt(wait, 10),
		strconv.FormatUint(o.Floor, 10))
}

// A stateReply is the reply of guard.lua or term.lua: a string, which is the server's run_id or the term's ID, and a list of
// numbers. If the server has stored a different fleet size (number of nodes) than the client's, the reply of guard.lua is
// only that stored size.
type stateReply struct {
	id      string
	numbers []int64
}

// Indexes of the numbers in a reply of guard.lua.
const (
	guardFirstAsked = iota
	guardUptime
	guardFlags
	guardMaxTTL
	guardSize
	guardMaxCounter
	guardSeconds
	guardMicros
	guardLowered
	guardReplicas
	guardRaisedFrom // present only if the call has raised the stored MaxTTL
	guardNumbers
)

// state converts the reply to a guard state and the server's time, for a client with guard g.
func (r stateReply) state(g *quorum.Guard) (*quorum.GuardState, time.Duration, error) {
	if len(r.numbers) == 1 {
		return nil, 0, &quorum.FleetError{Fleet: g.Fleet, Size: int(r.numbers[0]), Mine: g.Size}
	}
	if len(r.numbers) < guardRaisedFrom || len(r.numbers) > guardNumbers || r.id == "" {
		return nil, 0, malformed("not a guard state")
	}
	for _, n := range r.numbers {
		if n < 0 {
			return nil, 0, malformed("negative number in a guard state")
		}
	}
	n := r.numbers
	return &quorum.GuardState{
		RunID:      r.id,
		FirstAsked: time.Duration(n[guardFirstAsked]) * time.Microsecond,
		Uptime:     time.Duration(n[guardUptime]) * time.Second,
		Open:       n[guardFlags]&1 != 0,
		Opened:     n[guardFlags]&2 != 0,
		Forgot:     n[guardFlags]&4 != 0,
		MaxTTL:     remaining(n[guardMaxTTL]),
		Lowered:    remaining(n[guardLowered]),
		Size:       int(n[guardSize]),
		MaxCounter: uint64(n[guardMaxCounter]),
		Replicas:   int(n[guardReplicas]),
	}, time.Duration(n[guardSeconds])*time.Second + time.Duration(n[guardMicros])*time.Microsecond, nil
}

// guardHandshake calls guard.lua before any operation is sent on a connection. It learns the server's run_id, which every
// vote on the connection then carries. If the handshake fails, the connection is not used.
func (n *Node) guardHandshake(ctx context.Context, cn *redis.Conn, g *quorum.Guard) (*quorum.GuardState, error) {
	n.mu.Lock()
	client := n.guardClient
	n.mu.Unlock()
	reply, err := runScript(ctx, cn, lua.Guard, n.keys.metaKey, guardArguments(g, nil, client)...)
	if err != nil {
		return nil, err
	}
	state, _, err := reply.state(g)
	if err == nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.checkMaxTTL(reply)
	}
	return state, err
}

// runScript calls guard.lua or term.lua on a connection that go-redis is opening.
func runScript(ctx context.Context, cn *redis.Conn, s lua.Script, key string, arguments ...string) (r stateReply, err error) {
	args := make([]any, len(arguments))
	for i, arg := range arguments {
		args[i] = arg
	}
	reply, err := cn.EvalSha(ctx, s.SHA, []string{key}, args...).Slice()
	if err != nil && strings.HasPrefix(err.Error(), "NOSCRIPT ") {
		reply, err = cn.Eval(ctx, s.Source, []string{key}, args...).Slice()
	}
	for _, part := range reply {
		switch part := part.(type) {
		case string:
			r.id = part
		case int64:
			r.numbers = append(r.numbers, part)
		}
	}
	return r, err
}

// noteGuardState records the server's guard state. The caller holds mu.
func (n *Node) noteGuardState(l *link, s *quorum.GuardState) {
	l.state = s
	s.Tag, s.Term = n.keys.tag, l.term.Term
	n.checkDeployment(s)
	n.guardClient.sawOpen = n.guardClient.sawOpen || s.Open || s.Opened
}

// ObserveOnly declares that this client takes no locks. Call it before the node is used. The server then does not store the
// client's fleet size and MaxTTL: a tool that inspects one node of five must not record a fleet size of one. On a
// replicated group that has ever voted, the client does not record a new term either, but reports it as [quorum.Term.Pending].
func (n *Node) ObserveOnly() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.guardClient.observer = true
}

// guardAnswer sets the answer of a [quorum.Hello] or [quorum.Open] request from the reply of guard.lua. The caller holds
// mu.
func (n *Node) guardAnswer(l *link, r *request, reply stateReply) *request {
	state, now, err := reply.state(r.op.Guard)
	if err != nil {
		return r.fail(n.failureOf(r.op, err))
	}
	if l.state != nil && l.state.RunID != state.RunID {
		l.stale = true // the connection now leads to a different server process
	}
	n.checkMaxTTL(reply)
	n.noteGuardState(l, state)
	n.health.noteGuard(state, now)
	r.settled = true
	r.answer = quorum.Answer{Verdict: quorum.Mine, Guard: state, NodeTime: now}
	if r.op.Kind == quorum.Open && !state.Open {
		r.answer.Verdict = quorum.Quarantined
	}
	return r
}

// resendOnNewLink handles a vote that was refused because the server has restarted or lost its data since the connection's
// handshake. It marks the connection as stale, and reports whether the vote should be resent on the next connection, after
// a new handshake. The caller holds mu.
func (n *Node) resendOnNewLink(l *link, r *request, result result) bool {
	if result.what != ':' || result.number != replyUnknownServer || r.op.Guard == nil {
		return false
	}
	l.stale = true
	r.handshakeRetries++
	r.limit = 0 // the next server may have another clock
	return r.handshakeRetries <= maxHandshakeRetries
}
