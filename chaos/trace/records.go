package trace

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// A record is a [Line] in compact form, without pointers. Its names are indexes into the tables of a [store].
type record struct {
	at           int64 // Unix nanoseconds
	token        uint64
	ttl          time.Duration
	client, lock int32
	source, line int32
	// logged is the name in the field "lock". It differs from lock if the lock's key does; see locks.go.
	logged int32
	// extra is the number of permits or, in a note, the index of its text.
	extra int32
	// identity is 0, or one more than the index of the lease's identity.
	identity int32
	// action is 0, or one more than the index of the line's actionTimes.
	action           int32
	checksum         uint32
	event            uint8
	shared, unquoted bool
	// keyed is true if the line states the key of its lock. duplicate is true for a copy that matchUnkeyed has made.
	keyed, duplicate bool
	// lateGrant is true for a grant that follows a slightly later line of its lock, in local time.
	lateGrant bool
	kind      kindField
	form      form
}

// unknownEventIndex is the event of a record whose event is unknown.
const unknownEventIndex = math.MaxUint8

// name returns the record's event, or "" if that is unknown.
func (r *record) name() string {
	if r.event == unknownEventIndex {
		return ""
	}
	return events[r.event]
}

func (r *record) is(event string) bool { return r.name() == event }

// begins reports whether the record begins a lease.
func (r *record) begins() bool { return beginsLease(r.name()) }

// ends reports whether the record ends a lease.
func (r *record) ends() bool { return r.is(released) || r.is(lost) }

// An identity is what the lines of a lease say to identify it. grantedAt is in Unix nanoseconds, or 0.
type identity struct {
	leaseID   string
	grantedAt int64
}

// A source is a file, or the lines of one container in a file.
type source struct {
	file      int // index in [Trace].Files
	container string
}

// A table numbers distinct values.
type table[T comparable] struct {
	values []T
	index  map[T]int32
}

func (t *table[T]) number(value T) int32 {
	n, known := t.index[value]
	if !known {
		if t.index == nil {
			t.index = make(map[T]int32)
		}
		n = int32(len(t.values))
		t.index[value], t.values = n, append(t.values, value)
	}
	return n
}

// A store has the events of all files.
type store struct {
	records               []record
	clients, locks, texts table[string]
	sources               table[source]
	identities            table[identity]
	actions               []actionTimes
	// unknownEvents are the lines with a lock and an unknown event. Their client and lock are indexes into texts.
	unknownEvents []record
	unreadable    unreadableLines
	// unreadableCount counts all unreadable lines, and firstUnlisted is the place of the first one beyond maxUnreadable.
	unreadableCount int
	firstUnlisted   string
	orders          []lineOrder // by source
	// unordered is the period in which any source runs backward, and unorderedLocks has that period for the lines of each lock.
	unordered      unorderedPeriod
	unorderedLocks map[int32]unorderedPeriod
	// began is the time of the first event of each source.
	began map[int32]int64
	// matches has the match that is checked under each lock, and keyedClients the clients that state keys; see locks.go.
	matches      map[string]match
	keyedClients map[string]bool
	// matched is the place of the first line without a key that was assigned to a lock with another name.
	matched string
	// stated is the largest clock error that a line states.
	stated time.Duration
	// unknownClients has, by client, the first line with a lock and an unknown event.
	unknownClients map[string]Fault
}

// readFile adds the events of a file to the store.
func (t *Trace) readFile(name string, text *meteredReader) error {
	t.Files = append(t.Files, FileSummary{Name: name})
	file, number := len(t.Files)-1, 0
	summary := &t.Files[file]
	p := rowParser{found: func(l Line) { t.add(&l, file, number) }}
	fail := func(line int, err error) {
		summary.Faulty++
		t.fault(Fault{File: name, Line: line, Rule: err.Error()})
	}
	var (
		cutOff     int // the previous line, if it is incomplete; a program that is killed may leave its last line so
		cutOffUser user
	)
	err := eachRow(text, func(row []byte, n int) {
		if cutOff != 0 {
			summary.Ignored--
			fail(cutOff, errCutOff)
			t.addUnreadable(cutOffUser, file, cutOff)
		}
		number, cutOff = n, 0
		before := summary.Events
		err := p.parse(row)
		opensObject := bytes.HasPrefix(row, []byte(`{"`))
		switch {
		case err != nil:
			if fail(n, err); summary.Events == before {
				t.addUnreadable(legibleUser(row), file, n)
			}
		case summary.Events == before:
			if summary.Ignored++; opensObject && bytes.IndexByte(row, '}') < 0 {
				cutOff, cutOffUser = n, legibleUser(row)
			}
		case opensObject && p.strayBrace:
			fail(n, errCutOff)
			t.addUnreadable(user{}, file, n-1) // the lost text precedes the event in this line
		}
	})
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if summary.silent() && summary.Ignored > 0 {
		t.fault(Fault{File: name, Rule: noEvents})
	}
	return nil
}

var errCutOff = errors.New("a JSON object is truncated, and may have been an event: restore the line, or delete it if it is unrelated")

const noEvents = `the file has no lock events: log "event", "lock" and "client" as described in chaos/histories.md, or omit the file`

func (t *Trace) add(l *Line, file, number int) {
	summary := &t.Files[file]
	if l.Event == "" {
		t.stated, summary.settings = max(t.stated, l.clockError), summary.settings || l.unknown == ""
		if _, known := t.unknownClients[l.Client]; l.unknown != "" && l.Client != "" && !known && len(t.unknownClients) < maxFaults {
			t.unknownClients[l.Client] = Fault{File: summary.Name, Line: number, Rule: fmt.Sprintf("client %q has no known event; %v", brief(l.Client), unknownEvent(l.unknown))}
		}
		if l.unknown != "" && !l.At.IsZero() {
			t.unknownEvents = append(t.unknownEvents, record{
				at: l.At.UnixNano(), client: t.texts.number(l.Client), lock: t.texts.number(l.Lock),
				source: t.sources.number(source{file, l.container}), line: int32(number), event: unknownEventIndex, form: l.form,
			})
		}
		return
	}
	r := record{
		at: l.At.UnixNano(), token: l.Token, ttl: l.TTL, client: t.clients.number(l.Client), lock: t.locks.number(l.Lock),
		source: t.sources.number(source{file, l.container}), line: int32(number), extra: int32(l.Permits), checksum: l.checksum,
		event: uint8(slices.Index(events, l.Event)), shared: l.Shared, unquoted: l.unquoted, kind: l.kind, form: l.form,
	}
	if r.logged, r.keyed = r.lock, l.key != ""; r.keyed {
		r.lock = t.locks.number(l.key)
	}
	if l.LeaseID != "" {
		id := identity{leaseID: l.LeaseID}
		if !l.GrantedAt.IsZero() {
			id.grantedAt = l.GrantedAt.UnixNano()
		}
		r.identity = 1 + t.identities.number(id)
	}
	if l.times != (actionTimes{}) {
		t.actions = append(t.actions, l.times)
		r.action = int32(len(t.actions))
	}
	if l.Event == note {
		r.extra = t.texts.number(l.Text)
	} else {
		summary.Events++
	}
	t.records = append(t.records, r)
}

// line expands a record.
func (t *Trace) line(r *record) Line {
	l := Line{
		File: t.fileName(r), Number: int(r.line), At: time.Unix(0, r.at), Event: r.name(), Client: t.clients.values[r.client], Lock: t.locks.values[r.lock],
		Token: r.token, TTL: r.ttl, Shared: r.shared, unquoted: r.unquoted, kind: r.kind,
	}
	if r.identity > 0 {
		id := t.identities.values[r.identity-1]
		if l.LeaseID = id.leaseID; id.grantedAt != 0 {
			l.GrantedAt = time.Unix(0, id.grantedAt)
		}
	}
	if r.action > 0 {
		l.times = t.actions[r.action-1]
	}
	if l.Event == note {
		l.Text = t.texts.values[r.extra]
	} else {
		l.Permits = int(r.extra)
	}
	return l
}

func (t *Trace) fileName(r *record) string { return t.Files[t.sources.values[r.source].file].Name }

func (t *Trace) place(r *record) string { return fmt.Sprintf("%s:%d", t.fileName(r), r.line) }

// adoptUnknownEvents adds to the records those unknown events that may belong to a lease.
func (t *Trace) adoptUnknownEvents() {
	for _, r := range t.unknownEvents {
		client, hasEvents := t.clients.index[t.texts.values[r.client]]
		lock, wasUsed := t.locks.index[t.texts.values[r.lock]]
		if hasEvents && wasUsed && r.form.zone == t.zone {
			r.client, r.lock, r.logged = client, lock, lock
			t.records = append(t.records, r)
		}
	}
	t.unknownEvents = nil
}

// reportUnquotedNames records a fault if an unquoted lock name may be the first word of a name that another line has in full.
func (t *Trace) reportUnquotedNames() {
	firstWords := make(map[string]bool)
	for _, name := range t.locks.values {
		if word, _, more := strings.Cut(name, " "); more {
			firstWords[word] = true
		}
	}
	for i := range t.records {
		if r := &t.records[i]; r.unquoted && firstWords[t.locks.values[r.lock]] {
			t.faultAt(r, errors.New(gapTexts[gapUnquoted]))
		}
	}
}

// maxFaults is the maximum length of [Trace].Faults.
const maxFaults = 1000

func (t *Trace) fault(f Fault) {
	if len(t.Faults) == maxFaults {
		t.MoreFaults++
		return
	}
	t.Faults = append(t.Faults, f)
}

// faultAt records a fault of the line that a record came from.
func (t *Trace) faultAt(r *record, err error) {
	t.fault(Fault{File: t.fileName(r), Line: int(r.line), Rule: err.Error()})
}

// reportUnknownClients records a fault for each client that names locks only in events that are unknown.
func (t *Trace) reportUnknownClients() {
	for client, f := range t.unknownClients {
		if _, known := t.clients.index[client]; !known {
			t.fault(f)
		}
	}
}

// runs calls use for each run of consecutive records that are alike.
func runs(records []record, alike func(a, b *record) bool, use func([]record)) {
	for len(records) > 0 {
		n := 1
		for n < len(records) && alike(&records[0], &records[n]) {
			n++
		}
		use(records[:n])
		records = records[n:]
	}
}

func sameLock(a, b *record) bool   { return a.lock == b.lock }
func sameUser(a, b *record) bool   { return a.lock == b.lock && a.client == b.client }
func sameMoment(a, b *record) bool { return sameUser(a, b) && a.at == b.at }
func sameEvent(a, b *record) bool {
	return sameMoment(a, b) && a.event == b.event && a.token == b.token && a.extra == b.extra && a.shared == b.shared && a.identity == b.identity
}

// byUser orders records by lock, client and time, with equal events next to each other.
func byUser(a, b record) int {
	switch {
	case a.lock != b.lock:
		return cmp.Compare(a.lock, b.lock)
	case a.client != b.client:
		return cmp.Compare(a.client, b.client)
	case a.at != b.at:
		return cmp.Compare(a.at, b.at)
	}
	return cmp.Or(cmp.Compare(a.event, b.event), cmp.Compare(a.token, b.token), cmp.Compare(a.extra, b.extra), cmp.Compare(a.identity, b.identity),
		cmp.Compare(a.source, b.source), cmp.Compare(a.line, b.line))
}

// sortByLock orders the records by lock and time, and keeps the lines of a client with the same time together.
func (t *Trace) sortByLock() {
	slices.SortFunc(t.records, func(a, b record) int {
		switch {
		case a.lock != b.lock:
			return cmp.Compare(a.lock, b.lock)
		case a.at != b.at:
			return cmp.Compare(a.at, b.at)
		}
		return cmp.Or(strings.Compare(t.clients.values[a.client], t.clients.values[b.client]), byUser(a, b))
	})
}

// errSharedName is the remedy for lines that contradict each other.
var errSharedName = errors.New("give each process and thread a unique client name")
