package trace

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// A Translator turns lines into events of package experiment, one after another. Use [NewTranslator].
//
// The Data of an Acquired event is the file and line of the grant. An event's Value is not empty if its line identifies its
// lease, by a lease ID or, after the grant, by a token.
type Translator struct {
	users    map[user]*use
	attempts map[string]int // of each client
	labeled  map[label]*grant
}

// A label identifies a grant of a user, by either its lease ID or its token.
type label struct {
	use     *use
	leaseID string
	token   uint64
}

// A user is a client as the user of one lock.
type user struct{ client, lock string }

// A use is what a user does with its lock.
type use struct {
	pending int // the attempt that was asked for and has no answer
	current *grant
	readers []*grant // the open shared leases, oldest first
}

// A grant is a lock that was given to a user.
type grant struct {
	lease   int
	leaseID string
	// token is the token of the grant's events, and loggedToken that of its line. They differ for a resumed lease.
	token, loggedToken uint64
	permits            int
	shared             bool
	ended              string // the event that has ended it, or nothing
	// second is true if the user's previous lease had not ended when this one was granted. Either the client was restarted,
	// or two threads share its name.
	second bool
}

// NewTranslator returns a Translator for a new history.
func NewTranslator() *Translator {
	return &Translator{users: make(map[user]*use), attempts: make(map[string]int), labeled: make(map[label]*grant)}
}

// forgetLocks frees the state of all locks so far. Attempts keep their numbers.
func (t *Translator) forgetLocks() {
	t.users, t.labeled = make(map[user]*use), make(map[label]*grant)
}

// Continue sets the number of attempts that an earlier process made under the client's name, so that new attempts are
// numbered after them.
func (t *Translator) Continue(client string, attempts int) { t.attempts[client] = attempts }

var errNotHeld = errors.New("the client does not hold the lock, so a grant is missing or two clients have one name: " + remedyForLosses)

// Translate returns the events of a line, at the given time on the history's clock. An error means that the line
// contradicts earlier lines. The events then describe that gap in the log, and belong in the history.
func (t *Translator) Translate(l Line, at time.Duration) (h experiment.History, err error) {
	if l.Event == note {
		return experiment.History{{At: at, Kind: experiment.Noted, Client: l.Client, Name: l.Lock, Data: l.Text}}, nil
	}
	u := t.use(&l)
	e := experiment.Event{At: at, Client: l.Client, Name: l.Lock, Token: l.Token, Remaining: l.TTL, Count: l.Permits, Shared: l.Shared, Value: l.LeaseID}
	switch l.Event {
	case "":
		if e.Lease = u.openLease(); e.Lease != 0 {
			h = append(h, gapEvent(gapUnknownEvent, l.place(), &e))
		}
		return h, nil
	case asked:
		return experiment.History{t.ask(u, e)}, nil
	case refused:
		if u.pending == 0 {
			h = append(h, t.ask(u, e))
		}
		e.Kind, e.Lease, u.pending = experiment.Refused, u.pending, 0
		return append(h, e), nil
	case granted, resumed:
		h = t.grant(u, &l, e)
	default:
		h, err = t.live(u, &l, e)
	}
	if len(h) > 0 && l.unquoted {
		h = append(h, gapEvent(gapUnquoted, l.place(), &h[len(h)-1]))
	}
	return h, err
}

func (t *Translator) use(l *Line) *use {
	who := user{l.Client, l.Lock}
	if t.users[who] == nil {
		t.users[who] = new(use)
	}
	return t.users[who]
}

func (t *Translator) ask(u *use, e experiment.Event) experiment.Event {
	t.attempts[e.Client]++
	u.pending = t.attempts[e.Client]
	return experiment.Event{At: e.At, Kind: experiment.AcquireInvoked, Client: e.Client, Name: e.Name, Lease: u.pending}
}

// grant begins a lease. Only a "granted" line gives its events a token: a resumed lease may repeat the token of the earlier
// lease, and a lease whose first line is missing may be a resumed one.
func (t *Translator) grant(u *use, l *Line, e experiment.Event) (h experiment.History) {
	if e.Lease = u.openLease(); e.Lease != 0 && !ofDifferentProcesses(u.current.leaseID, l.LeaseID) {
		h = append(h, gapEvent(gapNoEnd, l.place(), &e))
	}
	if u.pending == 0 {
		h = append(h, t.ask(u, e))
	}
	if l.Event != granted {
		e.Token = 0
	}
	e.Kind, e.Held, e.Data, e.Lease, u.pending = experiment.Acquired, true, l.place(), u.pending, 0
	u.open(&grant{lease: e.Lease, leaseID: l.LeaseID, token: e.Token, loggedToken: l.Token, permits: e.Count, shared: e.Shared, second: u.excludes(e.Shared)})
	if l.LeaseID != "" {
		t.labeled[label{use: u, leaseID: l.LeaseID}] = u.current
	}
	if l.Token != 0 {
		t.labeled[label{use: u, token: l.Token}] = u.current
	}
	h = append(h, e)
	if l.kind == kindUnreadable || !beginsLease(l.Event) && !l.statesKind() {
		h = append(h, gapEvent(gapUnknownKind, l.place(), &e))
	}
	if l.kind == permitsUnreadable {
		h = append(h, gapEvent(gapUnknownPermits, l.place(), &e))
	}
	return h
}

// splitLeaseID splits an ID of the form PROCESS/NUMBER. For any other ID, process is empty.
func splitLeaseID(id string) (process string, number uint64) {
	slash := strings.LastIndexByte(id, '/')
	number, err := strconv.ParseUint(id[slash+1:], 10, 64)
	if slash < 0 || err != nil {
		return "", 0
	}
	return id[:slash], number
}

// ofDifferentProcesses reports whether two lease IDs show that the client was restarted.
func ofDifferentProcesses(a, b string) bool {
	first, _ := splitLeaseID(a)
	second, _ := splitLeaseID(b)
	return first != "" && second != "" && first != second
}

// inferGrant begins a lease whose grant is not in the log, for the first line that is.
func (t *Translator) inferGrant(u *use, l *Line, e experiment.Event) experiment.History {
	if !l.GrantedAt.IsZero() {
		e.At, e.Remaining = max(e.At-l.At.Sub(l.GrantedAt), 0), 0
		return t.grant(u, l, e)
	}
	wasAsking := u.pending != 0
	h := t.grant(u, l, e)
	e.Lease = u.current.lease
	h = append(h, gapEvent(gapNoGrant, l.place(), &e))
	if l.Event == lost || l.Event == released { // a program may release a lock after a loss that is not in the log
		h = append(h, gapEvent(gapOnlyEnd, l.place(), &e))
	}
	if wasAsking && l.Event != lost { // the log began before the grant; "lost" may stand for a failed attempt
		h = append(h, gapEvent(gapLostLines, l.place(), &e))
	}
	return h
}

// leaseOf returns the grant that a line is about, and whether the line identifies it. It returns nil if the log has no such
// grant.
func (t *Translator) leaseOf(u *use, l *Line) (own *grant, identified bool) {
	own = u.concerned(l.Event)
	if named := t.labeled[label{use: u, leaseID: l.LeaseID}]; named != nil {
		return named, true
	}
	if l.LeaseID != "" && (own == nil || own.leaseID != "" || own.ended != "" || !l.GrantedAt.IsZero()) {
		return nil, true
	}
	if named := t.labeled[label{use: u, token: l.Token}]; named != nil {
		return named, true
	}
	return own, false
}

// live translates a line about a lock that the client has or had.
func (t *Translator) live(u *use, l *Line, e experiment.Event) (h experiment.History, err error) {
	own, identified := t.leaseOf(u, l)
	if own == nil {
		h = t.inferGrant(u, l, e)
		own = u.current
	}
	counts, err := own.admits(l.Event)
	if !identified {
		err = cmp.Or(own.checkToken(l), err)
	}
	if err != nil {
		return experiment.History{gapEvent(gapLostLines, l.place(), &e)}, err
	}
	if !counts {
		return nil, nil
	}
	e.Kind, e.Lease, e.Token, e.Held = kinds[l.Event], own.lease, own.token, l.Event != lost
	e.Began, e.Applied, e.Fenced = l.times.began, l.times.applied, l.times.fenced
	if e.Value = ""; identified {
		e.Value = cmp.Or(l.LeaseID, "token")
	}
	return append(h, u.apply(own, l, e)...), nil
}

// apply returns the events for a line about the lease own, and ends that lease if the line does. e is the line's main event.
func (u *use) apply(own *grant, l *Line, e experiment.Event) experiment.History {
	switch l.Event {
	case written:
		if e.Count = own.permits; own.ended == released && u.pending != 0 && e.Value == "" {
			return experiment.History{e, gapEvent(gapUnanswered, l.place(), &e)}
		}
	case lost:
		u.close(own, lost)
	case released:
		u.close(own, released)
		confirmed := e
		confirmed.Kind = experiment.Released
		return experiment.History{e, confirmed}
	}
	return experiment.History{e}
}

// checkToken returns an error if the line has the token of another lease.
func (l *grant) checkToken(line *Line) error {
	if line.Token == 0 || l.loggedToken == 0 || line.Token == l.loggedToken {
		return nil
	}
	return fmt.Errorf("the line has token %d, but the client's lease has token %d, so a grant may be missing: %s", line.Token, l.loggedToken, remedyForLosses)
}

// kinds are the events of package experiment for lines about a lock that the client has.
var kinds = map[string]experiment.Kind{
	valid: experiment.Observed, renewed: experiment.Extended, written: experiment.Wrote,
	released: experiment.ReleaseInvoked, lost: experiment.Lost,
}

// admits reports whether the line says something new. It is an error if it cannot be about this lease.
func (l *grant) admits(event string) (bool, error) {
	switch {
	case l.ended == "" || event == written: // a late write is what the judge looks for
		return true, nil
	case l.second:
		return false, errNotHeld
	case l.ended == lost && event == released, event == lost:
		return false, nil // programs clean up after a loss, too
	}
	return false, errNotHeld
}

// The orders in which lines with the same time can have happened, by what their client was doing before.
var (
	whileIdle    = []string{asked, granted, resumed, valid, renewed, written, released, lost, refused, note, ""}
	whileAsking  = []string{refused, granted, resumed, valid, renewed, written, released, lost, asked, note, ""}
	whileHolding = []string{"", valid, renewed, written, released, lost, asked, granted, resumed, refused, note}
)

// order returns the events in the order in which the user's next line most probably has them.
func (u *use) order() []string {
	switch {
	case u.pending != 0:
		return whileAsking
	case u.holds():
		return whileHolding
	}
	return whileIdle
}

// excludes reports whether the user has an open lease that may not be held together with a new one.
func (u *use) excludes(shared bool) bool { return u.holds() && !(shared && u.current.shared) }

// openLease returns the number of the user's newest lease that has not ended, or 0.
func (u *use) openLease() int {
	if !u.holds() {
		return 0
	}
	return u.current.lease
}

func (u *use) holds() bool { return u.current != nil && u.current.ended == "" }
