package wire

import (
	"bufio"
	"bytes"
	"cmp"
	"io"
	"math"
	"strconv"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/grouprules"
	"github.com/quorumlock/quorumlock/quorum/internal/needs"
)

// A Result is the script's reply to one operation: a number, a TTL with the value of another holder, or an error.
type Result struct {
	number int64
	holder string
	// what is ':' for a number, '*' for another holder, '-' for an error (its text is in holder), or quarantinedSince.
	what byte
	// waiting is true if other clients wait for the key.
	waiting bool
	// Raised is true if the operation has raised the stored MaxTTL, which was RaisedFrom.
	Raised     bool
	RaisedFrom time.Duration
	token      uint64
	// time is the server's clock in the script call that has executed the operation.
	time time.Duration
}

// A Reply is the reply to one batch.
type Reply struct {
	Results []Result
	// Time is the server's clock in the last script call, as the time since the Unix epoch.
	Time time.Duration
	// Refusal is the server's error if it has rejected a whole script call, and "" otherwise. Results then holds only the
	// results of the other calls.
	Refusal string
	// Guard is set instead of Results and Time if the batch was a call of guard.lua.
	Guard StateReply
	// Confirmation holds the replies that follow the batch on a replicated group.
	Confirmation grouprules.Confirmation
}

// A Decoder reads replies to batches. After an error the connection is unusable.
type Decoder struct {
	in *bufio.Reader
	// Reply is the latest reply. It is valid until the next call of Finish.
	Reply Reply
}

// NewDecoder returns a decoder of the data from in.
func NewDecoder(in io.Reader) *Decoder { return &Decoder{in: bufio.NewReaderSize(in, 16<<10)} }

// An Expectation describes the batch whose reply is due.
type Expectation struct {
	// Operations is the number of operations, or -1 if no batch is in flight.
	Operations int
	Number     BatchNumber
	// IsGuardCall is true for a call of guard.lua.
	IsGuardCall bool
}

// Finish reads the rest of the expected reply into d.Reply. what and text are the results of Begin.
func (d *Decoder) Finish(what byte, text []byte, e Expectation) (err error) {
	d.Reply = Reply{Results: d.Reply.Results[:0]}
	switch {
	case e.Operations < 0:
		return malformed("no request is waiting for it")
	case e.IsGuardCall && what == '*':
		d.Reply.Guard, err = d.stateReply(text)
		return err
	}
	left := e.Operations
	for ; left > MaxCall; left -= MaxCall {
		if err = d.call(what, text, MaxCall, e.Number); err == nil {
			what, text, err = d.Begin()
		}
		if err != nil {
			return err
		}
	}
	return d.call(what, text, left, e.Number)
}

// call reads the rest of the reply to one script call of n operations.
func (d *Decoder) call(what byte, text []byte, n int, number BatchNumber) (err error) {
	switch what {
	case '-':
		d.Reply.Refusal = cmp.Or(d.Reply.Refusal, string(text), "ERR")
		return nil
	case '$':
		text, err = d.allAsRequested(n)
	case '*':
		text, err = d.results(text, n)
	default:
		return malformed("neither a time nor a list")
	}
	if err == nil && !bytes.HasSuffix(text, []byte{number.digit()}) {
		return malformed("it belongs to another batch")
	}
	return err
}

// results reads the long form of a reply to n operations, and returns the echoed plan. length is the text of its first line.
func (d *Decoder) results(length []byte, n int) (plan []byte, err error) {
	if size, err := integer(length); err != nil || size != int64(n)+3 {
		return nil, malformed("wrong number of answers")
	}
	if d.Reply.Time, err = d.time(); err != nil {
		return nil, err
	}
	for range n {
		r, err := d.result()
		if err != nil {
			return nil, err
		}
		r.time = d.Reply.Time
		d.Reply.Results = append(d.Reply.Results, r)
	}
	if what, _, err := d.line(); err != nil || what != '$' {
		return nil, cmp.Or(err, malformed("not a plan"))
	}
	return d.content()
}

// allAsRequested reads the short form of a reply, which is only the server's time and the echoed plan. The script uses that form
// if all n operations had their usual, successful outcome.
func (d *Decoder) allAsRequested(n int) (plan []byte, err error) {
	text, err := d.content()
	if err != nil {
		return nil, err
	}
	first, text, _ := bytes.Cut(text, []byte(" "))
	second, plan, _ := bytes.Cut(text, []byte(" "))
	seconds, err1 := integer(first)
	micros, err2 := integer(second)
	if err := cmp.Or(err1, err2); err != nil {
		return nil, err
	}
	if d.Reply.Time, err = timeOf(seconds, micros); err != nil {
		return nil, err
	}
	for range n {
		d.Reply.Results = append(d.Reply.Results, Result{what: ':', number: replyAsRequested, time: d.Reply.Time})
	}
	return plan, nil
}

func (d *Decoder) time() (time.Duration, error) {
	seconds, err := d.number()
	if err != nil {
		return 0, err
	}
	micros, err := d.number()
	if err != nil {
		return 0, err
	}
	return timeOf(seconds, micros)
}

func timeOf(seconds, micros int64) (time.Duration, error) {
	const last = math.MaxInt64/int64(time.Second) - 1
	if seconds < 0 || seconds > last || micros < 0 || micros >= 1_000_000 {
		return 0, malformed("not a time")
	}
	return time.Duration(seconds)*time.Second + time.Duration(micros)*time.Microsecond, nil
}

func (d *Decoder) result() (Result, error) {
	what, text, err := d.line()
	if err != nil {
		return Result{}, err
	}
	r := Result{what: what}
	switch what {
	case '-':
		r.holder = string(text)
	case ':':
		r.number, err = integer(text)
	case '*':
		size := string(text)
		if size != "2" && size != "3" && size != "4" {
			return Result{}, malformed("neither an answer nor a holder")
		}
		if r.number, err = d.number(); err != nil {
			break
		}
		if size == "2" {
			err = d.holderOrFlag(&r)
		} else {
			err = d.waitersAndToken(&r)
		}
		if r.Raised = size == "4"; r.Raised && err == nil {
			var from int64
			from, err = d.number()
			r.RaisedFrom = Remaining(from)
		}
	default:
		err = malformed("an answer of no known type")
	}
	return r, err
}

// quarantinedSince is the result.what of a vote that was refused in quarantine. result.number is then the start of the
// quarantine, in microseconds of the server's clock.
const quarantinedSince = 'q'

// holderOrFlag reads the second element of a two-element result: the value of another holder, the number 1 if other clients
// wait, or the number 2 if the server is in quarantine.
func (d *Decoder) holderOrFlag(r *Result) error {
	what, text, err := d.line()
	switch {
	case err != nil:
		return err
	case what == ':' && string(text) == "1":
		r.what, r.waiting = ':', true
		return nil
	case what == ':' && string(text) == "2" && r.number >= 0:
		r.what = quarantinedSince
		return nil
	}
	r.holder, err = d.text(what, text)
	return err
}

// waitersAndToken reads the second and third elements of a result: whether other clients wait, and the fencing token.
func (d *Decoder) waitersAndToken(r *Result) error {
	waiting, err := d.number()
	if err != nil {
		return err
	}
	r.what, r.waiting = ':', waiting != 0
	r.token, err = d.token()
	return err
}

// token reads a token, which is sent as a string of digits.
func (d *Decoder) token() (uint64, error) {
	what, _, err := d.line()
	if err != nil {
		return 0, err
	}
	digits, err := d.content()
	if err != nil {
		return 0, err
	}
	token, err := strconv.ParseUint(string(digits), 10, 64)
	if what != '$' || err != nil || token == 0 || token >= quorum.MaxToken {
		return 0, malformed("not a token")
	}
	return token, nil
}

// The script's numeric results other than a remaining TTL; see lua/dispatch.lua and lua/quarantine.lua.
const (
	replyNoExpiry      = -1
	replyFree          = -2
	replyLate          = -3
	replyUnknownServer = -4 // the server has restarted or lost its data since the handshake
	replyAsRequested   = -5 // the key has the requested value and TTL, and the token equals Op.TokenHint
)

// Kind says whether the script has executed the operation.
func (r Result) Kind() grouprules.Result {
	switch {
	case r.what == '-':
		return grouprules.Errored
	case r.what == quarantinedSince || r.what == ':' && r.number == replyLate:
		return grouprules.Refused
	}
	return grouprules.Executed
}

// HasRun reports whether the operation may have changed its key, because the script has not refused it.
func (r Result) HasRun() bool { return r.Kind() == grouprules.Executed && !r.IsUnknownServer() }

// ErrorText returns the server's error, if the result's Kind is grouprules.Errored.
func (r Result) ErrorText() string { return r.holder }

// IsUnknownServer reports whether the server has refused a vote because it has restarted or lost its data since the handshake.
func (r Result) IsUnknownServer() bool { return r.what == ':' && r.number == replyUnknownServer }

// Answer converts a result to the answer for op. It handles replyAsRequested, the common case, and leaves all other results
// to otherAnswer.
func (r Result) Answer(op *quorum.Op) (quorum.Answer, error) {
	now := r.time
	if r.what != ':' || r.number != replyAsRequested || op.Kind == quorum.Inspect || op.Kind == quorum.Raise {
		return r.otherAnswer(op, now)
	}
	a := quorum.Answer{
		Verdict: quorum.Mine, NodeTime: now, Waiting: r.waiting, Token: r.token,
		Remaining: time.Duration(Milliseconds(op.TTL)) * time.Millisecond,
	}
	if op.WantsToken() {
		a.Token = op.TokenHint
	}
	return a, nil
}

func (r Result) otherAnswer(op *quorum.Op, now time.Duration) (quorum.Answer, error) {
	if r.what == quarantinedSince || r.IsUnknownServer() {
		return r.refusal(op, now)
	}
	kind := op.Kind
	a := quorum.Answer{NodeTime: now, Waiting: r.waiting, Token: r.token}
	switch {
	case r.what == '-':
		return quorum.Answer{}, ServerError(r.holder)
	case r.what == '*':
		a.Verdict, a.Holder = quorum.Other, r.holder
	case r.number >= replyNoExpiry:
		a.Verdict = quorum.Mine
	case r.isFree(kind):
		a.Verdict = quorum.Free
		return a, nil
	case r.waiting, r.token > 0:
	case r.number == replyLate && kind.Grants():
		a.Verdict = quorum.Late
		return a, nil
	}
	if a.Verdict == quorum.Failed || r.number < replyNoExpiry {
		return quorum.Answer{}, malformed("not a result of " + kind.String())
	}
	a.Remaining = Remaining(r.number)
	return a, nil
}

// isFree reports whether the result says that the key is free. Only the result of a release may also say that other clients
// wait.
func (r Result) isFree(kind quorum.Kind) bool {
	creates := kind == quorum.Acquire || kind == quorum.Heal
	return r.number == replyFree && !creates && r.token == 0 && (kind == quorum.Release || !r.waiting)
}

// refusal returns the answer for a vote that the server refused.
func (r Result) refusal(op *quorum.Op, now time.Duration) (quorum.Answer, error) {
	if !needs.Of(op).OpenNode {
		return quorum.Answer{}, malformed("not a result of " + op.Kind.String())
	}
	if r.what != quarantinedSince {
		return quorum.Answer{}, errServerChanged
	}
	born := time.Duration(r.number) * time.Microsecond
	return quorum.Answer{Verdict: quorum.Quarantined, NodeTime: now, Guard: &quorum.GuardState{FirstAsked: born}}, nil
}

// errServerChanged is the error of a vote that still got replyUnknownServer after several new connections.
var errServerChanged = ServerError("UNKNOWN the server has restarted or lost its data several times in a row")

// Remaining converts a PTTL in milliseconds, -1 for a key without expiry. Values that do not fit a Duration become
// the largest one below NoExpiry.
func Remaining(ms int64) time.Duration {
	switch {
	case ms == replyNoExpiry:
		return quorum.NoExpiry
	case ms > int64(math.MaxInt64/time.Millisecond):
		return quorum.NoExpiry - 1
	}
	return time.Duration(ms) * time.Millisecond
}
