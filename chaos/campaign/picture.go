package campaign

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
)

// A Picture is the data that the page draws for a run. Times are microseconds since the start of the run.
type Picture struct {
	_ struct{}

	Lasted  int64  `json:"lasted"`
	Healed  int64  `json:"healed"` // when the last fault ended
	Nodes   []Lane `json:"nodes"`
	Clients []Lane `json:"clients"`
	// Locks are the names of the locks for which the clients compete.
	Locks []string `json:"locks"`
	// Bands are the times of the faults.
	Bands []Band `json:"bands"`
	// FirstGrants has, for each of Bands, the time from the end of the fault to the next grant of any lock, or -1 if no
	// lock was granted afterwards.
	FirstGrants []int64 `json:"first_grants,omitempty"`
	// Overlaps are the times in which two clients held the same lock.
	Overlaps []Overlap `json:"overlaps"`
	// Suspected are the times of violations that the events of client programs suggest, but do not prove.
	Suspected []Overlap `json:"suspected,omitempty"`
	// Marks are the stale writes, and the grants whose token did not increase.
	Marks []Mark `json:"marks,omitempty"`
	// Latency is the latency of uncontended locks over time.
	Latency []Bucket `json:"latency"`
}

// A Lane is the timeline of one node or client.
type Lane struct {
	Name  string `json:"name"`
	Spans []Span `json:"spans"`
}

// A Span is a time in which a node or client was in a state. If From equals To, it is a single event.
type Span struct {
	From  int64  `json:"f"`
	To    int64  `json:"t"`
	State string `json:"s"`
	Text  string `json:"x,omitempty"`
	// Lock is the position of the span's lock in [Picture].Locks, from 1.
	Lock int `json:"l,omitempty"`
}

// A Band is the time of a fault.
type Band struct {
	From    int64    `json:"f"`
	To      int64    `json:"t"`
	Kind    string   `json:"s"`
	Victims []string `json:"v"`
	// P50 and P99 are the latencies of uncontended locks in the second before the fault, during it, and in the second
	// after it, or 0 if there were no attempts.
	P50 [len(phaseNames)]int64 `json:"p50"`
	P99 [len(phaseNames)]int64 `json:"p99"`
}

// An Overlap is a time in which two clients held the same lock.
type Overlap struct {
	From  int64  `json:"from"`
	To    int64  `json:"to"`
	Name  string `json:"name"`
	One   string `json:"one"`
	Other string `json:"other"`
}

// A Mark is a violation by one client at one moment.
type Mark struct {
	At        int64  `json:"at"`
	Client    string `json:"client"`
	Invariant string `json:"invariant"`
	Text      string `json:"text"`
}

// A Bucket summarizes the attempts on uncontended locks that started in a short period.
type Bucket struct {
	At     int64 `json:"at"`
	P50    int64 `json:"p50"`
	P99    int64 `json:"p99"`
	Failed int   `json:"failed,omitempty"`
}

// The states of spans.
const (
	stateDown        = "down"
	statePaused      = "paused"
	stateCut         = "cut"
	stateSick        = "sick"
	stateClock       = "clock"
	stateMoving      = "moving"
	stateForgot      = "forgot"
	stateQuarantined = "quarantined"
	stateWaiting     = "waiting"
	stateHolding     = "holding"
	stateUnreleased  = "unreleased"
	stateJeopardy    = "jeopardy"
	stateLost        = "lost"
	stateStopped     = "stopped"
	stateNoted       = "noted"
)

// states maps faults to the states in which they put their victims.
var states = map[experiment.FaultKind]string{
	experiment.Kill: stateDown, experiment.KillWiped: stateDown, experiment.Shutdown: stateDown,
	experiment.ShutdownWiped: stateDown, experiment.KillByMemory: stateDown, experiment.FullDisk: stateDown,
	experiment.Wipe:  stateForgot,
	experiment.Pause: statePaused, experiment.Sleep: statePaused, experiment.Cut: stateCut, experiment.CutAsks: stateCut,
	experiment.CutReply: stateCut, experiment.Disconnect: stateCut, experiment.Stall: stateCut,
	experiment.ClockRate: stateClock, experiment.ClockStep: stateClock, experiment.StopClient: stateStopped,
	experiment.KillClient: stateStopped,
	experiment.Failover:   stateMoving, experiment.SplitBrain: stateMoving, experiment.Failback: stateMoving,
	experiment.SlotMigration: stateMoving, experiment.SentinelFailover: stateMoving,
	"restart": stateDown, // a fault of package attack
}

// newPicture draws the nodes and clients with these names.
func newPicture(s experiment.Scenario, nodes, clients []string, h experiment.History) Picture {
	if len(h) == 0 {
		return Picture{}
	}
	faults := intervals(h)
	p := Picture{Lasted: h[len(h)-1].At.Microseconds(), Locks: drawnLocks(s.Load.Locks, h)}
	for _, e := range h {
		if e.Kind == experiment.Healed {
			p.Healed = e.At.Microseconds()
		}
	}
	for _, name := range nodes {
		p.Nodes = append(p.Nodes, nodeLane(name, h, faults))
	}
	positions := make(map[string]int) // for Span.Lock
	for i, name := range p.Locks {
		positions[name] = i + 1
	}
	for _, name := range clients {
		p.Clients = append(p.Clients, clientLane(name, positions, h, faults))
	}
	asked := soloAttempts(h, faults)
	p.Bands = bands(faults)
	for i := range p.Bands {
		p.Bands[i].measure(asked)
		p.FirstGrants = append(p.FirstGrants, firstGrant(h, p.Bands[i].To))
	}
	p.Overlaps, p.Marks = overlaps(s, h), marks(s, h)
	p.Latency = buckets(asked)
	return p
}

// drawnLocks returns the scenario's locks, or the locks that were granted if a program uses names of its own.
func drawnLocks(ofScenario []string, h experiment.History) []string {
	granted := make(map[string]bool)
	for _, l := range holdings(h) {
		granted[l.lock] = true
	}
	names := slices.Sorted(maps.Keys(granted))
	for _, name := range ofScenario {
		delete(granted, name)
	}
	if len(granted) > 0 {
		return names
	}
	return ofScenario
}

// measure sets the latencies before, during and after the fault.
func (b *Band) measure(asked []soloAttempt) {
	fault := interval{from: time.Duration(b.From) * time.Microsecond, to: time.Duration(b.To) * time.Microsecond}
	near := slices.DeleteFunc(slices.Clone(asked), func(a soloAttempt) bool {
		return a.at < fault.from-recovery || a.at >= fault.end()+recovery
	})
	for phase, list := range byPhase(near, fault) {
		p := newPhase("", list)
		b.P50[phase], b.P99[phase] = p.P50.Microseconds(), p.P99.Microseconds()
	}
}

func span(from, to time.Duration, state, text string) Span {
	return Span{From: from.Microseconds(), To: to.Microseconds(), State: state, Text: text}
}

// startsApart reports whether two overlapping faults of a kind are separate ones, given the time between their starts. Pauses of
// clients may overlap, because each starts on a grant.
func startsApart(kind experiment.FaultKind, between time.Duration) bool {
	return kind.Target() == experiment.TargetClients && between >= time.Second
}

// bands returns the faults. Simultaneous faults of the same kind are one band with several victims.
func bands(faults []interval) []Band {
	var list []Band
	for _, f := range faults {
		from, to := f.from.Microseconds(), f.to.Microseconds()
		last := len(list) - 1
		if last < 0 || list[last].Kind != string(f.kind) || from > list[last].To || startsApart(f.kind, time.Duration(from-list[last].From)*time.Microsecond) {
			list = append(list, Band{From: from, To: to, Kind: string(f.kind)})
			last++
		}
		b := &list[last]
		b.To = max(b.To, to)
		if victim := cmp.Or(f.node, f.client); !slices.Contains(b.Victims, victim) {
			b.Victims = append(b.Victims, victim)
		}
	}
	return list
}

func nodeLane(name string, h experiment.History, faults []interval) Lane {
	l := Lane{Name: name, Spans: []Span{}}
	for _, f := range faults {
		if f.node != name {
			continue
		}
		state := cmp.Or(states[f.kind], stateSick)
		text := string(f.kind)
		if f.client != "" {
			text += ", for " + f.client
		}
		l.Spans = append(l.Spans, span(f.from, f.to, state, text))
		if f.kind == experiment.KillWiped || f.kind == experiment.ShutdownWiped {
			l.Spans = append(l.Spans, span(f.to, f.to, stateForgot, "restarted without data"))
		}
	}
	l.Spans = append(l.Spans, quarantines(name, h)...)
	return l
}

// quarantines returns the times in which clients ignored the node's vote. Overlapping ones of several clients are one
// span.
func quarantines(name string, h experiment.History) []Span {
	var list []Span
	for _, e := range h {
		if e.Kind != experiment.Quarantined || e.Node != name {
			continue
		}
		to := e.At + e.Remaining
		if e.Remaining < 0 { // until an operator opens the node, which the history does not record
			to = h[len(h)-1].At
		}
		next := span(e.At, to, stateQuarantined, "vote ignored by "+e.Client)
		last := len(list) - 1
		if last < 0 || list[last].To < next.From {
			list = append(list, next)
			continue
		}
		list[last].To = max(list[last].To, next.To)
		if !strings.Contains(list[last].Text, e.Client) {
			list[last].Text += ", " + e.Client
		}
	}
	return list
}

func clientLane(name string, locks map[string]int, h experiment.History, faults []interval) Lane {
	l := Lane{Name: name, Spans: []Span{}}
	for _, f := range faults {
		if f.stops(name) {
			l.Spans = append(l.Spans, span(f.from, f.to, stateStopped, string(f.kind)))
		} else if f.client == name && states[f.kind] == stateCut {
			l.Spans = append(l.Spans, span(f.from, f.to, stateCut, "from "+f.node))
		}
	}
	for _, e := range h {
		if e.Client == name && e.Kind == experiment.Noted {
			l.Spans = append(l.Spans, span(e.At, e.At, stateNoted, truncate(e.Data)))
		}
	}
	l.Spans = slices.Concat(l.Spans, leases(name, locks, h), unreleased(name, locks, h))
	slices.SortStableFunc(l.Spans, func(a, b Span) int { return cmp.Compare(a.From, b.From) })
	return l
}

// leases returns the states of a client's attempts and leases, except those of uncontended locks.
func leases(client string, locks map[string]int, h experiment.History) (list []Span) {
	type state struct {
		lease int
		name  string
	}
	since := make(map[state]time.Duration)
	for _, e := range h {
		if e.Client != client || e.Lease == 0 || isOwn(e.Name) {
			continue
		}
		add := func(from time.Duration, name, text string) {
			s := span(from, e.At, name, text)
			s.Lock = locks[e.Name]
			list = append(list, s)
		}
		end := func(name, text string) bool {
			from, is := since[state{e.Lease, name}]
			if delete(since, state{e.Lease, name}); is {
				add(from, name, text)
			}
			return is
		}
		switch e.Kind {
		case experiment.AcquireInvoked:
			since[state{e.Lease, stateWaiting}] = e.At
		case experiment.Refused:
			end(stateWaiting, e.Name+": "+truncate(e.Err))
		case experiment.Acquired:
			end(stateWaiting, e.Name)
			since[state{e.Lease, stateHolding}] = e.At
		case experiment.Jeopardized:
			since[state{e.Lease, stateJeopardy}] = e.At
		case experiment.Extended:
			end(stateJeopardy, e.Name)
		case experiment.Lost, experiment.ReleaseInvoked:
			held := end(stateHolding, e.Name)
			end(stateJeopardy, e.Name)
			if held && e.Kind == experiment.Lost {
				add(e.At, stateLost, e.Name+": "+truncate(e.Err))
			}
		}
	}
	return list
}

// unreleased returns the spans of a client's leases that were neither released nor lost. Such a lease is drawn as held until
// its last sign of life, and as unreleased until it expires, the client gets the lock again, or the history ends.
func unreleased(client string, locks map[string]int, h experiment.History) (list []Span) {
	type lease struct {
		name             string
		from, last, till time.Duration
	}
	open, latest := make(map[int]*lease), make(map[string]*lease)
	for _, e := range h {
		if e.Client != client {
			continue
		}
		if e.Kind == experiment.Acquired && !isOwn(e.Name) {
			if before := latest[e.Name]; before != nil {
				before.till = min(before.till, e.At)
			}
			open[e.Lease] = &lease{name: e.Name, from: e.At}
			latest[e.Name] = open[e.Lease]
		}
		l := open[e.Lease]
		if l == nil {
			continue
		}
		switch e.Kind {
		case experiment.Lost, experiment.ReleaseInvoked:
			delete(open, e.Lease)
		case experiment.Observed:
			if e.Held {
				l.last = e.At
			}
		case experiment.Acquired, experiment.Extended:
			if l.last, l.till = e.At, h[len(h)-1].At; e.Remaining > 0 {
				l.till = min(l.till, e.At+e.Remaining)
			}
		}
	}
	for _, number := range slices.Sorted(maps.Keys(open)) {
		l := open[number]
		for _, s := range []Span{span(l.last, max(l.last, l.till), stateUnreleased, l.name), span(l.from, max(l.from, l.last), stateHolding, l.name)} {
			s.Lock = locks[l.name]
			list = append(list, s)
		}
	}
	return list
}

// mostMarks limits the violations of one kind that are drawn.
const mostMarks = 1000

// marks returns the violations of the scenario's invariants about writes and tokens.
func marks(s experiment.Scenario, h experiment.History) (list []Mark) {
	for _, invariant := range s.Holds {
		if invariant.Name != judge.NoStaleWrites(0).Name && invariant.Name != judge.TokensIncrease.Name {
			continue
		}
		violations := invariant.Check(h)
		for _, v := range violations[:min(len(violations), mostMarks)] { // the second event is the write, or the later grant
			list = append(list, Mark{At: v.At.Microseconds(), Client: v.Events[1].Client, Invariant: v.Invariant, Text: truncate(v.Text)})
		}
	}
	return list
}

// truncate limits the length of a text.
func truncate(text string) string {
	const most = 120
	if len(text) > most {
		return strings.ToValidUTF8(text[:most], "") + "..."
	}
	return text
}

// overlaps returns the overlaps that the scenario's own invariant of exclusion finds, or else the usual one.
func overlaps(s experiment.Scenario, h experiment.History) []Overlap {
	exclusion := judge.MutualExclusion
	if i := slices.IndexFunc(s.Holds, func(i experiment.Invariant) bool { return i.Name == exclusion.Name }); i >= 0 {
		exclusion = s.Holds[i]
	}
	list := []Overlap{}
	for _, v := range exclusion.Check(h) {
		one, oneLast, other, otherLast := v.Events[0], v.Events[1], v.Events[2], v.Events[3]
		list = append(list, Overlap{
			From: other.At.Microseconds(), To: min(oneLast.At, otherLast.At).Microseconds(),
			Name: other.Name, One: one.Client, Other: other.Client,
		})
	}
	return list
}

// bucketSize is the period of one [Bucket].
const bucketSize = 250 * time.Millisecond

func buckets(list []soloAttempt) []Bucket {
	var found []Bucket
	for len(list) > 0 {
		at := list[0].at.Truncate(bucketSize)
		end := 0
		for end < len(list) && list[end].at < at+bucketSize {
			end++
		}
		p := newPhase("", list[:end])
		found = append(found, Bucket{
			At: at.Microseconds(), P50: p.P50.Microseconds(), P99: p.P99.Microseconds(), Failed: p.Attempts - p.Won,
		})
		list = list[end:]
	}
	return found
}
