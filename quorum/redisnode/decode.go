package redisnode

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/needs"
	"github.com/quorumlock/quorumlock/quorum/internal/terms"
)

// A result is the script's reply to one operation: a number, a TTL with the value of another holder, or an error.
type result struct {
	number int64
	holder string
	// what is ':' for a number, '*' for another holder, '-' for an error (its text is in holder), or quarantinedSince.
	what byte
	// waiting is true if other clients wait for the key.
	waiting bool
	// raised is true if the operation has raised the stored MaxTTL, which was raisedFrom milliseconds.
	raised     bool
	raisedFrom int64
	token      uint64
	// time is the server's clock in the script call that has executed the operation.
	time time.Duration
}

// A reply is the reply to one batch.
type reply struct {
	results []result
	// time is the server's clock in the last script call, as the time since the Unix epoch.
	time time.Duration
	// refusal is the server's error if it has rejected a whole script call, and "" otherwise. results then holds only the
	// results of the other calls.
	refusal string
	// guard is set instead of results and time if the batch was a call of guard.lua.
	guard stateReply
	// confirmation holds the replies that follow the batch on a replicated group.
	confirmation terms.Confirmation
}

// maxHolder bounds the length of a value in a reply. Redis has the same limit.
const maxHolder = 512 << 20

var errMalformed = errors.New("malformed reply")

func malformed(what string) error { return fmt.Errorf("%w: %s", errMalformed, what) }

// A decoder reads replies to batches. After an error the connection is unusable.
type decoder struct {
	in    *bufio.Reader
	reply reply
}

func newDecoder(in io.Reader) *decoder { return &decoder{in: bufio.NewReaderSize(in, 16<<10)} }

// begin reads the first line of the next reply. It skips push messages.
func (d *decoder) begin() (what byte, text []byte, err error) {
	what, text, err = d.line()
	for err == nil && what == '>' { // a push message, which belongs to no request
		if err = d.skip(text); err == nil {
			what, text, err = d.line()
		}
	}
	return what, text, err
}

// An expectation describes the batch whose reply is due.
type expectation struct {
	// operations is the number of operations, or -1 if no batch is in flight.
	operations int
	number     batchNumber
	// isGuardCall is true for a call of guard.lua.
	isGuardCall bool
}

// finish reads the rest of the expected reply into d.reply, which is valid until the next call. what and text are the results of
// begin.
func (d *decoder) finish(what byte, text []byte, e expectation) (err error) {
	d.reply = reply{results: d.reply.results[:0]}
	switch {
	case e.operations < 0:
		return malformed("no request is waiting for it")
	case e.isGuardCall && what == '*':
		d.reply.guard, err = d.stateReply(text)
		return err
	}
	left := e.operations
	for ; left > maxBatch; left -= maxBatch {
		if err = d.call(what, text, maxBatch, e.number); err == nil {
			what, text, err = d.begin()
		}
		if err != nil {
			return err
		}
	}
	return d.call(what, text, left, e.number)
}

// call reads the rest of the reply to one script call of n operations.
func (d *decoder) call(what byte, text []byte, n int, number batchNumber) (err error) {
	switch what {
	case '-':
		d.reply.refusal = cmp.Or(d.reply.refusal, string(text), "ERR")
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
func (d *decoder) results(length []byte, n int) (plan []byte, err error) {
	if size, err := integer(length); err != nil || size != int64(n)+3 {
		return nil, malformed("wrong number of answers")
	}
	if d.reply.time, err = d.time(); err != nil {
		return nil, err
	}
	for range n {
		r, err := d.result()
		if err != nil {
			return nil, err
		}
		r.time = d.reply.time
		d.reply.results = append(d.reply.results, r)
	}
	if what, _, err := d.line(); err != nil || what != '$' {
		return nil, cmp.Or(err, malformed("not a plan"))
	}
	return d.content()
}

// stateReply reads a reply of guard.lua or term.lua. length is the text of its first line.
func (d *decoder) stateReply(length []byte) (r stateReply, err error) {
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

// line reads one line and strips the CRLF. what is the first byte, which is the RESP type. text is the rest of the line,
// and is valid until the next read.
func (d *decoder) line() (what byte, text []byte, err error) {
	line, err := d.in.ReadSlice('\n')
	if err != nil {
		return 0, nil, err
	}
	if len(line) < 3 || line[len(line)-2] != '\r' {
		return 0, nil, malformed("a line without an end")
	}
	return line[0], line[1 : len(line)-2], nil
}

// allAsRequested reads the short form of a reply, which is only the server's time and the echoed plan. The script uses that form
// if all n operations had their usual, successful outcome.
func (d *decoder) allAsRequested(n int) (plan []byte, err error) {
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
	if d.reply.time, err = timeOf(seconds, micros); err != nil {
		return nil, err
	}
	for range n {
		d.reply.results = append(d.reply.results, result{what: ':', number: replyAsRequested, time: d.reply.time})
	}
	return plan, nil
}

func (d *decoder) time() (time.Duration, error) {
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

// content reads the body of a bulk string that contains no line break. The result is valid until the next read.
func (d *decoder) content() ([]byte, error) {
	line, err := d.in.ReadSlice('\n')
	return bytes.TrimSuffix(line, []byte("\r\n")), err
}

func (d *decoder) number() (int64, error) {
	what, text, err := d.line()
	if err != nil {
		return 0, err
	}
	if what != ':' {
		return 0, malformed("not a number")
	}
	return integer(text)
}

func (d *decoder) result() (result, error) {
	what, text, err := d.line()
	if err != nil {
		return result{}, err
	}
	r := result{what: what}
	switch what {
	case '-':
		r.holder = string(text)
	case ':':
		r.number, err = integer(text)
	case '*':
		size := string(text)
		if size != "2" && size != "3" && size != "4" {
			return result{}, malformed("neither an answer nor a holder")
		}
		if r.number, err = d.number(); err != nil {
			break
		}
		if size == "2" {
			err = d.holderOrFlag(&r)
		} else {
			err = d.waitersAndToken(&r)
		}
		if r.raised = size == "4"; r.raised && err == nil {
			r.raisedFrom, err = d.number()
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
func (d *decoder) holderOrFlag(r *result) error {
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
func (d *decoder) waitersAndToken(r *result) error {
	waiting, err := d.number()
	if err != nil {
		return err
	}
	r.what, r.waiting = ':', waiting != 0
	r.token, err = d.token()
	return err
}

// token reads a token, which is sent as a string of digits.
func (d *decoder) token() (uint64, error) {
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

// text reads the rest of a string, given its first line.
func (d *decoder) text(what byte, text []byte) (string, error) {
	size, err := integer(text)
	if what != '$' || err != nil || size < 0 || size > maxHolder {
		return "", malformed("not a string")
	}
	if int(size)+2 <= d.in.Size() {
		b, err := d.in.Peek(int(size) + 2)
		if err != nil {
			return "", err
		}
		short := string(b[:size])
		_, err = d.in.Discard(len(b))
		return short, err
	}
	b := make([]byte, size+2)
	if _, err := io.ReadFull(d.in, b); err != nil {
		return "", err
	}
	return string(b[:size]), nil
}

// words reads a message to a subscriber: a list of strings and numbers, or one string. An error reply is returned as
// an error.
func (d *decoder) words() ([]string, error) {
	what, text, err := d.line()
	switch {
	case err != nil:
		return nil, err
	case what == '-':
		return nil, serverError(text)
	case what != '*' && what != '>':
		word, err := d.word(what, text)
		return []string{word}, err
	}
	n, err := integer(text)
	if err != nil || n < 0 || n > maxWords {
		return nil, malformed("not a message to a subscriber")
	}
	list := make([]string, n)
	for i := range list {
		if what, text, err = d.line(); err != nil {
			return nil, err
		}
		if list[i], err = d.word(what, text); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// maxWords is an upper bound for the elements of a Pub/Sub message or a reply of guard.lua.
const maxWords = 16

// word reads a string or a number, given its first line, and returns it as a string; null is "".
func (d *decoder) word(what byte, text []byte) (string, error) {
	switch {
	case what == '+' || what == ':' || what == '_':
		return string(text), nil
	case what == '$' && string(text) == "-1":
		return "", nil
	}
	return d.text(what, text)
}

// skip discards the elements of a list, given the text of its length.
func (d *decoder) skip(length []byte) error {
	left, err := integer(length)
	for ; err == nil && left > 0; left-- {
		var what byte
		var text []byte
		if what, text, err = d.line(); err != nil {
			return err
		}
		switch what {
		case '$', '=':
			var size int64
			if size, err = integer(text); err == nil && size >= 0 {
				_, err = d.in.Discard(int(size) + 2)
			}
		case '*', '>', '~', '%':
			var more int64
			more, err = integer(text)
			if what == '%' {
				more *= 2
			}
			left += more
		}
	}
	return err
}

func integer(text []byte) (int64, error) {
	n, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		return 0, malformed("not a number")
	}
	return n, nil
}

// The script's numeric results other than a remaining TTL; see internal/lua/dispatch.lua and internal/lua/quarantine.lua.
const (
	replyNoExpiry      = -1
	replyFree          = -2
	replyLate          = -3
	replyUnknownServer = -4 // the server has restarted or lost its data since the handshake
	replyAsRequested   = -5 // the key has the requested value and TTL, and the token equals Op.TokenHint
)

// kind says whether the script has executed the operation.
func (r result) kind() terms.Result {
	switch {
	case r.what == '-':
		return terms.Errored
	case r.what == quarantinedSince || r.what == ':' && r.number == replyLate:
		return terms.Refused
	}
	return terms.Executed
}

// answer converts a result to the answer for op. It handles replyAsRequested, the common case, and leaves all other results
// to otherAnswer.
func (r result) answer(op *quorum.Op, now time.Duration) (quorum.Answer, error) {
	if r.what != ':' || r.number != replyAsRequested || op.Kind == quorum.Inspect || op.Kind == quorum.Raise {
		return r.otherAnswer(op, now)
	}
	a := quorum.Answer{
		Verdict: quorum.Mine, NodeTime: now, Waiting: r.waiting, Token: r.token,
		Remaining: time.Duration(milliseconds(op.TTL)) * time.Millisecond,
	}
	if op.WantsToken() {
		a.Token = op.TokenHint
	}
	return a, nil
}

func (r result) otherAnswer(op *quorum.Op, now time.Duration) (quorum.Answer, error) {
	if r.what == quarantinedSince || r.what == ':' && r.number == replyUnknownServer {
		return r.refusal(op, now)
	}
	kind := op.Kind
	a := quorum.Answer{NodeTime: now, Waiting: r.waiting, Token: r.token}
	switch {
	case r.what == '-':
		return quorum.Answer{}, serverError(r.holder)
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
	a.Remaining = remaining(r.number)
	return a, nil
}

// isFree reports whether the result says that the key is free. Only the result of a release may also say that other clients
// wait.
func (r result) isFree(kind quorum.Kind) bool {
	creates := kind == quorum.Acquire || kind == quorum.Heal
	return r.number == replyFree && !creates && r.token == 0 && (kind == quorum.Release || !r.waiting)
}

// refusal returns the answer for a vote that the server refused.
func (r result) refusal(op *quorum.Op, now time.Duration) (quorum.Answer, error) {
	if !needs.Of(op).OpenNode {
		return quorum.Answer{}, malformed("not a result of " + op.Kind.String())
	}
	if r.what != quarantinedSince {
		return quorum.Answer{}, errServerChanged
	}
	born := time.Duration(r.number) * time.Microsecond
	return quorum.Answer{Verdict: quorum.Quarantined, NodeTime: now, Guard: &quorum.GuardState{FirstAsked: born}}, nil
}

// errServerChanged is the error of a vote that still got replyUnknownServer after maxHandshakeRetries new connections.
var errServerChanged = serverError("UNKNOWN the server has restarted or lost its data several times in a row")

// remaining converts a PTTL in milliseconds, -1 for a key without expiry. Values that do not fit a Duration become
// the largest one below NoExpiry.
func remaining(ms int64) time.Duration {
	switch {
	case ms == replyNoExpiry:
		return quorum.NoExpiry
	case ms > int64(math.MaxInt64/time.Millisecond):
		return quorum.NoExpiry - 1
	}
	return time.Duration(ms) * time.Millisecond
}
