package redlockhistory_test

import (
	"bytes"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/chaos/trace"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlockhistory"
	"github.com/quorumlock/quorumlock/redlock/redlocktest"
)

// Two workers alternate on one lock, and the first finally loses it. Their logs have a line for every event, and the judge
// finds no overlap.
func TestHooks_LogEveryEventForTheJudge(t *testing.T) {
	var files [2]bytes.Buffer
	lost := make(chan redlock.LostEvent, 2)
	own := redlock.Hooks{Lost: func(e redlock.LostEvent) { lost <- e }}
	first := redlocktest.New(t, redlock.WithHooks(redlockhistory.Hooks(&files[0], "one", own)))
	second := first.Elsewhere(redlock.WithHooks(redlockhistory.Hooks(&files[1], "", redlock.Hooks{})))
	acquire := func(locker *redlock.Locker) *redlock.Lease {
		lease, err := locker.Acquire(t.Context(), "job")
		testkit.Must(t, err)
		return lease
	}
	for range 3 {
		for _, locker := range []*redlock.Locker{first.Locker, second} {
			lease := acquire(locker)
			testkit.Must(t, lease.ExtendFor(t.Context(), 20*time.Second))
			testkit.Must(t, lease.Release(t.Context()))
		}
	}
	lease := acquire(first.Locker)
	first.Lose("job")
	<-lost // the caller's hook runs after the line has been written
	_ = lease.Release(t.Context())

	for event, want := range map[string][2]int{"granted": {4, 3}, "renewed": {3, 3}, "released": {3, 3}, "lost": {1, 0}} {
		for i := range files {
			if got := strings.Count(files[i].String(), `"event":"`+event+`"`); got != want[i] {
				t.Errorf("worker %d wrote %d lines of %q, want %d:\n%s", i, got, event, want[i], &files[i])
			}
		}
	}
	if len(lost) > 0 {
		t.Error("the caller's Lost hook was called twice, want once")
	}
	judged, err := trace.Read(0, trace.File{Name: "one.jsonl", Text: &files[0]}, trace.File{Name: "two.jsonl", Text: &files[1]})
	testkit.Must(t, err)
	if findings := judged.Judge(); len(judged.Faults)+len(findings) > 0 || judged.Granted != 7 || judged.Clients != 2 {
		t.Errorf("%d granted to %d clients, faults %v, findings %v", judged.Granted, judged.Clients, judged.Faults, findings)
	}
}

// Slow hooks can report events late and out of order, so each line must have the time of its event instead of the time of
// writing.
func TestHooks_LogTimeOfEventNotOfWrite(t *testing.T) {
	var file bytes.Buffer
	hooks := redlockhistory.Hooks(&file, "one", redlock.Hooks{Lost: func(redlock.LostEvent) {}})
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	hooks.Acquired(redlock.AcquiredEvent{Name: "job", Time: at})
	hooks.Resumed(redlock.ResumedEvent{Name: "job", Time: at})
	hooks.Released(redlock.ReleasedEvent{Name: "job", Time: at})
	hooks.Renewed(redlock.RenewedEvent{Name: "job", Time: at})
	hooks.Lost(redlock.LostEvent{Name: "job", Time: at})
	if n := strings.Count(file.String(), `"time":"2026-01-02T03:04:05Z"`); n != 5 {
		t.Errorf("%d of 5 lines have the time of their event:\n%s", n, &file)
	}
}

// Two writers hold the lock one after the other, and then three readers of two processes overlap. Whichever lines of this
// correct history are lost, the judge must not find a violation. A log that was rotated at any line must still pass.
func TestHooks_IncompleteLogsCauseNoFalseViolation(t *testing.T) {
	var log bytes.Buffer
	synctest.Test(t, func(t *testing.T) {
		out := &lockedWriter{out: &log}
		first := redlocktest.New(t, redlock.WithHooks(redlockhistory.Hooks(out, "one", redlock.Hooks{})))
		second := first.Elsewhere(redlock.WithHooks(redlockhistory.Hooks(out, "two", redlock.Hooks{})))
		acquire := func(locker *redlock.Locker, opts ...redlock.AcquireOption) *redlock.Lease {
			time.Sleep(100 * time.Millisecond)
			lease, err := locker.Acquire(t.Context(), "job", opts...)
			testkit.Must(t, err)
			return lease
		}
		release := func(leases ...*redlock.Lease) {
			for _, lease := range leases {
				time.Sleep(100 * time.Millisecond)
				testkit.Must(t, lease.Release(t.Context()))
			}
		}
		time.Sleep(time.Millisecond) // so that the timestamps have fractional seconds
		release(acquire(first.Locker))
		release(acquire(second))
		release(acquire(first.Locker, redlock.WithShared()), acquire(second, redlock.WithShared()), acquire(first.Locker, redlock.WithShared()))
	})
	lines := slices.Collect(strings.Lines(log.String()))
	verdict := func(lines []string) *trace.Verdict {
		judged, err := trace.Scan(0, trace.File{Name: "log", Text: strings.NewReader(strings.Join(lines, ""))})
		testkit.Must(t, err)
		return judged.Verdict(time.Time{})
	}
	if len(lines) != 10 {
		t.Fatalf("%d lines, want 10:\n%s", len(lines), &log)
	}
	for start := range lines {
		if v := verdict(lines[start:]); !v.OK() {
			t.Errorf("from line %d on: %+v", start+1, v)
		}
		for end := start + 1; end < len(lines); end++ {
			if v := verdict(slices.Concat(lines[:start], lines[end:])); v.Proven > 0 {
				t.Errorf("without lines %d to %d: %+v", start+1, end, v)
			}
		}
	}
}

// A lockedWriter lets the hooks of several Lockers share a buffer.
type lockedWriter struct {
	mu  sync.Mutex
	out *bytes.Buffer
}

func (w *lockedWriter) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.out.Write(line)
}
