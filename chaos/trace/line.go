package trace

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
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
	LeaseID      string        // identifies the lease among those of the client, or is empty
	GrantedAt    time.Time     // when the lease with that ID began, or zero

	// key identifies the lock, or is empty if the line has only the lock's name; see locks.go.
	key   string
	form  form
	kind  kindField
	times actionTimes
	// unquoted is true if the name of the client or the lock is followed by text that may belong to it.
	unquoted bool
	// clockError is the bound that a line without an event states.
	clockError time.Duration
	// unknown is the value of "event" in a line that names a client and a lock, if that value is not an event.
	unknown string
	// container is the name that Compose or kubectl has put before the line.
	container string
	// checksum covers all fields, also those of the logger.
	checksum uint32
}

// A kindField says what a line reveals about the kind of its lease.
type kindField uint8

const (
	kindOmitted       kindField = iota // the line has no field "shared"
	kindStated                         // the line has a valid field "shared"
	kindUnreadable                     // the field "shared" is invalid, or may belong to something else
	permitsUnreadable                  // the field "permits" is invalid, or may belong to something else
)

// statesKind reports whether a line after the grant shows the kind of its lease. Without a lease ID, "shared":false may be a
// zero value that the program sets only in grants.
func (l *Line) statesKind() bool {
	return l.Shared || l.Permits > 0 || l.kind == kindStated && l.LeaseID != ""
}

func (l *Line) place() string { return l.File + ":" + strconv.Itoa(l.Number) }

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
		return e.withoutEvent(client)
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
func (e *entry) withoutEvent(defaultClient string) ([]Line, error) {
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
	lock, _ := r.find("lock")
	l := Line{Client: cmp.Or(client.value, defaultClient), Lock: lock.value, unknown: event.value}
	r.scope = event.scope
	if at, f, err := r.time(); err == nil {
		l.At, l.form = at, f
	}
	return []Line{l}, nil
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
	r.lockScope, l.unquoted = lock.scope, client.unquoted || lock.unquoted
	switch err := cmp.Or(eventErr, clientErr, lockErr); {
	case err != nil:
		return l, err
	case l.Client == "":
		return l, r.missing("client")
	case l.Lock == "" && l.Event != note:
		return l, r.missing("lock")
	}
	if l.Lock != "" {
		if l.key, err = r.key(l.Lock); err != nil {
			return l, err
		}
	}
	l.At, l.form, err = r.time()
	return l, err
}

// optional reads the other fields. They must be next to "event" or "lock", or in logback's "mdc": elsewhere, a "token" is
// something else.
func (r *lineReader) optional(l *Line) error {
	all := r.others
	r.others = slices.DeleteFunc(slices.Clone(all), func(s *scope) bool { return s != r.lockScope && !s.mdc })
	var errs [6]error
	get := func(key string) string {
		f, err := r.find(key)
		if err != nil {
			errs[0] = cmp.Or(errs[0], err)
			return ""
		}
		return f.value
	}
	shared, permits := get("shared"), get("permits")
	l.TTL, errs[1] = parseTTL(get("ttl"))
	l.Token, errs[2] = parseToken(get("token"))
	l.Permits, errs[3] = parsePermits(permits)
	l.Shared, errs[4] = parseBool("shared", shared)
	switch all = append(all[:len(all):len(all)], r.scope); {
	case errs[3] != nil || permits == "" && mentions(all, "permits"):
		l.kind = permitsUnreadable
	case errs[4] != nil || shared == "" && mentions(all, "shared"):
		l.kind = kindUnreadable
	case shared != "":
		l.kind = kindStated
	}
	if l.Event == note {
		l.Text = get("text")
	}
	r.identity(l)
	errs[5] = l.action(get)
	return cmp.Or(errs[:]...)
}

// mentions reports whether any of the scopes gives the key a value other than false.
func mentions(scopes []*scope, key string) bool {
	return slices.ContainsFunc(scopes, func(s *scope) bool {
		return slices.ContainsFunc(s.fields, func(f field) bool { return f.key == key && f.value != "" && f.value != "false" })
	})
}

// identity reads the fields that identify the lease. Without them the line is still usable, so invalid values are ignored.
func (r *lineReader) identity(l *Line) {
	id, err := r.find("lease_id")
	if id.value == "" || err != nil {
		return
	}
	l.LeaseID = id.value
	began, _ := r.find("granted_at")
	if at, f, err := parseTime(began.value); err == nil && f.zone == absolute && l.form.zone == absolute && !at.After(l.At) {
		l.GrantedAt = at
	}
}

var errTimeMissing = errors.New(`"time": want the program's own time in this field, or in one of ` + strings.Join(timeKeys[2:], ", "))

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
		case chosen.key != "time" && chosen.key != logrusTimeKey && nextForm.zone == f.zone && next.Sub(at).Abs() > time.Second:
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
			if key == shortTimeKey && len(list) > 0 {
				break
			}
			for _, f := range slices.Backward(s.fields) { // a program's own "time" follows that of its logger
				if f.key == key {
					list = append(list, f)
				}
			}
		}
	}
	return list
}
