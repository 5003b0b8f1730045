package pipe

import "testing"

// A caller with a backlog, such as the scheduler of many leases, calls Batch again before the writer goroutine has had a
// turn. The requests of other callers must not have to wait for the end of that backlog.
func TestHold_DoesNotDelayFullBatch(t *testing.T) {
	p := &Pipe{buffering: buffering{batches: 1, until: start.Add(longestBuffering)}, timerAt: start} // timerAt keeps it from starting a timer
	pushed(t, &p.box, many(maxBatch-1)...)
	if !p.buffers(start) {
		t.Error("a batch that still has room is not held back")
	}
	pushed(t, &p.box, "last")
	if p.buffers(start) {
		t.Error("a full batch is held back")
	}
}
