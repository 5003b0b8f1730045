package wire

import (
	"strconv"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/grouprules"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lua"
)

// TermArguments returns the arguments of term.lua, for a client that has declared that many replicas.
func TermArguments(declared int, observer bool) (replicas, isObserver string) {
	if observer {
		return strconv.Itoa(declared), "1"
	}
	return strconv.Itoa(declared), "0"
}

// AppendConfirmation appends the commands of plan to the batch that was just encoded, and returns all of them.
func (e *Encoder) AppendConfirmation(plan grouprules.Plan, declared int, observer, bySource bool) []byte {
	if plan.Replicas > 0 {
		e.appendCommand("EVAL", lua.DummyWrite, "1", e.Keys.MetaKey)
		e.appendCommand("WAIT", strconv.Itoa(plan.Replicas), strconv.FormatInt(Milliseconds(plan.Timeout), 10))
	}
	if plan.ChecksTerm {
		command, script := lua.Term.Call(bySource)
		replicas, isObserver := TermArguments(declared, observer)
		e.appendCommand(command, script, "1", e.Keys.MetaKey, replicas, isObserver)
	}
	return e.out
}

// ReadConfirmation reads the replies to the commands of plan into d.Reply. They follow the reply to the batch.
func (d *Decoder) ReadConfirmation(plan grouprules.Plan) (err error) {
	c := &d.Reply.Confirmation
	if plan.Replicas > 0 {
		var writeErr error
		if _, writeErr, err = d.count(); err != nil {
			return err
		}
		if c.Acknowledged, c.WaitErr, err = d.count(); err != nil {
			return err
		}
		if writeErr != nil {
			c.WaitErr = writeErr
		}
	}
	if plan.ChecksTerm {
		c.After, c.CheckErr, err = d.term()
	}
	return err
}

// count reads a reply that is a number or an error.
func (d *Decoder) count() (n int, refusal, err error) {
	what, text, err := d.Begin()
	switch {
	case err != nil:
		return 0, nil, err
	case what == '-':
		return 0, ServerError(text), nil
	}
	if n, err = strconv.Atoi(string(text)); what != ':' || err != nil {
		return 0, nil, malformed("not a number")
	}
	return n, nil, nil
}

// term reads a reply of term.lua.
func (d *Decoder) term() (t grouprules.Check, refusal, err error) {
	what, text, err := d.Begin()
	switch {
	case err != nil:
		return t, nil, err
	case what == '-':
		return t, ServerError(text), nil
	case what != '*':
		return t, nil, malformed("not a term")
	}
	reply, err := d.stateReply(text)
	if err == nil {
		t, err = reply.Check()
	}
	return t, nil, err
}

// Indexes of the numbers in a reply of term.lua.
const (
	termNeeded = iota
	termOnline
	termMembers
	termWorking
	termCause
	termPending
	termAvoidable
	termRepeats
	termDuplicates
	termLatest
	termSilent
	termNumbers
)

// Check converts a reply of term.lua.
func (r StateReply) Check() (grouprules.Check, error) {
	n := r.numbers
	if len(n) != termNumbers || r.id == "" {
		return grouprules.Check{}, malformed("not a term")
	}
	return grouprules.Check{
		Term: quorum.Term{
			ID: r.id, Cause: quorum.TermCause(n[termCause]), Pending: quorum.TermCause(n[termPending]), Avoidable: n[termAvoidable] == 1,
			Repeats: int(n[termRepeats]), RestartedBy: quorum.TermCause(n[termLatest]),
		},
		Needed: int(n[termNeeded]), Online: int(n[termOnline]), Members: int(n[termMembers]), Working: int(n[termWorking]),
		Duplicates: int(n[termDuplicates]), Silent: int(n[termSilent]),
	}, nil
}
