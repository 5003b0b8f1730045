package taskqueue

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A jobTable holds every entry that this process has, from the reply that delivers it until the server has its
// outcome.
//
// Invariants:
//   - each entry is in the table at most once;
//   - at most concurrency jobs run;
//   - waiting and running jobs together are at most concurrency plus the prefetch target;
//   - at most one suspect (a task that may be crashing its consumers) waits for a worker or runs. Other suspects are
//     released.
type jobTable struct {
	concurrency, prefetch int

	mu   sync.Mutex
	byID map[string]*job
	// byPhase counts the jobs in each phase.
	byPhase     [3]int
	averageTime average
	// averageSize is the estimated size of a job in bytes.
	averageSize int
	// lastProgress is when a job last started or finished.
	lastProgress time.Time
	// suspect is the one job that is allowed to run although it may be crashing its consumers, or nil; see
	// suspectDeliveries.
	suspect *job
	// suspectFinished is when the handler of a suspect last returned.
	suspectFinished time.Time
	// changed wakes the fetcher when there may be room for more jobs. The channel buffers one signal.
	changed chan struct{}
}

func newJobTable(concurrency, prefetch int) *jobTable {
	return &jobTable{
		concurrency: concurrency, prefetch: prefetch, averageSize: unknownSize,
		byID: make(map[string]*job), changed: make(chan struct{}, 1),
	}
}

// maxSettling is how many outcomes may be unreported before the Consumer stops fetching.
const maxSettling = 4096

const (
	// maxFetchBytes is the target limit on the bytes that one command fetches, and on the bytes of prefetched jobs.
	maxFetchBytes = 16 << 20
	// unknownSize is the job size that is assumed until the first job has arrived.
	unknownSize = 256 << 10
)

// noteSize updates averageSize from newly fetched jobs. The estimate rises at once, but one call never lowers it below a
// quarter of its previous value.
func (t *jobTable) noteSize(jobs []*job) {
	if len(jobs) == 0 {
		return
	}
	total := 0
	for _, j := range jobs {
		total += j.size
	}
	t.averageSize = max(total/len(jobs), t.averageSize/4, 1)
}

// capacity returns how many entries to fetch now. The window is the number of workers plus the prefetch target. While jobs
// wait for a worker, capacity returns 0 until half of the window is free, so that each command fetches many entries.
func (t *jobTable) capacity() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	window, fitting := t.concurrency, max(maxFetchBytes/t.averageSize, 1)
	if t.averageTime.known {
		window += min(prefetchTarget(t.averageTime.value, t.concurrency, t.prefetch), fitting)
	}
	free := min(window-t.byPhase[waiting]-t.byPhase[running], MaxCount)
	if free <= 0 || t.byPhase[settling] > maxSettling || t.byPhase[waiting] > 0 && free < (window+1)/2 {
		return 0
	}
	return min(free, fitting)
}

// stalled reports whether jobs are waiting while all workers have been busy for stallAfter without progress. If so, it
// raises averageTime, so that fewer jobs are prefetched.
func (t *jobTable) stalled(now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byPhase[waiting] == 0 || t.byPhase[running] < t.concurrency || now.Sub(t.lastProgress) < stallAfter {
		return false
	}
	t.averageTime.value = now.Sub(t.lastProgress)
	return true
}

// add adds jobs, and returns those that were not in the table yet.
func (t *jobTable) add(jobs []*job) []*job {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.noteSize(jobs)
	fresh := jobs[:0]
	for _, j := range jobs {
		if t.byID[j.attempt.ID] != nil {
			continue
		}
		t.byID[j.attempt.ID] = j
		t.byPhase[waiting]++
		if j.suspect && t.suspect == nil {
			t.suspect = j
		}
		fresh = append(fresh, j)
	}
	return fresh
}

// start marks a job as running. If this consumer has already lost the job's task, start returns the reason instead.
func (t *jobTable) start(j *job, cancel context.CancelCauseFunc) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if j.lost != nil {
		return j.lost
	}
	t.enter(j, running)
	t.lastProgress = time.Now()
	j.cancel = cancel
	if t.byPhase[waiting] == 0 {
		t.signal() // wake the fetcher: its last command may have fetched fewer jobs than there are workers
	}
	return nil
}

// finish moves a job to the settling phase, and records that its handler ran for the duration took.
func (t *jobTable) finish(j *job, took time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.enter(j, settling)
	j.cancel = nil
	t.averageTime.add(took)
	t.lastProgress = time.Now()
	if j == t.suspect {
		t.suspectFinished = t.lastProgress
	}
	t.signal()
}

// skip marks a job as settling although it did not run.
func (t *jobTable) skip(j *job) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.enter(j, settling)
	t.signal()
}

func (t *jobTable) enter(j *job, p phase) {
	t.byPhase[j.phase]--
	j.phase = p
	t.byPhase[p]++
}

// remove removes jobs from the table, after the server has recorded their outcomes or after they were lost.
func (t *jobTable) remove(jobs ...*job) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, j := range jobs {
		if t.byID[j.attempt.ID] != j {
			continue
		}
		delete(t.byID, j.attempt.ID)
		t.byPhase[j.phase]--
		if t.suspect == j {
			t.suspect = nil
		}
	}
	t.signal()
}

func (t *jobTable) signal() {
	select {
	case t.changed <- struct{}{}:
	default:
	}
}

// ids returns the IDs of all entries.
func (t *jobTable) ids() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Keys(t.byID))
}

// all returns all jobs.
func (t *jobTable) all() []*job {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.byID))
}

// suspectCapacity returns how many suspects (tasks that may be crashing their consumers) to fetch at most: 1 if the table
// has none, otherwise 0.
func (t *jobTable) suspectCapacity() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.suspect != nil {
		return 0
	}
	return 1
}

// suspectSettling reports whether the table's suspect has just finished, and only waits for the server to record its outcome.
// After stallAfter it returns false, because the server may keep rejecting that outcome.
func (t *jobTable) suspectSettling(now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.suspect != nil && t.suspect.phase == settling && now.Sub(t.suspectFinished) < stallAfter
}

// hasOtherSuspect reports whether j is a suspect (a task that may be crashing its consumers) and must not run because
// another suspect came first.
func (t *jobTable) hasOtherSuspect(j *job) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return j.suspect && t.suspect != j
}

// extended records the code that extend.lua returned for a job. If the job was extended, no other consumer can take it
// before until. lost is true if the server rejected the extension, with two exceptions. A deleted entry is not lost, because
// no other consumer can take it. A job that already has an outcome is not lost either, because reporting that outcome may
// have caused the rejection.
func (t *jobTable) extended(j *job, code int64, until clock.Instant) (lost bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch code {
	case codeDone:
		j.until = until
	case codeDeleted:
		j.deleted, j.until = true, clock.Forever
	default:
		return t.byID[j.attempt.ID] == j && j.phase != settling && !j.deleted
	}
	return false
}

// isExclusive reports whether the job's visibility timeout is certain not to have expired, so no other consumer can have the
// task.
func (t *jobTable) isExclusive(j *job, now clock.Instant) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return now.Before(j.until)
}

// markLost marks a job as lost, cancels its context, and calls report. It does nothing if the job is already lost. report
// runs under t.mu, so that the loss is reported before the job's outcome; report must not block.
func (t *jobTable) markLost(j *job, cause error, report func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if j.lost != nil {
		return
	}
	j.lost = cause
	if j.cancel != nil {
		j.cancel(cause)
	}
	report()
}

// wasDeleted reports whether the job's entry was deleted from the stream, so that no other consumer can take it any more.
func (t *jobTable) wasDeleted(j *job) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return j.deleted
}

// expired returns the jobs whose visibility timeout may have expired, and the earliest deadline of the remaining jobs.
func (t *jobTable) expired(now clock.Instant) (expired []*job, next clock.Instant) {
	t.mu.Lock()
	defer t.mu.Unlock()
	next = clock.Forever
	for _, j := range t.byID {
		switch {
		case j.lost != nil:
		case !now.Before(j.until):
			expired = append(expired, j)
		default:
			next = min(next, j.until)
		}
	}
	return expired, next
}
