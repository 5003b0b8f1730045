// Package timeline describes who held a lock during a server restart or a Sentinel failover. The program
// benchmarks/peers/timeline records the events, and the program benchmarks/publish draws them.
package timeline

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// The libraries in a recording.
const (
	Redsync    = "redsync"
	Quorumlock = "quorumlock"
)

// The clients of each library. First asks for the lock before Second does.
const (
	First  = "A"
	Second = "B"
)

// A Kind says what happened.
type Kind string

// Events of the server, and of a client.
const (
	Killed    Kind = "killed"
	Restarted Kind = "restarted"
	Promoted  Kind = "promoted"  // a replica has become the primary
	Announced Kind = "announced" // all Sentinels name the new primary

	Waiting  Kind = "waiting"  // the client has asked for the lock
	Acquired Kind = "acquired" // the client has entered the critical section
	Lost     Kind = "lost"     // the client has left the critical section because its library reported the lock as lost
	Released Kind = "released" // the client has left the critical section because its work is done
)

// An Event is something that happened to a client or, if Library is empty, to the server.
type Event struct {
	At      float64 `json:"at_seconds"`
	Library string  `json:"library,omitempty"`
	Client  string  `json:"client,omitempty"`
	Kind    Kind    `json:"event"`
}

// A Recording is one run. All events were timed by one clock, and are in chronological order.
type Recording struct {
	Machine measure.Machine `json:"machine"`
	TTL     float64         `json:"ttl_seconds"`
	Events  []Event         `json:"events"`
}

// Read reads a recording from a JSON file, and checks it.
func Read(path string) (r Recording, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return r, err
	}
	if err = json.Unmarshal(text, &r); err == nil {
		err = r.Check()
	}
	if err != nil {
		return r, fmt.Errorf("%s: %w", path, err)
	}
	return r, nil
}

// A Span is a period in seconds since the start.
type Span struct{ From, To float64 }

// Seconds returns the length of the span, or 0 if it ends before it begins.
func (s Span) Seconds() float64 { return max(s.To-s.From, 0) }

// find returns the time of the first event of one of the kinds.
func (r Recording) find(library, client string, kinds ...Kind) (at float64, found bool) {
	for _, e := range r.Events {
		if e.Library == library && e.Client == client && slices.Contains(kinds, e.Kind) {
			return e.At, true
		}
	}
	return 0, false
}

func (r Recording) span(library, client string, from Kind, to ...Kind) (s Span) {
	s.From, _ = r.find(library, client, from)
	s.To, _ = r.find(library, client, to...)
	return s
}

// Down returns when the server was not running. It is empty in a recording of a failover.
func (r Recording) Down() Span { return r.span("", "", Killed, Restarted) }

// Failover returns the time between the promotion and its announcement. It is empty in a recording of a restart.
func (r Recording) Failover() Span { return r.span("", "", Promoted, Announced) }

// Wait returns when a client waited for the lock.
func (r Recording) Wait(library, client string) Span {
	return r.span(library, client, Waiting, Acquired)
}

// Hold returns when a client was in the critical section.
func (r Recording) Hold(library, client string) Span {
	return r.span(library, client, Acquired, Lost, Released)
}

// HasLost reports whether a client left the critical section because its lock was lost.
func (r Recording) HasLost(library, client string) bool {
	_, lost := r.find(library, client, Lost)
	return lost
}

// Overlap returns when both clients of a library were in the critical section.
func (r Recording) Overlap(library string) Span {
	first, second := r.Hold(library, First), r.Hold(library, Second)
	return Span{max(first.From, second.From), min(first.To, second.To)}
}

// Pause returns the longest period in which a client of the library waited and no client was in the critical section.
func (r Recording) Pause(library string) Span {
	earlier, later := r.Hold(library, First), r.Hold(library, Second)
	if later.From < earlier.From {
		earlier, later = later, earlier
	}
	before, between := Span{r.Wait(library, First).From, earlier.From}, Span{earlier.To, later.From}
	if before.Seconds() > between.Seconds() {
		return before
	}
	return between
}

// End returns the time of the last event.
func (r Recording) End() float64 { return r.Events[len(r.Events)-1].At }

// Check returns an error unless the recording is complete, redsync had two holders, and quorumlock did not.
func (r Recording) Check() error {
	down := r.Down()
	for _, library := range []string{Redsync, Quorumlock} {
		first, second := r.Hold(library, First), r.Hold(library, Second)
		switch {
		case down.Seconds()+r.Failover().Seconds() == 0 || first.Seconds() == 0 || second.Seconds() == 0:
			return fmt.Errorf("incomplete recording: want a restart or a failover, and a hold by each client of %s", library)
		case down.Seconds() > 0 && (!r.HasLost(library, First) || first.From > down.From || first.To < down.From):
			return fmt.Errorf("inconclusive recording: client %s of %s did not lose its lock through the crash", First, library)
		}
	}
	if overlap := r.Overlap(Quorumlock).Seconds(); overlap > 0 {
		return fmt.Errorf("mutual exclusion violated: %s had two holders for %.3f s", Quorumlock, overlap)
	}
	if r.Overlap(Redsync).Seconds() == 0 {
		return fmt.Errorf("inconclusive recording: %s never had two holders", Redsync)
	}
	return nil
}
