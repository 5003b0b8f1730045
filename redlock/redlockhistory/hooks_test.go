package redlockhistory_test

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/trace"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlockhistory"
	"github.com/quorumlock/quorumlock/redlock/redlocktest"
)

// Two workers take turns, and one of them loses the lock in the end. Their lines tell all of it, and have no overlap.
func TestHooksWriteAHistory(t *testing.T) {
	var files [2]bytes.Buffer
	lost := make(chan redlock.LostEvent, 2)
	own := redlock.Hooks{Lost: func(e redlock.LostEvent) { lost <- e }}
	first := redlocktest.New(t, redlock.WithHooks(redlockhistory.Hooks(&files[0], "one", own)))
	second := first.Elsewhere(redlock.WithHooks(redlockhistory.Hooks(&files[1], "", redlock.Hooks{})))
	acquire := func(locker *redlock.Locker) *redlock.Lease {
		lease, err := locker.Acquire(t.Context(), "job")
		if err != nil {
			t.Fatal(err)
		}
		return lease
	}
	for range 3 {
		for _, locker := range []*redlock.Locker{first.Locker, second} {
			lease := acquire(locker)
			if err := lease.ExtendFor(t.Context(), 20*time.Second); err != nil {
				t.Fatal(err)
			}
			if err := lease.Release(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	lease := acquire(first.Locker)
	first.Lose("job")
	<-lost // the line was written before
	_ = lease.Release(t.Context())

	for event, want := range map[string][2]int{"granted": {4, 3}, "renewed": {3, 3}, "released": {3, 3}, "lost": {1, 0}} {
		for i := range files {
			if got := strings.Count(files[i].String(), `"event":"`+event+`"`); got != want[i] {
				t.Errorf("worker %d wrote %d lines of %q, want %d:\n%s", i, got, event, want[i], &files[i])
			}
		}
	}
	if len(lost) > 0 {
		t.Error("the own hook was called twice")
	}
	judged, err := trace.Read(0, trace.File{Name: "one.jsonl", Text: &files[0]}, trace.File{Name: "two.jsonl", Text: &files[1]})
	if err != nil {
		t.Fatal(err)
	}
	if findings := judged.Judge(); len(judged.Faults)+len(findings) > 0 || judged.Granted != 7 || judged.Clients != 2 {
		t.Errorf("%d granted to %d clients, faults %v, findings %v", judged.Granted, judged.Clients, judged.Faults, findings)
	}
}

// The release of a later lease can be reported before that of an earlier one, whose hooks are slow.
func TestALateHookIsWrittenWithTheTimeOfItsEvent(t *testing.T) {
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
