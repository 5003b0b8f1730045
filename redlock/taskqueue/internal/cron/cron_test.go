package cron

import (
	"iter"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// FuzzCron parses cron expressions. For a valid one, Next must return a later time that matches the expression.
func FuzzCron(f *testing.F) {
	for _, line := range []string{"* * * * *", "*/5 0-6,22 1,15 jan-mar sun", "0 0 29 2 *", "@daily", "59 23 31 12 7", "5/15 * * * *"} {
		f.Add(line, int64(1_700_000_000))
	}
	f.Fuzz(func(t *testing.T, line string, at int64) {
		c, err := Parse(line, nil)
		if err != nil {
			return
		}
		now := time.Unix(at%(4*1e9), 0)
		next := c.Next(now)
		if !next.After(now) || next.Second() != 0 || !c.matchesDay(next) || !contains(c.hours, next.Hour()) ||
			!contains(c.minutes, next.Minute()) || !contains(c.months, int(next.Month())) {
			t.Fatalf("%q after %v is due at %v", line, now, next)
		}
	})
}

// Next must agree with a brute-force search that steps through every minute, including daylight saving time changes. At each
// minute, the search runs whatever has become due since the latest wall-clock time that it has seen.
func TestProveNext_MatchesMinuteByMinuteSearch(t *testing.T) {
	lines := []string{
		"30 2 * * *", "0 0 1 * *", "*/7 3,4 * * 1-5", "0 12 13 * fri", "59 23 31 * *", "0,30 0-3 * * *", "0 0 * * *",
		"15 * * 3,10 0", "*/20 * * * *", // due in every hour
	}
	for _, tc := range []struct {
		place, from string
		days        int
	}{
		{"UTC", "2026-02-20", 60},
		{"Europe/Berlin", "2026-03-28", 3},
		{"Europe/Berlin", "2026-10-24", 3},
		{"Africa/Cairo", "2026-04-23", 3}, // the clocks change at midnight
		{"Africa/Cairo", "2026-10-29", 3},
		{"America/Havana", "2026-03-07", 3},      // midnight is skipped
		{"America/Havana", "2026-10-31", 3},      // midnight occurs twice
		{"Australia/Lord_Howe", "2026-04-04", 3}, // the clocks change by half an hour
		{"Australia/Lord_Howe", "2026-10-03", 3},
		{"Pacific/Apia", "2011-12-28", 4}, // a day is skipped
	} {
		place, err := time.LoadLocation(tc.place)
		if err != nil {
			testkit.SkipOutsideCI(t, "this test needs the time zone database: %v", err)
		}
		from, err := time.ParseInLocation(time.DateOnly, tc.from, place)
		testkit.Must(t, err)
		for _, line := range lines {
			c, err := Parse(line, place)
			testkit.Must(t, err)
			at, latest := from, wallClock(from)
			for want := range minutes(from, tc.days) {
				now, due := wallClock(want), false
				if c.hours == everyHour {
					latest = now.Add(-time.Minute)
				}
				for ; latest.Before(now); latest = latest.Add(time.Minute) {
					due = due || c.matches(latest.Add(time.Minute))
				}
				if !due {
					continue
				}
				if at = c.Next(at); !at.Equal(want) {
					t.Errorf("%q: Next() = %v, want %v", line, at, want)
					break
				}
			}
		}
	}
}

// minutes yields every minute after from, for the given number of days.
func minutes(from time.Time, days int) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		for n := range days * 24 * 60 {
			if !yield(from.Add(time.Duration(n+1) * time.Minute)) {
				return
			}
		}
	}
}

func (c Schedule) matches(t time.Time) bool {
	return contains(c.months, int(t.Month())) && c.matchesDay(t) && contains(c.hours, t.Hour()) && contains(c.minutes, t.Minute())
}

func TestParseFields_ExpandsRangesStepsAndNames(t *testing.T) {
	for line, same := range map[string]string{
		"5-5/15 * * * *":    "5 * * * *",
		"5/15 * * * *":      "5,20,35,50 * * * *",
		"0 0 * feb-feb/2 *": "0 0 * 2 *",
		"0 0 * * mon-sun":   "0 0 * * 1-7",
		"0 0 * * Fri-SUN":   "0 0 * * 5,6,7",
		"0 0 * * wed-sun/2": "0 0 * * 3,5,7",
		"0 0 * * sun-sun":   "0 0 * * 0",
		"0 0 * * sun-tue":   "0 0 * * 0,1,2",
	} {
		got, err := parseFields(line)
		if want, _ := parseFields(same); err != nil || got != want {
			t.Errorf("%q is %+v, %v; want the same as %q", line, got, err, same)
		}
	}
}
