package wire

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lua"
)

// A GuardClient holds the facts about this client that are passed to guard.lua.
type GuardClient struct {
	// SawOpen is true once this client has seen the server open for votes. guard.lua uses it to detect lost data.
	SawOpen bool
	// Observer is true if the client takes no locks.
	Observer bool
}

// GuardArguments returns the arguments of guard.lua. o is nil unless the server is to be opened.
func GuardArguments(g *quorum.Guard, o *quorum.Opening, client GuardClient) []string {
	field, flags := "cfg", ""
	if g.Fleet != "" {
		field += ":" + g.Fleet
	}
	if g.Trust {
		flags += "t"
	}
	if client.SawOpen {
		flags += "o"
	}
	if client.Observer {
		flags += "l"
	}
	args := []string{field, strconv.Itoa(g.Size), strconv.FormatInt(Milliseconds(g.MaxTTL), 10), flags}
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

// A StateReply is the reply of guard.lua or term.lua: a string, which is the server's run_id or the term's ID, and a list of
// numbers. If the server has stored a different fleet size (number of nodes) than the client's, the reply of guard.lua is
// only that stored size.
type StateReply struct {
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

// State converts the reply to a guard state and the server's time, for a client with guard g.
func (r StateReply) State(g *quorum.Guard) (*quorum.GuardState, time.Duration, error) {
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
		MaxTTL:     Remaining(n[guardMaxTTL]),
		Lowered:    Remaining(n[guardLowered]),
		Size:       int(n[guardSize]),
		MaxCounter: uint64(n[guardMaxCounter]),
		Replicas:   int(n[guardReplicas]),
	}, time.Duration(n[guardSeconds])*time.Second + time.Duration(n[guardMicros])*time.Microsecond, nil
}

// HasEvicted reports whether the server has evicted keys since it started. The reply of guard.lua is valid.
func (r StateReply) HasEvicted() bool { return r.numbers[guardFlags]&8 != 0 }

// RaisedFrom returns the MaxTTL that the server had stored before, if the call of guard.lua has raised it. The reply is valid.
func (r StateReply) RaisedFrom() (from time.Duration, raised bool) {
	if len(r.numbers) <= guardRaisedFrom {
		return 0, false
	}
	return Remaining(r.numbers[guardRaisedFrom]), true
}

// GuardCall encodes a call of guard.lua for op, a Hello or an Open. The result is valid until the next call.
func (e *Encoder) GuardCall(op *quorum.Op, client GuardClient, bySource bool) []byte {
	command, script := lua.Guard.Call(bySource)
	return e.Command(command, append([]string{script, "1", e.Keys.MetaKey}, GuardArguments(op.Guard, op.Opening, client)...))
}

// stateReply reads a reply of guard.lua or term.lua. length is the text of its first line.
func (d *Decoder) stateReply(length []byte) (r StateReply, err error) {
	size, err := integer(length)
	if err != nil || size < 1 || size > maxWords {
		return r, malformed("not a guard state")
	}
	for range size {
		what, text, err := d.line()
		if err != nil {
			return r, err
		}
		switch what {
		case '$':
			r.id, err = d.text(what, text)
		case ':':
			var n int64
			n, err = integer(text)
			r.numbers = append(r.numbers, n)
		default:
			err = malformed("not a guard state")
		}
		if err != nil {
			return r, err
		}
	}
	return r, nil
}

// RunScript calls guard.lua or term.lua on a connection that go-redis is opening.
func RunScript(ctx context.Context, cn *redis.Conn, s lua.Script, key string, arguments ...string) (r StateReply, err error) {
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
