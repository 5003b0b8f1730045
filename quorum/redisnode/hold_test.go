package redisnode

import "testing"

// A caller with a backlog, such as the scheduler of many leases, calls Batch again before the writer goroutine has had a
// turn. The requests of other callers must not have to wait for the end of that backlog.
func TestHold_DoesNotDelayFullBatch(t *testing.T) {
	n := &Node{hold: hold{batches: 1, until: start.Add(longestHold)}, timerAt: start} // timerAt keeps it from starting a timer
	pushed(t, &n.box, many(maxBatch-1)...)
	if !n.holds(start) {
		t.Error("a batch that still has room is not held back")
	}
	pushed(t, &n.box, "last")
	if n.holds(start) {
		t.Error("a full batch is held back")
	}
}
