package trace_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/trace"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlockhistory"
)

// The kinds of locks in generated histories.
const (
	exclusiveLock = "exclusive"
	fencedLock    = "fenced"
	readWriteLock = "read-write"
	semaphoreLock = "semaphore"
	resumedLock   = "resumed"
)

var lockKinds = []string{exclusiveLock, fencedLock, readWriteLock, semaphoreLock, resumedLock}

// A trueLease is a lease as it really happened, regardless of what the damaged log says.
type trueLease struct {
	lock, client    string
	id, token       uint64
	from, to        time.Time
	permits         int
	shared, resumed bool
}

// A logLine is one event of a trueLease, with the damage that it has suffered.
type logLine struct {
	lease     *trueLease
	event     string
	at        time.Time
	dropped   bool
	truncated bool
	spelling  int           // selects how "shared" and "permits" are written
	step      time.Duration // is added to the local time
}

// trueHistory returns the lines of a lock in the order of time. In each round, as many clients hold the lock as its kind allows.
// With overlap, one more client holds it in one round.
func trueHistory(rng *rand.Rand, lock, kind string, overlap bool) (lines []*logLine) {
	const rounds = 12
	at, planted, id := time.Date(2026, 10, 25, 2, 30, 0, 0, time.UTC), rng.IntN(rounds), uint64(0)
	jitter := func() time.Duration { return time.Duration(1+rng.IntN(400)) * time.Millisecond }
	for round := range rounds {
		holders, shared, permits := 1, kind == readWriteLock && rng.IntN(3) > 0, 0
		if kind == semaphoreLock {
			holders, permits = 2, 2
		} else if shared {
			holders = 3
		}
		intruder := -1
		if overlap && round == planted {
			intruder, holders = holders, holders+1
		}
		for i, client := range rng.Perm(4)[:holders] {
			id++
			l := &trueLease{
				lock: lock, client: fmt.Sprint("worker-", client), id: id, from: at.Add(jitter()), to: at.Add(3*time.Second + jitter()),
				permits: permits, shared: shared && i != intruder, resumed: kind == resumedLock && round%2 == 1,
			}
			if kind == fencedLock {
				l.token = id
			}
			lines = append(lines, &logLine{lease: l, event: map[bool]string{false: "granted", true: "resumed"}[l.resumed], at: l.from})
			for n := range rng.IntN(3) {
				event := []string{"valid", "renewed", "written"}[rng.IntN(3)]
				lines = append(lines, &logLine{lease: l, event: event, at: at.Add(time.Duration(n+1)*time.Second + jitter())})
			}
			lines = append(lines, &logLine{lease: l, event: "released", at: l.to})
		}
		at = at.Add(4 * time.Second)
	}
	slices.SortStableFunc(lines, func(a, b *logLine) int { return a.at.Compare(b.at) })
	return lines
}

// damages are the ways in which the lines of one lock are damaged.
var damages = map[string]func(*rand.Rand, []*logLine){
	"drop": func(rng *rand.Rand, lines []*logLine) {
		for range 1 + rng.IntN(len(lines)/3) {
			lines[rng.IntN(len(lines))].dropped = true
		}
	},
	"cut": func(rng *rand.Rand, lines []*logLine) { // at the same time in all files, or at another time in each
		cuts, common := make(map[string]int), rng.IntN(len(lines)/2)*rng.IntN(2)
		for i, l := range lines {
			cuts[l.lease.client] = cmp.Or(common, cuts[l.lease.client], 1+rng.IntN(len(lines)/2))
			l.dropped = i < cuts[l.lease.client]
		}
	},
	"sample": func(rng *rand.Rand, lines []*logLine) { // as zap's sampler does, keep the first lines of each period, and then every nth line
		first, nth, counts := 2+rng.IntN(4), 3+rng.IntN(5), make(map[string]int)
		for _, l := range lines {
			key := fmt.Sprint(l.lease.client, l.at.Unix()/24)
			counts[key]++
			l.dropped = counts[key] > first && (counts[key]-first)%nth != 0
		}
	},
	"truncate": func(rng *rand.Rand, lines []*logLine) {
		for range 1 + rng.IntN(len(lines)/3) {
			lines[rng.IntN(len(lines))].truncated = true
		}
	},
	"spell": func(rng *rand.Rand, lines []*logLine) {
		for _, l := range lines {
			l.spelling = rng.IntN(len(spellings))
		}
	},
	"step": func(rng *rand.Rand, lines []*logLine) { // the logged local time steps back by some seconds, as if daylight saving time had ended during an idle hour
		step := -time.Duration(2+rng.IntN(30)) * time.Second
		quiet := lines[0].at.Truncate(time.Minute).Add(time.Duration(1+rng.IntN(11)) * 4 * time.Second)
		for _, l := range lines {
			if l.at.After(quiet) {
				l.step = step
			}
		}
	},
}

// spellings are the values of "shared" for a reader, and of "permits" for two permits.
var spellings = [][2]string{{"true", "2"}, {"1", "2.0"}, {`"True"`, `"2"`}, {`"on"`, `"two"`}, {`{"value":true}`, "[2]"}}

// foreignLine formats a line as a program without lease IDs does, in local time.
func foreignLine(l *logLine) string {
	text := fmt.Sprintf(`{"time":%q,"client":%q,"lock":%q,"event":%q`, l.at.Add(l.step).Format("2006-01-02 15:04:05.000"), l.lease.client, l.lease.lock, l.event)
	if l.at.Equal(l.lease.from) {
		if l.lease.shared {
			text += `,"shared":` + spellings[l.spelling][0]
		}
		if l.lease.permits > 0 {
			text += `,"permits":` + spellings[l.spelling][1]
		}
		if l.lease.token > 0 {
			text += fmt.Sprintf(`,"token":%d`, l.lease.token)
		}
	}
	return text + "}"
}

// ownLines returns a function that formats a line with package redlockhistory, which logs UTC and has only some of the
// events.
func ownLines() func(*logLine) string {
	var out strings.Builder
	hooks := make(map[string]redlock.Hooks)
	return func(l *logLine) string {
		own := l.lease
		if _, known := hooks[own.client]; !known {
			hooks[own.client] = redlockhistory.Hooks(&out, own.client, redlock.Hooks{})
		}
		out.Reset()
		switch h := hooks[own.client]; l.event {
		case "granted":
			h.Acquired(redlock.AcquiredEvent{Name: own.lock, Time: l.at, Token: own.token, Shared: own.shared, LeaseID: own.id})
		case "resumed":
			h.Resumed(redlock.ResumedEvent{Name: own.lock, Time: l.at, LeaseID: own.id})
		case "released":
			h.Released(redlock.ReleasedEvent{Name: own.lock, Time: l.at, LeaseID: own.id, Shared: own.shared, Began: own.from})
		default:
			h.Renewed(redlock.RenewedEvent{Name: own.lock, Time: l.at, LeaseID: own.id, Shared: own.shared, Began: own.from})
		}
		return strings.TrimSpace(out.String())
	}
}

// A logStyle says how the lines of a history reach their files.
type logStyle struct{ own, oneFile bool }

func (s logStyle) fileOf(l *logLine) string {
	if s.oneFile {
		return "all"
	}
	return l.lease.client
}

// verdict returns "ok", "BROKEN" or "CANNOT TELL" for the lines of all locks.
func (s logStyle) verdict(t *testing.T, locks ...[]*logLine) string {
	t.Helper()
	format, files, lines := foreignLine, make(map[string]string), slices.Concat(locks...)
	if s.own {
		format = ownLines()
	}
	slices.SortStableFunc(lines, func(a, b *logLine) int { return a.at.Compare(b.at) })
	for _, l := range lines {
		if l.dropped {
			continue
		}
		text, name := format(l), s.fileOf(l)
		if l.truncated {
			text = text[:strings.Index(text, l.lease.lock)+len(l.lease.lock)+2]
		}
		files[name] += text + "\n"
	}
	var texts []string
	for _, name := range slices.Sorted(maps.Keys(files)) {
		texts = append(texts, files[name])
	}
	return outcome(scan(t, texts...).Verdict(time.Time{}))
}

func outcome(v *trace.Verdict) string {
	switch {
	case v.Proven > 0:
		return "BROKEN"
	case v.OK():
		return "ok"
	}
	return "CANNOT TELL"
}

// hidesDamage reports whether the damage is undetectable, because the damaged lines could also be the complete log of a
// different history. That happens in two cases. First, missing lines can make two leases of a client look like one lease.
// Second, the clock can step back without any timestamp in a file being earlier than the one before it. The first case is
// still detectable if a client appears to end one lease twice, because that proves that the log loses lines.
func (s logStyle) hidesDamage(lines []*logLine) bool {
	var (
		current                      = make(map[string]*trueLease)
		ended                        = make(map[string]bool)
		readers                      = make(map[string]int) // shared leases without an end; a client may hold several
		latest                       = make(map[string]time.Time)
		merged, losses, steps, shown bool
	)
	for _, l := range lines {
		if l.dropped {
			continue
		}
		client, local := l.lease.client, l.at.Add(l.step)
		steps, shown = steps || l.step != 0, shown || local.Add(20*time.Millisecond).Before(latest[s.fileOf(l)])
		latest[s.fileOf(l)] = local
		switch {
		case l.at.Equal(l.lease.from):
			if current[client], ended[client] = l.lease, false; l.lease.shared {
				readers[client]++
			} else {
				readers[client] = 0
			}
		case current[client] == nil:
			current[client] = l.lease
		case ended[client] && readers[client] == 0 && l.event != "written":
			losses = true
		case current[client] != l.lease:
			merged = true
		}
		if l.event == "released" {
			ended[client], readers[client] = true, max(readers[client]-1, 0)
		}
	}
	return merged && !losses || steps && !shown
}

// The test generates random lock histories and damages their logs, for example by dropping or truncating lines. If the
// damage is detectable, a correct history must never get the verdict BROKEN. A history with two overlapping holders must
// never get the verdict ok because some lines are unreadable. With -v, the test prints how often each verdict occurs.
func TestVerdict_DamagedLogsCauseNoFalseResult(t *testing.T) {
	seeds := uint64(1000)
	if testing.Short() {
		seeds = 60
	}
	counts, names := make(map[string]int), slices.Sorted(maps.Keys(damages))
	for seed := range seeds {
		rng := rand.New(rand.NewPCG(seed, 7))
		kind, damage := lockKinds[rng.IntN(len(lockKinds))], names[rng.IntN(len(names))]
		// In redlockhistory, each permit of a semaphore is an exclusive lock.
		style := logStyle{own: rng.IntN(3) == 0 && kind != semaphoreLock, oneFile: rng.IntN(2) == 0}
		check := func(what, got string, allowed ...string) {
			if counts[what+": "+got]++; !slices.Contains(allowed, got) {
				t.Errorf("seed %d (%s, %s, %+v): %s: %s, want one of %q", seed, kind, damage, style, what, got, allowed)
			}
		}
		correct, overlapping, other := trueHistory(rng, "job", kind, false), trueHistory(rng, "job", kind, true), trueHistory(rng, "other", kind, false)
		check("complete and correct", style.verdict(t, correct), "ok")
		check("complete with an overlap", style.verdict(t, overlapping), "BROKEN")

		damages[damage](rng, other)
		if damage == "step" && !style.own && !style.oneFile {
			// If the time steps back once in a file, the clock of that file's writer may have been changed. The order of
			// events in different files is then unknown, so CANNOT TELL is acceptable.
			check("overlap between files, local time steps in another lock", style.verdict(t, overlapping, other), "BROKEN", "CANNOT TELL")
		} else {
			check("overlap, another lock damaged", style.verdict(t, overlapping, other), "BROKEN")
		}

		damages[damage](rng, correct)
		switch got := style.verdict(t, correct); {
		case style.own && damage == "cut":
			check("correct, redlockhistory, rotated", got, "ok")
		case style.own:
			check("correct, redlockhistory, other damage", got, "ok", "CANNOT TELL")
		case style.hidesDamage(correct):
			check("correct, hidden damage", got, "ok", "CANNOT TELL", "BROKEN")
		default:
			check("correct, visible or harmless damage", got, "ok", "CANNOT TELL")
		}

		if damages[damage](rng, overlapping); damage == "truncate" || damage == "spell" {
			check("overlap, unreadable lines or values", style.verdict(t, overlapping), "BROKEN", "CANNOT TELL")
		}
	}
	for _, what := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%4d %s", counts[what], what)
	}
}
