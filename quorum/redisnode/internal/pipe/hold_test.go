package pipe

import "testing"

// A caller with a backlog, such as the scheduler of many leases, calls Batch again before the writer goroutine has had a
// turn. The requests of other callers must not have to wait for the end of that backlog.
func TestHold_DoesNotDelayFullBatch(t *testing.T) {
	p := &Pipe{hold: hold{batches: 1, until: start.Add(longestHold)}, timerAt: start} // timerAt keeps it from starting a timer
	pushed(t, &p.box, many(maxBatch-1)...)
	if !p.holds(start) {
		t.Error("a batch that still has room is not held back")
	}
	pushed(t, &p.box, "last")
	if p.holds(start) {
		t.Error("a full batch is held back")
	}
}
