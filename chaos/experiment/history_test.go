package experiment

import (
	"bytes"
	"errors"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"
)

// ticker returns a clock that advances by a millisecond each time it is read.
func ticker() func() time.Duration {
	var (
		mu  sync.Mutex
		now time.Duration
	)
	return func() time.Duration {
		mu.Lock()
		defer mu.Unlock()
		now += time.Millisecond
		return now
	}
}

func TestRecorder_StoresEventsInMemoryAndWritesThemToOutput(t *testing.T) {
	var out bytes.Buffer
	r := NewRecorder(ticker(), &out)
	r.Append(Event{At: time.Hour, Kind: AcquireInvoked, Client: "c1", Lease: 1, Name: "job"})
	r.Append(Event{Kind: Refused, Client: "c1", Lease: 1, Name: "job", Err: "held <by> another"})
	want := History{
		{At: 1 * time.Millisecond, Kind: AcquireInvoked, Client: "c1", Lease: 1, Name: "job"},
		{At: 2 * time.Millisecond, Kind: Refused, Client: "c1", Lease: 1, Name: "job", Err: "held <by> another"},
	}
	if got := r.History(); !reflect.DeepEqual(got, want) {
		t.Errorf("History = %+v, want %+v", got, want)
	}
	read, err := ReadHistory(&out)
	if err != nil || !reflect.DeepEqual(read, want) {
		t.Errorf("what was written reads as %+v, %v, want %+v", read, err, want)
	}
}

// A client may be paused between checking its lease and recording the result. If the check finds the lease valid, the event
// gets the time from before the check. A later timestamp would wrongly claim that the client held the lease during the
// pause. If the check finds the lease expired, the event gets the time from after the check.
func TestObserve_TimestampsValidLeaseBeforeCheckAndExpiredLeaseAfter(t *testing.T) {
	tests := map[string]struct {
		left time.Duration
		want Event
	}{
		"a valid lease has the time before the check":   {time.Second, Event{At: time.Millisecond, Held: true, Remaining: time.Second}},
		"an expired lease has the time after the check": {0, Event{At: time.Hour + 2*time.Millisecond}},
		"negative remaining time counts as expired":     {-time.Second, Event{At: time.Hour + 2*time.Millisecond}},
		"one remaining nanosecond counts as valid":      {1, Event{At: time.Millisecond, Held: true, Remaining: 1}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			var stopped time.Duration
			tick := ticker()
			r := NewRecorder(func() time.Duration { return tick() + stopped }, nil)
			r.Observe(Event{Kind: Observed}, func() time.Duration {
				stopped = time.Hour
				return tc.left
			})
			tc.want.Kind = Observed
			if got := r.History(); !reflect.DeepEqual(got, History{tc.want}) {
				t.Errorf("History = %+v, want %+v", got, tc.want)
			}
		})
	}
}

// An observation is sorted by the time at which the check began, even if other events are recorded during the check.
func TestHistory_IsSortedByTime(t *testing.T) {
	var out bytes.Buffer
	r := NewRecorder(ticker(), &out)
	r.Observe(Event{Kind: Observed}, func() time.Duration {
		r.Append(Event{Kind: Healed})
		return time.Second
	})
	read, err := ReadHistory(&out)
	if err != nil {
		t.Fatal(err)
	}
	for name, h := range map[string]History{"kept": r.History(), "written": read} {
		if len(h) != 2 || h[0].Kind != Observed || h[1].Kind != Healed {
			t.Errorf("%s: %+v, want observed, healed", name, h)
		}
	}
}

func TestRecorder_IsSafeForConcurrentUse(t *testing.T) {
	var (
		out  bytes.Buffer
		r    = NewRecorder(ticker(), &out)
		team sync.WaitGroup
	)
	for range 8 {
		team.Go(func() {
			for range 100 {
				r.Append(Event{Kind: Read})
				r.Observe(Event{Kind: Observed}, func() time.Duration { return 1 })
			}
		})
	}
	team.Wait()
	h := r.History()
	for i := range h[1:] {
		if h[i+1].At < h[i].At {
			t.Fatalf("event %d is at %v, after one at %v", i+1, h[i+1].At, h[i].At)
		}
	}
	if read, err := ReadHistory(&out); err != nil || len(read) != 1_600 || len(h) != 1_600 {
		t.Errorf("%d events kept and %d written (%v), want 1600", len(h), len(read), err)
	}
}

// fullWriter returns an error after some writes.
type fullWriter struct{ left int }

func (w *fullWriter) Write(p []byte) (int, error) {
	w.left--
	if w.left < 0 {
		return 0, errors.New("disk full")
	}
	return len(p), nil
}

func TestRecorder_ReportsFirstWriteError(t *testing.T) {
	r := NewRecorder(ticker(), &fullWriter{left: 1})
	r.Append(Event{Kind: Read})
	if err := r.Err(); err != nil {
		t.Errorf("Err = %v before anything failed", err)
	}
	r.Append(Event{Kind: Read})
	if err := r.Err(); err == nil || !strings.Contains(err.Error(), "disk full") {
		t.Errorf("Err = %v, want that the disk is full", err)
	}
	if got := len(r.History()); got != 2 {
		t.Errorf("%d events kept in memory after a write error, want 2", got)
	}
	if _, err := r.History().WriteTo(&fullWriter{left: 1}); err == nil {
		t.Error("WriteTo() = nil with a full disk, want an error")
	}
}

func TestReadHistory_RejectsMalformedLines(t *testing.T) {
	const good = `{"at":1,"kind":"read"}` + "\n"
	tests := map[string]struct{ text, want string }{
		"an unknown field":  {good + `{"at":2,"kind":"read","colour":"red"}`, `line 2 of the history: json: unknown field "colour"`},
		"no kind":           {good + good + `{"at":2}`, "line 3 of the history: the event has no kind"},
		"an empty line":     {good + "\n" + good, "line 2 of the history: it is empty"},
		"two on a line":     {`{"at":1,"kind":"read"}{"at":1,"kind":"read"}`, "line 1 of the history: something follows"},
		"trailing data":     {`{"at":1,"kind":"read"} x`, "line 1 of the history: something follows"},
		"a truncated line":  {good + `{"at":2,"ki`, "line 2 of the history: unexpected EOF"},
		"a negative time":   {`{"at":-5,"kind":"read"}`, "line 1 of the history: the event is 5ns before the run began"},
		"a wrong type":      {`{"at":"soon","kind":"read"}`, "line 1 of the history: json: cannot unmarshal"},
		"an oversized line": {good + strings.Repeat("x", maxLine+1), "line 2 of the history: bufio.Scanner: token too long"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			h, err := ReadHistory(strings.NewReader(tc.text))
			if err == nil || !strings.HasPrefix(err.Error(), tc.want) {
				t.Errorf("ReadHistory = %v, %v, want an error with %q", h, err, tc.want)
			}
		})
	}
}

func TestMergeHistories_SortsStablyByTime(t *testing.T) {
	a := History{{At: 1, Client: "a"}, {At: 3, Client: "a"}, {At: 3, Client: "aa"}}
	b := History{{At: 1, Client: "b"}, {At: 2, Client: "b"}, {At: 3, Client: "b"}}
	var order []string
	for _, e := range MergeHistories(a, b) {
		order = append(order, e.Client)
	}
	if got, want := strings.Join(order, " "), "a b b a aa b"; got != want {
		t.Errorf("order %s, want %s", got, want)
	}
	if a[1].At != 3 || b[1].At != 2 {
		t.Error("MergeHistories modified its arguments")
	}
}

func TestHash_IgnoresOnlyOrderOfSimultaneousEvents(t *testing.T) {
	a, b, c := Event{At: 1, Kind: Read}, Event{At: 1, Kind: Wrote}, Event{At: 2, Kind: Wrote}
	tests := map[string]struct {
		one, two History
		same     bool
	}{
		"the same":                             {History{a, c}, History{a, c}, true},
		"simultaneous events in another order": {History{a, b, c}, History{b, a, c}, true},
		"another time":                         {History{a, b}, History{a, c}, false},
		"another event":                        {History{a}, History{b}, false},
		"one event more":                       {History{a}, History{a, a}, false},
		"nothing":                              {nil, History{}, true},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			one, two := tc.one.Hash(), tc.two.Hash()
			if (one == two) != tc.same || len(one) != 64 {
				t.Errorf("hashes %s and %s, want them equal: %t", one, two, tc.same)
			}
		})
	}
}
