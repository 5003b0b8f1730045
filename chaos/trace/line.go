package trace

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// The events of a line.
const (
	asked    = "asked"
	granted  = "granted"
	resumed  = "resumed"
	refused  = "refused"
	valid    = "valid"
	renewed  = "renewed"
	written  = "written"
	released = "released"
	lost     = "lost"
	note     = "note"
)

var events = []string{asked, granted, resumed, refused, valid, renewed, written, released, lost, note}

// eventName returns the event that a value names, or "".
func eventName(value string) string {
	value = strings.TrimSpace(value)
	for _, event := range events {
		if len(value) == len(event) && strings.EqualFold(value, event) {
			return event
		}
	}
	return ""
}

// beginsLease reports whether the event is the first one of a client's lease.
func beginsLease(event string) bool { return event == granted || event == resumed }

// provesHolding reports whether the event shows that its client has or had the lock.
func provesHolding(event string) bool {
	return event != "" && event != asked && event != refused && event != note
}

// A Line is one line of a history.
type Line struct {
	File         string
	Number       int // line number in the file, from 1
	At           time.Time
	Event        string
	Client, Lock string
	Token        uint64        // 0 if the lock has none
	TTL          time.Duration // how long the lock lasts from here on, or 0 if that is not known
	Permits      int           // how many clients may have the lock at once, or 0 for one
	Shared       bool          // the lease is a reader's
	Text         string        // text of a "note" line

	form form
	// clockError is the bound that a line without an event states.
	clockError time.Duration
	// unknown is the value of "event" in a line that names a client and a lock, if that value is not an event.
	unknown string
	// container is the name that Compose or kubectl has put before the line.
	container string
	// checksum covers all fields, also those of the logger.
	checksum uint32
}

// HasFraction reports whether the line's timestamp has fractional seconds.
func (l *Line) HasFraction() bool { return l.form.digits > 0 }

// lines returns the events of the entry, and the first error. An event with an invalid optional field is returned as
// well as the error, because it can still prove an overlap.
func (e *entry) lines(client string) (lines []Line, err error) {
	var holders []*scope
	for _, s := range e.scopes {
		if slices.ContainsFunc(s.fields, func(f field) bool { return f.key == "event" && eventName(f.value) != "" }) {
			holders = append(holders, s)
		}
	}
	if len(holders) == 0 || !e.has("lock") && !e.has("client") && !slices.ContainsFunc(holders, e.meansLock) {
		return e.withoutEvent()
	}
	for _, s := range holders {
		r := lineReader{scope: s}
		if len(holders) == 1 {
			r.others = e.scopes
		}
		l, wrong := r.required(client)
		if wrong == nil {
			wrong = r.optional(&l)
			lines = append(lines, l)
		}
		err = cmp.Or(err, wrong)
	}
	return lines, err
}

// meansLock reports whether a scope's event is about a lock although the entry names no lock and no client. A nested object
// may be a payload with events of its own, such as a webhook about a software release.
func (e *entry) meansLock(s *scope) bool {
	return s == e.root || slices.ContainsFunc(s.fields, func(f field) bool { return f.key == "event" && eventName(f.value) == granted })
}

// withoutEvent handles an entry that has no known event. It may state the clock error, resemble an event, or be unrelated.
func (e *entry) withoutEvent() ([]Line, error) {
	r := lineReader{others: e.scopes}
	if stated, _ := r.find("clock_error"); stated.value != "" {
		bound, err := parseDuration("clock_error", stated.value)
		return []Line{{clockError: bound}}, err
	}
	if !e.has("lock") {
		return nil, nil
	}
	event, _ := r.find("event")
	switch {
	case e.misplaced.value != "":
		return nil, fmt.Errorf(`%q is %q: log the event name in the field "event"`, brief(e.misplaced.key), e.misplaced.value)
	case event.key == "":
		return nil, nil
	case !e.foreign || event.kind == numberValue || resemblesEventName(event.value):
		return nil, unknownEvent(event.value)
	}
	client, _ := r.find("client")
	return []Line{{Client: client.value, unknown: event.value}}, nil
}

func unknownEvent(name string) error {
	return fmt.Errorf("unknown event %q: want one of %s", brief(name), strings.Join(events, ", "))
}

// A lineReader looks up the fields of one event.
type lineReader struct {
	// scope has the field "event". Its fields come first, then those of its ancestors.
	scope *scope
	// others are searched for a field that scope neither has nor inherits.
	others []*scope
	// lockScope has the field "lock".
	lockScope *scope
}

// find returns the nearest text or number under the key, or a zero field. Two different values that are equally near are
// an error.
func (r *lineReader) find(key string) (field, error) {
	for s := r.scope; s != nil; s = s.parent {
		if f, err := only(key, s); f.key != "" {
			return f, err
		}
	}
	return only(key, r.others...)
}

func only(key string, scopes ...*scope) (found field, err error) {
	for _, s := range scopes {
		for _, f := range s.fields {
			switch {
			case f.key != key || f.kind == otherValue:
			case found.key == "":
				found = f
			case found.value != f.value:
				return found, fmt.Errorf("%q is both %q and %q: rename one of these fields", key, brief(found.value), brief(f.value))
			}
		}
	}
	return found, nil
}

// missing returns the error for a required field that has no usable value.
func (r *lineReader) missing(key string) error {
	for _, f := range r.scope.fields {
		if f.key == key && f.kind == otherValue {
			return fmt.Errorf("%q is %s, which is neither a string nor a number", key, brief(f.value))
		}
	}
	return fmt.Errorf("%q is missing: add it to each event", key)
}

// required reads the fields without which an event cannot be used.
func (r *lineReader) required(defaultClient string) (l Line, err error) {
	event, eventErr := r.find("event")
	client, clientErr := r.find("client")
	lock, lockErr := r.find("lock")
	l = Line{Event: eventName(event.value), Client: cmp.Or(client.value, defaultClient), Lock: lock.value}
	r.lockScope = lock.scope
	switch err := cmp.Or(eventErr, clientErr, lockErr); {
	case err != nil:
		return l, err
	case l.Client == "":
		return l, r.missing("client")
	case l.Lock == "" && l.Event != note:
		return l, r.missing("lock")
	}
	l.At, l.form, err = r.time()
	return l, err
}

// optional reads the other fields. They must be next to "event" or "lock": elsewhere, a "token" is something else.
func (r *lineReader) optional(l *Line) error {
	if r.others = nil; r.lockScope != nil {
		r.others = []*scope{r.lockScope}
	}
	var first error
	get := func(key string) string {
		f, err := r.find(key)
		if err != nil {
			first = cmp.Or(first, err)
			return ""
		}
		return f.value
	}
	var errs [4]error
	l.TTL, errs[0] = parseTTL(get("ttl"))
	l.Token, errs[1] = parseToken(get("token"))
	l.Permits, errs[2] = parsePermits(get("permits"))
	l.Shared, errs[3] = parseShared(strings.ToLower(get("shared")))
	if l.Event == note {
		l.Text = get("text")
	}
	return cmp.Or(first, cmp.Or(errs[:]...))
}

var errTimeMissing = errors.New(`"time": want the program's own time in this field, or in one of ` + strings.Join(timeKeys[1:], ", "))

// time returns the time of the event: the nearest one that is more than a small number, which may be a duration.
func (r *lineReader) time() (at time.Time, f form, err error) {
	var chosen field
	for _, candidate := range r.timeFields() {
		next, nextForm, wrong := parseTime(candidate.value)
		switch {
		case errors.Is(wrong, errImplausible) && chosen.key == "":
			return next, nextForm, wrong
		case wrong != nil:
			err = cmp.Or(err, wrong)
		case chosen.key == "" || f.zone == counted && nextForm.zone != counted:
			chosen, at, f = candidate, next, nextForm
		case chosen.key != "time" && nextForm.zone == f.zone && next.Sub(at).Abs() > time.Second:
			return at, f, fmt.Errorf(`%q and %q are different times: log the time of the event in "time"`, chosen.key, candidate.key)
		}
	}
	if chosen.key == "" {
		return at, f, cmp.Or(err, errTimeMissing)
	}
	return at, f, nil
}

// timeFields returns the fields that may have the time of the event, the best first.
func (r *lineReader) timeFields() (list []field) {
	for s := r.scope; s != nil; s = s.parent {
		if s != r.scope && s.has("log") && s.has("stream") {
			continue // Docker's time says when it received the line
		}
		for _, key := range timeKeys {
			for _, f := range slices.Backward(s.fields) { // a program's own "time" follows that of its logger
				if f.key == key {
					list = append(list, f)
				}
			}
		}
	}
	return list
}
