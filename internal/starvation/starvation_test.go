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
