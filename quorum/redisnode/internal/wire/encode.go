package wire

import (
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/needs"
)

// MaxCall limits the operations in one script call. An operation takes about a microsecond, so a call blocks the server for at
// most an eighth of a millisecond.
const MaxCall = 128

// A request is an operation with its limit.
type request struct {
	op    *quorum.Op
	limit int64
}

// IsPlainRelease reports whether op is the most common release: delete the key now and notify waiters, without joining the
// wait queue.
func IsPlainRelease(op *quorum.Op) bool {
	return op.Kind == quorum.Release && op.TTL == 0 && op.Announce && op.Waiter == nil && !op.Shared
}

// Milliseconds converts d to milliseconds. It rounds up, so that no key expires earlier than requested.
func Milliseconds(d time.Duration) int64 {
	ms := d.Milliseconds()
	if d%time.Millisecond > 0 {
		ms++
	}
	return ms
}

// opParams are the parameters that several operations of a batch can share, so that they are sent only once; see
// lua/dispatch.lua.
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
	withKeep                       // the hand-over is a takeover, which keeps a later expiry
)

func (r request) params() opParams {
	switch r.op.Kind {
	case quorum.Inspect:
		return opParams{kind: r.op.Kind, shared: r.op.Shared, flags: r.flags()}
	case quorum.Withdraw:
		return opParams{kind: r.op.Kind, flags: withWaiter}
	case quorum.Raise:
		return opParams{kind: r.op.Kind, flags: withToken | r.flags()}
	}
	return opParams{kind: r.op.Kind, shared: r.op.Shared, flags: r.flags(), ttl: Milliseconds(r.op.TTL), limit: r.limit}
}

func (r request) flags() (f flags) {
	op := r.op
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
	if op.Kind == quorum.HandOver && op.Resumes {
		f |= withKeep
	}
	if needs.Of(op).OpenNode {
		if f |= withGuard; op.Guard.EachVote {
			f |= withEachVote
		}
	}
	return f
}

// options maps each combination of flags to the script's options argument: four characters, each a letter or a dash.
var options = func() (all [2 * withKeep]string) {
	places := []int{0, 1, 2, 3, 3, 1} // i takes the place of g, and k that of t
	for f := range all {
		text := []byte("----")
		for bit, letter := range []byte("wtngik") {
			if f>>bit&1 == 1 {
				text[places[bit]] = letter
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

// A BatchNumber identifies a batch among those in flight on its connection. The script echoes it, so that a reply which
// is matched to the wrong batch is refused, instead of granting another caller's lock.
type BatchNumber uint8

// digit returns the lowest six bits of n as a printable byte. That suffices, because at most 40 batches are in flight.
func (n BatchNumber) digit() byte { return '0' + byte(n%64) }

// An Encoder encodes batches as Redis commands. It reuses its buffers.
type Encoder struct {
	Keys   *Keyspace
	added  []request
	out    []byte
	plan   []byte
	params []opParams
}

// Add adds op to the next batch. limit is the result of [Offset.Limit], or 0. op must not change until Batch has returned.
func (e *Encoder) Add(op *quorum.Op, limit int64) { e.added = append(e.added, request{op, limit}) }

// Batch encodes the operations from Add, in order, as script calls of at most MaxCall operations. run is the run_id that guarded
// votes expect the server to have. bySource selects EVAL instead of EVALSHA. The result is valid until the next call.
func (e *Encoder) Batch(number BatchNumber, run string, bySource bool) []byte {
	e.out = e.out[:0]
	requests := e.added
	for ; len(requests) > MaxCall; requests = requests[MaxCall:] {
		e.appendCall(requests[:MaxCall], number, run, bySource)
	}
	e.appendCall(requests, number, run, bySource)
	clear(e.added)
	e.added = e.added[:0]
	return e.out
}

// appendCall appends one call of the batch script. The plan has one byte for each count and index, so a call must not have more
// than MaxCall operations.
func (e *Encoder) appendCall(requests []request, number BatchNumber, run string, bySource bool) {
	e.plan, e.params = e.plan[:0], e.params[:0]
	more, votes := 0, false
	longest := int64(0) // the longest MaxTTL, if the batch uses counters
	releases := 0       // the number of plain releases at the start of the batch
	for at, r := range requests {
		if IsPlainRelease(r.op) {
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
			longest = max(longest, Milliseconds(r.op.MaxTTL))
		}
	}
	command, script := e.Keys.Batch().Call(bySource)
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

// extras encodes the arguments at the end of the command: new values of hand-overs, waiters, and token hints.
func (e *Encoder) extras(requests []request) {
	for i, r := range requests {
		if IsPlainRelease(r.op) {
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

// paramsIndex returns the index of the request's parameters in e.params, and appends them if they are new. A linear search
// suffices, because most batches have few distinct parameter sets.
func (e *Encoder) paramsIndex(r request) int {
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
func (e *Encoder) key(key string) {
	if key == quorum.ProbeKey {
		e.bulk(e.Keys.probeKey)
		return
	}
	e.out = head(e.out, '$', len(e.Keys.LockPrefix)+len(key))
	e.out = append(append(append(e.out, e.Keys.LockPrefix...), key...), '\r', '\n')
}
