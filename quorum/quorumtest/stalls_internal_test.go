package quorumtest

import (
	"testing"
	"time"
)

// A failureRecorder is a test that records a failure instead of failing.
type failureRecorder struct {
	testing.TB
	failed bool
}

func (r *failureRecorder) Error(...any) { r.failed = true }
func (r *failureRecorder) Failed() bool { return r.failed }

func TestStallWatch_RepeatsTrialOnlyIfStallExplainsFailure(t *testing.T) {
	const (
		maxRepeats = 2
		// brief is the length of the stall that this test causes. endless is longer than any real stall, even on a busy
		// machine.
		brief, endless = 20 * time.Millisecond, time.Hour
	)
	for name, tc := range map[string]struct {
		// misses lists the timing failures of each run. Each is given as the length of a stall that would explain it.
		misses        [][]time.Duration
		alreadyFailed bool
		wantRuns      int
		wantFailure   bool
	}{
		"no miss":                          {wantRuns: 1},
		"the stall explains the miss":      {misses: [][]time.Duration{{brief}}, wantRuns: 2},
		"the stall is too short":           {misses: [][]time.Duration{{endless}}, wantRuns: 1, wantFailure: true},
		"the stall explains only one miss": {misses: [][]time.Duration{{endless, brief}}, wantRuns: 1, wantFailure: true},
		"the test has failed otherwise":    {misses: [][]time.Duration{{brief}}, alreadyFailed: true, wantRuns: 1, wantFailure: true},
		"every run misses":                 {misses: [][]time.Duration{{brief}, {brief}, {brief}}, wantRuns: 3, wantFailure: true},
	} {
		t.Run(name, func(t *testing.T) {
			w, test, runs := WatchStalls(t), &failureRecorder{TB: t, failed: tc.alreadyFailed}, 0
			w.Run(test, maxRepeats, func(trial *Trial) {
				runs++
				if trial.Repeats >= len(tc.misses) {
					return
				}
				stallServer(t, w, brief)
				for _, stall := range tc.misses[trial.Repeats] {
					trial.Miss(stall, "too late")
				}
			})
			if runs != tc.wantRuns || test.failed != tc.wantFailure {
				t.Errorf("%d runs, failed: %t; want %d runs, failed: %t", runs, test.failed, tc.wantRuns, tc.wantFailure)
			}
		})
	}
}

// stallServer pauses the watch's server until the current sample is late by d.
func stallServer(t *testing.T, w *StallWatch, d time.Duration) {
	if err := w.server.Pause(); err != nil {
		t.Fatal(err)
	}
	for late := time.Duration(0); late < d; time.Sleep(time.Millisecond) {
		w.mu.Lock()
		late = time.Since(w.due)
		w.mu.Unlock()
	}
	if err := w.server.Resume(); err != nil {
		t.Fatal(err)
	}
}
