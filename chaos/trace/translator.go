package trace

import (
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// A Translator turns lines into events of package experiment, one after another. Use [NewTranslator].
type Translator struct {
	users    map[user]*use
	attempts map[string]int // of each client
	byToken  map[tokenOf]*grant
}

// A tokenOf identifies the grant of a user by its token.
type tokenOf struct {
	use   *use
	token uint64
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
	token   uint64
	permits int
	shared  bool
	ended   string // the event that has ended it, or nothing
	// second is true if the user's previous lease had not ended when this one was granted. Either the client was restarted,
	// or two threads share its name.
	second bool
}

// NewTranslator returns a Translator for a new history.
func NewTranslator() *Translator {
	return &Translator{users: make(map[user]*use), attempts: make(map[string]int), byToken: make(map[tokenOf]*grant)}
}

// forgetLocks frees the state of all locks so far. Attempts keep their numbers.
func (t *Translator) forgetLocks() {
	t.users, t.byToken = make(map[user]*use), make(map[tokenOf]*grant)
}

// Continue sets the number of attempts that an earlier process made under the client's name, so that new attempts are
// numbered after them.
func (t *Translator) Continue(client string, attempts int) { t.attempts[client] = attempts }

var errNotHeld = errors.New("the client does not hold the lock: give each process and thread a unique client name")

// Translate returns the events of a line, at the given time on the history's clock. An error means that the line
// contradicts earlier lines.
func (t *Translator) Translate(l Line, at time.Duration) (experiment.History, error) {
	if l.Event == note {
		return experiment.History{{At: at, Kind: experiment.Noted, Client: l.Client, Name: l.Lock, Data: l.Text}}, nil
	}
	u := t.use(&l)
	e := experiment.Event{At: at, Client: l.Client, Name: l.Lock, Token: l.Token, Remaining: l.TTL, Count: l.Permits, Shared: l.Shared}
	switch l.Event {
	case asked:
		return experiment.History{t.ask(u, e)}, nil
	case refused:
		var h experiment.History
		if u.pending == 0 {
			h = append(h, t.ask(u, e))
		}
		e.Kind, e.Lease, u.pending = experiment.Refused, u.pending, 0
		return append(h, e), nil
	case granted:
		return t.grant(u, e), nil
	case resumed:
		return t.resume(u, e), nil
	}
	return t.live(u, l.Event, e)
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

func (t *Translator) grant(u *use, e experiment.Event) (h experiment.History) {
	if u.pending == 0 {
		h = append(h, t.ask(u, e))
	}
	e.Kind, e.Held, e.Lease, u.pending = experiment.Acquired, true, u.pending, 0
	u.open(&grant{lease: e.Lease, token: e.Token, permits: e.Count, shared: e.Shared, second: u.excludes(e.Shared)})
	if e.Token != 0 {
		t.byToken[tokenOf{u, e.Token}] = u.current
	}
	return append(h, e)
}

// resume translates a line with which a client continues an earlier lease. The result is a grant, because the client must be
// the only holder from now on. That grant has no token, because a resumed lease may repeat the token of the earlier lease.
func (t *Translator) resume(u *use, e experiment.Event) experiment.History {
	token := e.Token
	e.Token = 0
	h := t.grant(u, e)
	if token != 0 {
		t.byToken[tokenOf{u, token}] = u.current
	}
	return h
}

// live translates a line about a lock that the client has or had.
func (t *Translator) live(u *use, event string, e experiment.Event) (h experiment.History, err error) {
	own := u.concerned(event)
	if named := t.byToken[tokenOf{u, e.Token}]; named != nil {
		own = named
	}
	if own == nil {
		if event == lost {
			return nil, nil
		}
		h, own = t.grant(u, e), u.current // the history begins in the middle: at least now the client has it
	}
	if counts, err := own.admits(event); !counts {
		return nil, err
	}
	e.Kind, e.Lease, e.Token, e.Held = kinds[event], own.lease, own.token, event != lost
	if event == written {
		e.Count = own.permits
	}
	h = append(h, e)
	if event == released || event == lost {
		u.close(own, event)
	}
	if event == released {
		e.Kind = experiment.Released
		h = append(h, e)
	}
	return h, nil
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
	whileIdle    = []string{asked, granted, resumed, valid, renewed, written, released, lost, refused, note}
	whileAsking  = []string{refused, granted, resumed, valid, renewed, written, released, lost, asked, note}
	whileHolding = []string{valid, renewed, written, released, lost, asked, granted, resumed, refused, note}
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

func (u *use) holds() bool { return u.current != nil && u.current.ended == "" }
