package experiment

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/redlock/safetext"
)

// A Recorder records the events of a run. Its methods may be called from several goroutines.
type Recorder struct {
	now func() time.Duration

	// data guards what the clients share. It is held until an access is recorded, so the history has them in their order.
	data      sync.Mutex
	registers map[string]register // by the name of their lock
	versions  map[string]int      // of the keys in the source behind the caches

	mu       sync.Mutex
	events   History
	out      io.Writer
	err      error
	reactive []func(Event) bool
}

// NewRecorder returns a Recorder that uses now as the run's clock, usually [Cluster].Now, and writes each event to
// out immediately, as a line of JSON. If out is nil, it only keeps them in memory.
func NewRecorder(now func() time.Duration, out io.Writer) *Recorder {
	return &Recorder{now: now, out: out, registers: make(map[string]register), versions: make(map[string]int)}
}

// Append records an event with the current time, which replaces event.At.
func (r *Recorder) Append(event Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	event.At = r.now()
	r.add(event)
}

// Observe checks how long a lease is still valid, and records the result in an event, such as [Observed], [Extended] or
// [ReleaseInvoked]. It sets Held and Remaining, and reports whether the lease was valid.
//
// If the lease is valid, the event gets the time before the check. Otherwise, a client that stalls between the check and
// the recording would seem to have held the lease meanwhile. If the lease is no longer valid, the event gets the time after
// the check. An extension with no time left by then is recorded as Observed.
func (r *Recorder) Observe(event Event, remaining func() time.Duration) bool {
	asked := r.now()
	event.Remaining = max(remaining(), 0)
	event.Held = event.Remaining > 0
	r.mu.Lock()
	defer r.mu.Unlock()
	if event.At = asked; !event.Held {
		event.At = r.now()
		if event.Kind == Extended {
			event.Kind = Observed
		}
	}
	r.add(event)
	return event.Held
}

// add records an event as it is. The caller holds mu.
func (r *Recorder) add(event Event) {
	r.events = append(r.events, event)
	r.reactive = slices.DeleteFunc(r.reactive, func(react func(Event) bool) bool { return react(event) })
	if r.out == nil || r.err != nil {
		return
	}
	if _, err := r.out.Write(line(event)); err != nil {
		r.err = fmt.Errorf("writing the history: %w", err)
	}
}

// Adopt records an event from another process, and keeps the event's time, which must be from the same clock.
func (r *Recorder) Adopt(event Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.add(event)
}

// react calls f for every later event until it returns true. f must not block, and must not call the Recorder.
func (r *Recorder) react(f func(Event) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reactive = append(r.reactive, f)
}

// Next returns a channel that receives the first later event for which wanted returns true. wanted must not block, and must
// not call the Recorder.
func (r *Recorder) Next(wanted func(Event) bool) <-chan Event {
	found := make(chan Event, 1)
	r.react(func(e Event) bool {
		if !wanted(e) {
			return false
		}
		found <- e
		return true
	})
	return found
}

// History returns the events recorded so far, ordered by time.
func (r *Recorder) History() History {
	r.mu.Lock()
	defer r.mu.Unlock()
	return MergeHistories(r.events)
}

// Err returns the first error while writing the history. Nothing is written after it.
func (r *Recorder) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err
}

// MergeHistories merges histories that several processes recorded on the same clock. Events with the same time keep
// the order of the arguments.
func MergeHistories(parts ...History) History {
	merged := slices.Concat(parts...)
	slices.SortStableFunc(merged, func(a, b Event) int { return cmp.Compare(a.At, b.At) })
	return merged
}

// line returns the event as a line of JSON.
func line(event Event) []byte {
	text, err := json.Marshal(event)
	if err != nil {
		panic(err) // strings and numbers can always be encoded
	}
	return append(safetext.EscapeJSON(text), '\n')
}

// WriteTo writes the history as lines of JSON, which [ReadHistory] reads.
func (h History) WriteTo(w io.Writer) (int64, error) {
	var written int64
	for _, event := range h {
		n, err := w.Write(line(event))
		written += int64(n)
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// Hash identifies what happened in a run: two runs with the same events have the same hash. It ignores the order of events
// with the same time, which depends on the scheduler, and error texts, which may list simultaneous causes in any
// order.
func (h History) Hash() string {
	lines, from := make([][]byte, len(h)), 0
	for i, event := range h {
		event.Err = ""
		lines[i] = line(event)
		if to := i + 1; to == len(h) || h[to].At != event.At {
			slices.SortFunc(lines[from:to], bytes.Compare)
			from = to
		}
	}
	sum := sha256.Sum256(bytes.Join(lines, nil))
	return hex.EncodeToString(sum[:])
}

// maxLine is the maximum length of a line that ReadHistory accepts.
const maxLine = 1 << 20

// ReadHistory reads lines of JSON, as written by a [Recorder], and returns them ordered by time. An unknown field or
// an invalid line is an error that names the line, because a check might miss the event that matters.
func ReadHistory(r io.Reader) (History, error) {
	var (
		history History
		lines   = bufio.NewScanner(r)
		number  = 0
	)
	lines.Buffer(nil, maxLine)
	for lines.Scan() {
		number++
		event, err := ParseEvent(lines.Bytes())
		if err != nil {
			return nil, fmt.Errorf("line %d of the history: %w", number, err)
		}
		history = append(history, event)
	}
	if err := lines.Err(); err != nil {
		return nil, fmt.Errorf("line %d of the history: %w", number+1, err)
	}
	return MergeHistories(history), nil
}

// ParseEvent reads one line of a history.
func ParseEvent(text []byte) (Event, error) {
	var event Event
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&event); err != nil {
		if errors.Is(err, io.EOF) {
			return Event{}, errors.New("it is empty")
		}
		return Event{}, err
	}
	switch _, err := decoder.Token(); {
	case !errors.Is(err, io.EOF):
		return Event{}, errors.New("something follows the event")
	case event.Kind == "":
		return Event{}, errors.New("the event has no kind")
	case event.At < 0:
		return Event{}, fmt.Errorf("the event is %v before the run began", -event.At)
	}
	return event, nil
}
