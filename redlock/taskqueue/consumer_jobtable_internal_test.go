package taskqueue

import (
	"fmt"
	"testing"
)

// The first fetch asks for fewer tasks than there are workers, because the size of the tasks is not known yet. The remaining
// workers must get tasks as soon as the first batch has started, without waiting for a task to finish.
func TestJobTable_FetchesForIdleWorkersOnceFirstBatchStarts(t *testing.T) {
	const workers = 100
	table := newJobTable(workers, 0)
	var jobs []*job
	for i := range table.capacity() {
		jobs = append(jobs, &job{attempt: Attempt{ID: fmt.Sprint(i)}, size: 10})
	}
	for _, j := range table.add(jobs) {
		if table.capacity() > 0 {
			t.Fatal("capacity() > 0 while fetched tasks still wait for a worker, want 0")
		}
		_ = table.start(j, nil)
	}
	select {
	case <-table.changed:
	default:
		t.Errorf("the table did not signal a change after the last task started, although %d of %d workers are idle", workers-len(jobs), workers)
	}
	if got := len(jobs) + table.capacity(); got != workers {
		t.Errorf("room for %d tasks, want %d", got, workers)
	}
}

// A suspect is a task that may crash its consumer, and a consumer runs only one suspect at a time. Here the consumer runs
// one suspect and gives a second one back to the queue. Giving that one back must not allow a third suspect to start while
// the first still runs.
func TestJobTable_RunsOneCrashSuspectTaskAtATimeEvenAfterReleasingAnother(t *testing.T) {
	table := newJobTable(10, 0)
	suspect := func(id string) *job { return newJob(Attempt{ID: id, Deliveries: suspectDeliveries}, nil) }
	first, second, third := suspect("1-0"), suspect("2-0"), suspect("3-0")
	table.add([]*job{first, second})
	if table.hasOtherSuspect(first) || !table.hasOtherSuspect(second) {
		t.Fatal("want the first suspect to run, and the second to be given back")
	}
	_ = table.start(first, nil)
	table.skip(second)
	table.remove(second)
	if table.add([]*job{third}); !table.hasOtherSuspect(third) || table.suspectCapacity() != 0 {
		t.Error("a third suspect is admitted while the first one runs")
	}
	table.remove(first, third)
	if table.suspectCapacity() != 1 {
		t.Error("suspectCapacity() != 1 after all suspects were removed")
	}
}

// When a consumer extends the visibility timeout of a task that it has just finished, the server may no longer have the
// task, because the outcome is already stored. The consumer must not report such a task as lost.
func TestJobTable_FinishedTaskIsNotReportedAsLost(t *testing.T) {
	t.Parallel()
	table := newJobTable(1, 0)
	j := newJob(Attempt{ID: "1-0"}, nil)
	table.add([]*job{j})
	_ = table.start(j, nil)
	if !table.extended(j, codeLost, 0) {
		t.Error("extended() = false for a running task that the server no longer has, want it reported as lost")
	}
	table.finish(j, 0)
	if table.extended(j, codeLost, 0) {
		t.Error("extended() = true for a finished task, want it not reported as lost")
	}
}
