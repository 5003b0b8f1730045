package redlockgocron

import (
	"testing"
	"time"
)

func TestTickList_AssignsTicksToRuns(t *testing.T) {
	const none = -1
	start := time.Date(2030, time.January, 1, 0, 0, 0, 0, time.UTC)
	type run struct{ at, tick int } // in seconds since start
	for name, runs := range map[string][]run{
		"runs on time":                       {{60, 60}, {121, 120}},
		"gocron has dropped a tick":          {{60, 60}, {180, 180}, {240, 240}},
		"queued runs":                        {{200, 180}, {210, 120}, {250, 240}, {255, 60}},
		"a queued run is over MaxDelay late": {{150, 120}, {370, 360}, {371, 300}, {372, 240}, {373, 180}, {374, none}},
		"a run between two ticks":            {{30, none}, {60, 60}, {90, none}},
		"the clock was set back":             {{58, 60}, {120, 120}, {121, none}},
	} {
		t.Run(name, func(t *testing.T) {
			ticks := newTickList(5*time.Minute, 30*time.Second)
			if err := ticks.IsValid("* * * * *", time.UTC, start); err != nil {
				t.Fatal(err)
			}
			for _, r := range runs {
				got := none
				if tick, found := ticks.take(start.Add(time.Duration(r.at) * time.Second)); found {
					got = int(tick.Sub(start).Seconds())
				}
				if got != r.tick {
					t.Errorf("the run at %ds got the tick %d, want %d", r.at, got, r.tick)
				}
			}
		})
	}
}
