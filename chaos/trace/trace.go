package trace

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// A Trace is the parsed content of the log files of lock clients. [Read] and [Scan] return it.
type Trace struct {
	_ struct{}

	// Files says what each file has contributed.
	Files []FileSummary
	// Faults are the lines that could not be used or are ambiguous. If there are any, the absence of findings proves nothing.
	// At most 1,000 are listed, and MoreFaults counts the others.
	Faults     []Fault
	MoreFaults int
	// History is what happened, for package judge. Its times count from Began. [Scan] leaves it nil.
	History experiment.History
	Began   time.Time
	// Clocks is the maximum difference between the clocks of two files.
	Clocks time.Duration
	// Clients and Granted are the numbers of clients and of locks granted to them.
	Clients, Granted int

	store
	zone zone
	// inRun is true for the history of a run, whose times count from its start.
	inRun bool
	// wholeSeconds has the clients whose times have no fraction.
	wholeSeconds map[string]bool
}

// A FileSummary says what one file has contributed to a history.
type FileSummary struct {
	_ struct{}

	Name string
	// Events is the number of lock events in the file. Copies is how many of them an earlier file has, too.
	Events, Copies int
	// Ignored is the number of lines without an event of a lock, and Faulty that of lines that could not be read.
	Ignored, Faulty int

	// settings is true if the file states the clock error.
	settings bool
}

// silent reports whether the file has contributed nothing, not even a fault.
func (s *FileSummary) silent() bool { return s.Events+s.Faulty == 0 && !(s.settings && s.Ignored == 1) }

// DefaultClockError is how far clocks may differ if neither the caller nor a file specifies a bound. It also covers
// programs that write "released" just after the release.
const DefaultClockError = 10 * time.Millisecond

// Read reads the files of a history, in any order. Their clocks differ by up to clockError; if clockError is negative, the
// bound comes from a line in a file, or else is [DefaultClockError]. An error means that a file could not be read, or is
// [ErrTooLarge] or [ErrLineTooLong].
func Read(clockError time.Duration, files ...File) (*Trace, error) {
	t, err := Scan(clockError, files...)
	if err != nil {
		return nil, err
	}
	t.History = t.Since(t.Began)
	return t, nil
}

// Scan is like [Read], but does not build [Trace].History, which needs several times the memory of everything else.
func Scan(clockError time.Duration, files ...File) (*Trace, error) {
	if err := checkSizes(files); err != nil {
		return nil, err
	}
	t := &Trace{
		Clocks: clockError, wholeSeconds: make(map[string]bool),
		store: store{began: make(map[int32]int64), unknownClients: make(map[string]Fault), unreadable: make(unreadableLines), unorderedLocks: make(map[int32]unorderedPeriod)},
	}
	text := &meteredReader{left: MaxSize}
	for _, file := range files {
		text.source = file.Text
		if err := t.readFile(file.Name, text); err != nil {
			return nil, err
		}
	}
	t.identities.index = nil // there may be as many identities as leases
	if clockError < 0 {
		t.Clocks = cmp.Or(t.stated, DefaultClockError)
	}
	t.reportUnknownClients()
	t.reportUnquotedNames()
	t.alignTimes()
	t.identifyClients()
	t.adoptUnknownEvents()
	t.matchUnkeyed()
	t.clients.index, t.locks.index = nil, nil
	t.sortByLock()
	p := replay{trace: t, fault: t.faultAt, event: func(e experiment.Event, r *record) {
		if e.Kind == experiment.Acquired && !r.duplicate {
			t.Granted++
		}
		if r.form.digits == 0 && e.Kind != experiment.Gap {
			t.wholeSeconds[e.Client] = true
		}
	}}
	p.run()
	t.Clients = len(p.translator.attempts)
	slices.SortStableFunc(t.Faults, func(a, b Fault) int { return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Line, b.Line)) })
	return t, nil
}

// Since returns the events from start on, and the earlier events of the leases that last until then. Times count from Began.
func (t *Trace) Since(start time.Time) (h experiment.History) {
	from := start.Sub(t.Began)
	var lasting map[experiment.LeaseID]bool
	if from > 0 {
		lasting = make(map[experiment.LeaseID]bool)
		t.eachEvent(func(e experiment.Event) {
			if e.At >= from && e.Lease != 0 {
				lasting[e.ID()] = true
			}
		}, nil)
	}
	t.eachEvent(func(e experiment.Event) {
		if e.Kind == experiment.Gap && (e.Op == string(gapLostLines) || e.Op == string(gapUnknownPermits)) {
			e.At = max(e.At, from) // it concerns all leases of its lock
		}
		if e.At >= from || lasting[e.ID()] {
			h = append(h, e)
		}
	}, nil)
	slices.SortStableFunc(h, func(a, b experiment.Event) int { return cmp.Compare(a.At, b.At) })
	return h
}

// releasers returns the clients that log "released" for any lock.
func (t *Trace) releasers() map[string]bool {
	clients := make(map[string]bool)
	for i := range t.records {
		if r := &t.records[i]; r.is(released) {
			clients[t.clients.values[r.client]] = true
		}
	}
	for i := range t.History {
		if e := &t.History[i]; e.Kind == experiment.ReleaseInvoked {
			clients[e.Client] = true
		}
	}
	return clients
}

// eachEvent calls use for all events, those of each lease in the order of time. It calls flush, unless that is nil, whenever
// no lock so far has further events.
func (t *Trace) eachEvent(use func(experiment.Event), flush func()) {
	if t.History == nil {
		(&replay{trace: t, event: func(e experiment.Event, _ *record) { use(e) }, lockDone: flush}).run()
		return
	}
	for _, e := range t.History {
		use(e)
	}
	if flush != nil {
		flush()
	}
}
