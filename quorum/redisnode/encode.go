package redisnode

import (
	"slices"
	"strconv"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/needs"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lua"
)

// opParams are the parameters that several operations of a batch can share, so that they are sent only once; see
// internal/lua/dispatch.lua.
type opParams struct {
	kind   quorum.Kind
	shared bool
	flags  flags
	ttl    int64 // milliseconds
	limit  int64 // server time in microseconds, or 0 for no limit
}

// flags are the options of an operation.
type flags uint8

const (
	withWaiter   flags = 1 << iota // the operation has a Waiter, whose ID is an extra argument
	withAnnounce                   // the operation notifies waiters
	withToken                      // the operation requests a fencing token
	withGuard                      // the server refuses the operation while in quarantine
	withEachVote                   // the server also checks its run_id with INFO
)

func (r *request) params() opParams {
	switch r.op.Kind {
	case quorum.Inspect:
		return opParams{kind: r.op.Kind, shared: r.op.Shared, flags: r.flags()}
	case quorum.Withdraw:
		return opParams{kind: r.op.Kind, flags: withWaiter}
	case quorum.Raise:
		return opParams{kind: r.op.Kind, flags: withToken}
	}
	return opParams{kind: r.op.Kind, shared: r.op.Shared, flags: r.flags(), ttl: milliseconds(r.op.TTL), limit: r.limit}
}

func (r *request) flags() (f flags) {
	op := &r.op
	if op.WantsToken() {
		f = withToken
	}
	switch {
	case (op.Kind == quorum.Acquire || op.Kind == quorum.HandOver) && op.Waiter != nil:
		f |= withWaiter
	case op.Kind == quorum.Release && op.Announce && op.TTL == 0:
		if f |= withAnnounce; op.Waiter != nil {
			f |= withWaiter
		}
	}
	if f&withWaiter != 0 && op.Announce {
		f |= withAnnounce
	}
	if needs.Of(&r.op).OpenNode {
		if f |= withGuard; op.Guard.EachVote {
			f |= withEachVote
		}
	}
	return f
}

// options maps each combination of flags to the script's options argument: four characters, each a letter or a dash.
var options = func() (all [2 * withEachVote]string) {
	for f := range all {
		text := []byte("----")
		for bit, letter := range []byte("wtngi") {
			if f>>bit&1 == 1 {
				text[min(bit, len(text)-1)] = letter // i (withEachVote) takes the place of g (withGuard)
			}
		}
		all[f] = string(text)
	}
	return all
}()

// kindName returns the script's name for the operation.
func (t opParams) kindName() string {
	if t.shared {
		return "shared-" + t.kind.String()
	}
	return t.kind.String()
}

// extraArgs returns how many arguments an operation with these parameters adds at the end of the command.
func (t opParams) extraArgs() (n int) {
	if t.kind == quorum.HandOver {
		n++
	}
	if t.flags&withWaiter != 0 {
		n += 2
	}
	if t.flags&withToken != 0 {
		n++
	}
	return n
}

// A batchNumber identifies a batch among those in flight on its connection. The script echoes it, so that a reply which
// is matched to the wrong batch is refused, instead of granting another caller's lock.
type batchNumber uint8

// digit returns the lowest six bits of n as a printable byte. That suffices, because at most 40 batches are in flight.
func (n batchNumber) digit() byte { return '0' + byte(n%64) }

// An encoder encodes batches as Redis commands. It reuses its buffers.
type encoder struct {
	keys   *keyspace
	out    []byte
	plan   []byte
	params []opParams
}

// encode makes e.out the Redis commands for the requests, and returns e.out. run is the run_id that guarded
// votes expect the server to have. bySource selects EVAL instead of EVALSHA.
func (e *encoder) encode(requests []*request, number batchNumber, run string, bySource bool) []byte {
	if len(requests) == 1 && requests[0].op.Kind.ConcernsGuard() {
		return e.guard(requests[0].op, requests[0].guardClient, bySource)
	}
	e.out = e.out[:0]
	for ; len(requests) > maxBatch; requests = requests[maxBatch:] {
		e.appendCall(requests[:maxBatch], number, run, bySource)
	}
	e.appendCall(requests, number, run, bySource)
	return e.out
}

// appendCall appends one call of the batch script. The plan has one byte for each count and index, so a call must not have more
// than maxBatch operations.
func (e *encoder) appendCall(requests []*request, number batchNumber, run string, bySource bool) {
	e.plan, e.params = e.plan[:0], e.params[:0]
	more, votes := 0, false
	longest := int64(0) // the longest MaxTTL, if the batch uses counters
	releases := 0       // the number of plain releases at the start of the batch
	for at, r := range requests {
		if r.isPlainRelease() {
			e.plan = append(e.plan, '/')
			if releases == at {
				releases++
			}
			continue
		}
		i := e.paramsIndex(r)
		e.plan = append(e.plan, byte('0'+i))
		more += e.params[i].extraArgs()
		votes = votes || e.params[i].flags&withGuard != 0
		if e.params[i].flags&withToken != 0 {
			longest = max(longest, milliseconds(r.op.MaxTTL))
		}
	}
	command, script := e.keys.batch().Call(bySource)
	e.plan = append(e.plan, byte('/'+len(e.params)), byte('/'+releases), number.digit())
	n := len(requests)
	size := 4 + 2*n + 4*len(e.params)
	if votes || more > 0 {
		size += 2 + more
	}
	e.out = head(e.out, '*', size)
	e.bulk(command)
	e.bulk(script)
	e.number(int64(n))
	for _, r := range requests {
		e.key(r.op.Key)
	}
	e.bulk(string(e.plan))
	for _, r := range requests {
		e.bulk(r.op.Value)
	}
	for _, t := range e.params {
		e.bulk(t.kindName())
		e.bulk(options[t.flags])
		e.number(t.ttl)
		e.number(t.limit)
	}
	if votes || more > 0 {
		e.number(quorum.CounterTTLFactor * longest)
		e.bulk(run)
		e.extras(requests)
	}
}

// guard encodes a call of guard.lua.
func (e *encoder) guard(op quorum.Op, client guardClient, bySource bool) []byte {
	command, script := lua.Guard.Call(bySource)
	return e.command(command, append([]string{script, "1", e.keys.metaKey}, guardArguments(op.Guard, op.Opening, client)...))
}

// extras encodes the arguments at the end of the command: new values of hand-overs, waiters, and token hints.
func (e *encoder) extras(requests []*request) {
	for i, r := range requests {
		if r.isPlainRelease() {
			continue
		}
		t := e.params[e.plan[i]-'0']
		if t.kind == quorum.HandOver {
			e.bulk(r.op.Next)
		}
		if t.flags&withWaiter != 0 {
			e.bulk(r.op.Waiter.ID)
			e.number(max(r.op.Waiter.Waited, 0).Microseconds())
		}
		switch {
		case t.kind == quorum.Raise:
			e.number(int64(r.op.Token))
		case t.flags&withToken != 0:
			e.number(int64(r.op.TokenHint))
		}
	}
}

// command encodes a command. The result is valid until the next call.
func (e *encoder) command(name string, args []string) []byte {
	e.out = e.out[:0]
	e.appendCommand(name, args...)
	return e.out
}

func (e *encoder) appendCommand(name string, args ...string) {
	e.out = head(e.out, '*', 1+len(args))
	e.bulk(name)
	for _, arg := range args {
		e.bulk(arg)
	}
}

// paramsIndex returns the index of the request's parameters in e.params, and appends them if they are new. A linear search
// suffices, because most batches have few distinct parameter sets.
func (e *encoder) paramsIndex(r *request) int {
	t := r.params()
	for i, known := range slices.Backward(e.params) {
		if known == t {
			return i
		}
	}
	e.params = append(e.params, t)
	return len(e.params) - 1
}

// key appends the key of an operation, with the keyspace's prefix.
func (e *encoder) key(key string) {
	if key == quorum.ProbeKey {
		e.bulk(e.keys.probeKey)
		return
	}
	e.out = head(e.out, '$', len(e.keys.lockPrefix)+len(key))
	e.out = append(append(append(e.out, e.keys.lockPrefix...), key...), '\r', '\n')
}

func (e *encoder) bulk(s string) {
	e.out = head(e.out, '$', len(s))
	e.out = append(append(e.out, s...), '\r', '\n')
}

func (e *encoder) number(n int64) {
	var digits [20]byte
	text := strconv.AppendInt(digits[:0], n, 10)
	e.out = head(e.out, '$', len(text))
	e.out = append(append(e.out, text...), '\r', '\n')
}

// head appends the first line of a RESP value: its type and its length.
func head(b []byte, what byte, n int) []byte {
	if n < 10 { // most lengths are short, and strconv takes ten times as long
		return append(b, what, byte('0'+n), '\r', '\n')
	}
	if n < 100 {
		return append(b, what, byte('0'+n/10), byte('0'+n%10), '\r', '\n')
	}
	return append(strconv.AppendInt(append(b, what), int64(n), 10), '\r', '\n')
}
