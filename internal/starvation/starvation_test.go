package starvation

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestDetector_ReportsStarvationFromDelayUntilYieldsAreQuick(t *testing.T) {
	const quick, slow = time.Microsecond, delay
	for name, tc := range map[string]struct {
		late time.Duration
		// yields has the duration of the first yields. Later ones are quick.
		yields []time.Duration
		want   time.Duration
	}{
		"no delay":                     {delay - 1, nil, 0},
		"a delay with another cause":   {time.Second, nil, quickYields * quick},
		"slow yields":                  {delay, []time.Duration{slow, slow}, 2*slow + quickYields*quick},
		"quick yields among slow ones": {delay, []time.Duration{slow, quick, quick, slow}, 2*slow + (2+quickYields)*quick},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				yields := tc.yields
				d := Detector{yield: func() {
					next := quick
					if len(yields) > 0 {
						next, yields = yields[0], yields[1:]
					}
					time.Sleep(next)
				}}
				began := time.Now()
				d.Observe(tc.late)
				d.Observe(tc.late) // must not start a second goroutine
				if got := d.Starved(); got != (tc.want > 0) {
					t.Errorf("Starved() = %t after a delay of %v", got, tc.late)
				}
				d.watcher.Wait()
				if took := time.Since(began); took != tc.want || d.Starved() {
					t.Errorf("Starved() = %t after %v, want false after %v", d.Starved(), took, tc.want)
				}
			})
		})
	}
}

// A caller that keeps its processor makes yields slow. It must neither start the starvation, nor keep it going after its cause.
func TestDetector_IsNotFedByCallersThatKeepTheirProcessor(t *testing.T) {
	for name, tc := range map[string]struct{ busyFor, wantEndBy time.Duration }{
		"one slow reply":         {0, quickYields * time.Microsecond},
		"a process that is busy": {time.Second + delay, time.Second + 2*delay + pausePeriod},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(pauseLength)
				began, kept := time.Now(), false
				var d Detector
				d.yield = func() {
					for time.Sleep(time.Microsecond); d.MayKeepProcessor() && time.Since(began) < time.Minute; kept = true {
						time.Sleep(pauseLength / 2)
					}
					if time.Since(began) < tc.busyFor {
						time.Sleep(delay)
					}
				}
				d.Observe(delay)
				d.watcher.Wait()
				if took := time.Since(began); took > tc.wantEndBy || kept != (tc.busyFor > 0) || d.MayKeepProcessor() {
					t.Errorf("the starvation ended after %v, want at most %v; callers have kept their processor: %t", took, tc.wantEndBy, kept)
				}
			})
		})
	}
}

func TestDetector_CloseStopsGoroutineDuringStarvation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := Detector{yield: func() { time.Sleep(delay) }}
		d.Observe(delay)
		time.Sleep(time.Second)
		d.Close()
		if d.Observe(delay); d.Starved() {
			t.Error("Starved() = true after Close")
		}
	})
}
