package taskqueue

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A leader detects that a schedule has changed by comparing digests, so different schedules must have different digests.
func TestDigest_DiffersBetweenSchedules(t *testing.T) {
	seen := make(map[string]string)
	add := func(name string, s Schedule) {
		t.Helper()
		if other := seen[digest(s)]; other != "" {
			t.Errorf("%s has the digest of %s", name, other)
		}
		seen[digest(s)] = name
	}
	for _, every := range []time.Duration{10 * time.Millisecond, 20 * time.Second, time.Minute, time.Hour, 24 * time.Hour, 48 * time.Hour} {
		add(every.String(), Every(every))
	}
	for _, line := range []string{
		"0 2 * * *", "0 3 * * *", "30 2 * * *", "* 2 * * *", "0 2,14 * * *", "0 2 * * 1-5", "0 2 1 * *", "0 2 1,15 * *", "0 0 1 1 *", "0 0 1 7 *",
		"0 0 29 2 *", "*/5 8-17 * * *", "*/5 8-18 * * *", "0 * * 6 *",
	} {
		s, err := Cron(line, nil)
		testkit.Must(t, err)
		add(line, s)
	}
	if place, err := time.LoadLocation("Europe/London"); err == nil {
		s, _ := Cron("0 2 * * *", place)
		add("0 2 * * * in London", s)
	}
}

func TestCron_RejectsInvalidExpressions(t *testing.T) {
	for _, line := range []string{"", "* * * *", "60 * * * *", "* * 0 * *", "* * * 13 *", "* * * * 8", "a * * * *", "5-1 * * * *", "*/0 * * * *", "0 0 30 2 *", "@never", "-1 * * * *", "1,,2 * * * *"} {
		if _, err := Cron(line, nil); err == nil {
			t.Errorf("%q was accepted", line)
		}
	}
}

func TestMissedTicks_ReturnsLatestTicksSinceLastRun(t *testing.T) {
	at := func(s float64) time.Time { return time.Unix(0, 0).Add(time.Duration(s * float64(time.Second))) }
	tests := map[string]struct {
		last, now float64
		most      int
		want      []float64
	}{
		"nothing yet":              {0, 9, 5, nil},
		"one":                      {0, 10, 5, []float64{10}},
		"just before the next":     {0, 19.9, 5, []float64{10}},
		"several":                  {5, 35, 5, []float64{10, 20, 30}},
		"the latest of many":       {0, 1000, 2, []float64{990, 1000}},
		"a clock that went back":   {100, 50, 5, nil},
		"none older than a day":    {0, 10 * 86400, 1e6, nil},
		"last is a tick by itself": {10, 20, 5, []float64{20}},
	}
	for name, tc := range tests {
		got := missedTicks(Every(10*time.Second), at(tc.last), at(tc.now), tc.most)
		if tc.most == 1e6 {
			if len(got) != 8640 {
				t.Errorf("%s: %d ticks, want those of a day", name, len(got))
			}
			continue
		}
		if len(got) != len(tc.want) {
			t.Errorf("%s: %v, want %v", name, got, tc.want)
			continue
		}
		for i, tick := range got {
			if !tick.Equal(at(tc.want[i])) {
				t.Errorf("%s: %v, want %v", name, got, tc.want)
			}
		}
	}
}

// The server stores the time of the last tick rounded down to whole milliseconds. If the tick's real time has a fraction of
// a millisecond, that time is later than the stored one. The tick must not therefore count as missed and be added again.
func TestMissedTicks_DoesNotRepeatSubMillisecondTick(t *testing.T) {
	noted := time.Unix(10, 0)
	if again := missedTicks(subMillisecondSchedule{}, noted, noted.Add(9*time.Second), 5); len(again) != 0 {
		t.Errorf("after the tick that was noted as %v: %v, want none", noted, again)
	}
	if next := missedTicks(subMillisecondSchedule{}, noted, noted.Add(11*time.Second), 5); len(next) != 1 {
		t.Errorf("the next tick: %v, want one", next)
	}
}

// A subMillisecondSchedule is due half a millisecond after every multiple of ten seconds.
type subMillisecondSchedule struct{}

func (subMillisecondSchedule) Next(t time.Time) time.Time {
	const late = 500 * time.Microsecond
	return Every(10 * time.Second).Next(t.Add(-late)).Add(late)
}
