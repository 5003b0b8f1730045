package demo

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
)

// A record collects the events of a demo for the display and the report. Times are measured from the start of the demo. The
// methods See, note and markUnresponsive lock mu themselves; callers of the other methods must hold mu while the demo runs.
type record struct {
	mu sync.Mutex
	// attemptStart holds, by worker number, when the worker's current attempt to acquire the lock began.
	attemptStart [workers + 1]time.Duration
	// last is each worker's latest period of holding the lock, by worker number.
	last [workers + 1]*hold
	// holds lists all periods in which a worker held the lock, in the order of acquisition.
	holds  []*hold
	faults []faultReport
	events []event

	longestWait      time.Duration
	renewals, losses int
	// intrusions counts the acquisitions that happened while another worker held the lock.
	intrusions int
}

// A hold is the time during which one worker had the lock: from the return of Acquire to the call of Release, or to the
// end of the lease's validity if that came first.
type hold struct {
	// worker is the worker's number, counted from 1, and votes is the number of nodes that granted the lock.
	worker, votes int
	// from and to bound the hold. Until the worker releases the lock, to is the time at which the lease expires.
	from, to time.Duration
	// active is true until the worker calls Release.
	active bool
	// released is true if the lease was still valid when the worker called Release.
	released bool
}

// An event is a line of the demo's output.
type event struct {
	at   time.Duration
	text string
}

// faultWords holds, for each kind of fault, the phrases that describe it and its mark in the node's lane.
var faultWords = map[experiment.FaultKind]struct {
	// kind is the value in JSON, and done the word for people.
	kind, done, effect, end string
	mark                    cli.Span
}{
	stopNode: {"stopped", "frozen", "does not reply", "is running again", cli.Yellow.Text("░")},
	killNode: {"killed", "killed", "refuses connections", "is restarted with its data", cli.Red.Text("×")},
}

func newRecord(plan experiment.Schedule) record {
	faults := make([]faultReport, len(plan))
	for i, f := range plan {
		faults[i] = faultReport{Kind: faultWords[f.Kind].kind, kind: f.Kind, number: f.Nodes[0] + 1}
	}
	return record{faults: faults}
}

// See records an event of the experiment. The harness calls it for every event.
func (r *record) See(e experiment.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	worker := 0
	if _, err := fmt.Sscanf(e.Client, "c%d", &worker); err != nil || worker > workers {
		r.seeFault(e)
		return
	}
	last := cmp.Or(r.last[worker], new(hold))
	switch e.Kind {
	case experiment.AcquireInvoked:
		r.attemptStart[worker] = e.At
	case experiment.Acquired:
		r.longestWait = max(r.longestWait, e.At-r.attemptStart[worker])
		if slices.ContainsFunc(r.holds, func(h *hold) bool { return h.active && h.to > e.At }) {
			r.intrusions++
			r.add(e.At, "worker %d acquired the lock while another worker held it", worker)
		}
		r.last[worker] = &hold{worker: worker, votes: e.Votes, from: e.At, to: e.At + e.Remaining, active: true}
		r.holds = append(r.holds, r.last[worker])
	case experiment.Extended:
		r.renewals++
		r.add(e.At, "worker %d renews its lease on %d of %d nodes", worker, e.Votes, NodeCount)
		last.votes, last.to = e.Votes, max(last.to, e.At+e.Remaining)
	case experiment.Lost:
		r.losses++
		r.add(e.At, "worker %d lost its lease: %s", worker, cli.Explain(errors.New(e.Err)))
	case experiment.ReleaseInvoked:
		last.to, last.active, last.released = min(last.to, e.At), false, e.Held
	}
}

// seeFault records that a fault began or ended. It ignores other events.
func (r *record) seeFault(e experiment.Event) {
	for i := range r.faults {
		f := &r.faults[i]
		if f.kind != e.Fault || experiment.NodeName(f.number-1) != e.Node || f.Back {
			continue
		}
		switch e.Kind {
		case experiment.FaultBegan:
			f.From = cli.Millis(e.At)
			r.add(e.At, "node %d is %s: it %s", f.number, faultWords[f.kind].done, faultWords[f.kind].effect)
		case experiment.FaultEnded:
			f.Back, f.To = true, cli.Millis(e.At)
			r.add(e.At, "node %d %s", f.number, faultWords[f.kind].end)
		}
		return
	}
}

// markUnresponsive records that node (counted from 1) failed to reply, which proves that its current fault took effect.
func (r *record) markUnresponsive(node int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.faults {
		if f := &r.faults[i]; f.number == node && f.From > 0 && !f.Back {
			f.Fired = true
		}
	}
}

// note adds a line to the events.
func (r *record) note(at time.Duration, format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.add(at, format, args...)
}

// add is like note, but the caller must hold mu.
func (r *record) add(at time.Duration, format string, args ...any) {
	r.events = append(r.events, event{at: at, text: fmt.Sprintf(format, args...)})
}

// handOvers returns the times from each release to the next acquisition. It skips lost leases, which were not released.
func (r *record) handOvers() (gaps []time.Duration) {
	for i, h := range r.holds {
		if i > 0 && r.holds[i-1].released {
			gaps = append(gaps, max(h.from-r.holds[i-1].to, 0))
		}
	}
	return gaps
}

// perWorker returns how often each worker got the lock.
func (r *record) perWorker() []int {
	count := make([]int, workers)
	for _, h := range r.holds {
		count[h.worker-1]++
	}
	return count
}
