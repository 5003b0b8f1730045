package taskqueue

import (
	"errors"
	"fmt"
	"hash/fnv"
	"math/bits"
	"strconv"
	"strings"
	"time"
)

// A Schedule determines when a task is due. It must depend on nothing but its argument, so that all leaders get the
// same times. Schedules of common cron libraries implement it.
type Schedule interface {
	// Next returns the first time after t, or the zero time if there is none.
	Next(t time.Time) time.Time
}

// Every returns a Schedule that is due at whole multiples of d since 1970, so that all processes agree on the times.
// It truncates d to milliseconds. [NewMaintainer] rejects a d of less than one.
func Every(d time.Duration) Schedule { return interval(d.Truncate(time.Millisecond)) }

type interval time.Duration

func (e interval) validate() error {
	if time.Duration(e) < time.Millisecond {
		return fmt.Errorf("interval %v is under 1ms", time.Duration(e))
	}
	return nil
}

func (e interval) Next(t time.Time) time.Time {
	step := max(time.Duration(e).Milliseconds(), 1)
	ms := t.UnixMilli()
	return time.UnixMilli(ms - ms%step + step).In(t.Location())
}

// A cronSchedule is a parsed cron line: for each field the set of matching values, as bits.
type cronSchedule struct {
	minutes, hours, days, months, weekdays uint64
	anyDay, anyWeekday                     bool
	location                               *time.Location
}

// searchLimit is how far ahead Next searches: there can be eight years between one 29 February and the next.
const searchLimit = 9 * 366 * 24 * time.Hour

// Cron parses a cron line of five fields: minute, hour, day of the month, month, and day of the week. Each field is *,
// a number, a range a-b, any of these with a step /n, or a comma-separated list of them. Months and days of the week
// may be English three-letter names; 0 and 7 are Sunday, so a range may begin or end with sun. If both day fields are
// restricted, a day that matches either of them counts. @hourly, @daily, @weekly, @monthly and @yearly are also accepted.
//
// A nil location means UTC. When its clocks change for daylight saving, a daily task still runs once a day: a time that
// occurs twice is due the first time only, and times that are skipped are due once, when the clocks go on. Only lines that
// are due in every hour of the day, such as @hourly and */10 * * * *, follow the time that passes, without regard to that.
func Cron(line string, location *time.Location) (Schedule, error) {
	c, err := parseCron(line)
	if err != nil {
		return nil, configError(fmt.Errorf("cron line %.64q: %w", line, err))
	}
	if c.location = location; location == nil {
		c.location = time.UTC
	}
	if c.Next(time.Unix(0, 0)).IsZero() {
		return nil, configError(fmt.Errorf("cron line %.64q is never due", line))
	}
	return c, nil
}

var shorthands = map[string]string{
	"@hourly": "0 * * * *", "@daily": "0 0 * * *", "@weekly": "0 0 * * 0", "@monthly": "0 0 1 * *", "@yearly": "0 0 1 1 *",
}

var (
	monthNames   = []string{"", "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"}
	weekdayNames = []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}
)

func parseCron(line string) (cronSchedule, error) {
	if full, ok := shorthands[line]; ok {
		line = full
	}
	parts := strings.Fields(line)
	if len(parts) != 5 {
		return cronSchedule{}, fmt.Errorf("%d fields, want 5", len(parts))
	}
	var c cronSchedule
	var errs [5]error
	c.minutes, errs[0] = parseField(parts[0], 0, 59, nil)
	c.hours, errs[1] = parseField(parts[1], 0, 23, nil)
	c.days, errs[2] = parseField(parts[2], 1, 31, nil)
	c.months, errs[3] = parseField(parts[3], 1, 12, monthNames)
	c.weekdays, errs[4] = parseField(parts[4], 0, 7, weekdayNames)
	c.weekdays |= c.weekdays >> 7 & 1 // 7 is Sunday too
	c.anyDay, c.anyWeekday = strings.HasPrefix(parts[2], "*"), strings.HasPrefix(parts[4], "*")
	return c, errors.Join(errs[:]...)
}

// parseField parses a list and returns the set of its values.
func parseField(text string, least, most int, names []string) (set uint64, err error) {
	for part := range strings.SplitSeq(text, ",") {
		values, step, stepped := strings.Cut(part, "/")
		from, to, err := parseRange(values, least, most, names)
		if err != nil {
			return 0, err
		}
		n := 1
		if stepped {
			if n, err = strconv.Atoi(step); err != nil || n < 1 || n > most {
				return 0, fmt.Errorf("step %.16q is not in [1, %d]", step, most)
			}
			if !strings.Contains(values, "-") {
				to = most // 5/15 is 5-59/15
			}
		}
		for v := from; v <= to; v += n {
			set |= 1 << v
		}
	}
	return set, nil
}

func parseRange(text string, least, most int, names []string) (from, to int, err error) {
	if text == "*" {
		return least, most, nil
	}
	low, high, ranged := strings.Cut(text, "-")
	if from, err = parseValue(low, least, most, names); err != nil || !ranged {
		return from, from, err
	}
	if to, err = parseValue(high, least, most, names); err != nil {
		return 0, 0, err
	}
	if to < from && strings.EqualFold(high, weekdayNames[0]) {
		to = most // mon-sun is 1-7
	}
	if to < from {
		return 0, 0, fmt.Errorf("range %.16q runs backwards", text)
	}
	return from, to, nil
}

func parseValue(text string, least, most int, names []string) (int, error) {
	for v, name := range names {
		if name != "" && strings.EqualFold(text, name) {
			return v, nil
		}
	}
	v, err := strconv.ParseUint(text, 10, 8)
	if err != nil || int(v) < least || int(v) > most {
		return 0, fmt.Errorf("%.16q is not in [%d, %d]", text, least, most)
	}
	return int(v), nil
}

// everyHour is the set of all hours.
const everyHour = 1<<24 - 1

// Next searches for the next time that a clock of the location shows, and returns when it first does. Such a search is in
// UTC, which knows no changes of clocks.
func (c cronSchedule) Next(after time.Time) time.Time {
	if c.hours == everyHour {
		return c.search(after.In(c.location))
	}
	for shown := c.search(display(after.In(c.location))); !shown.IsZero(); shown = c.search(shown) {
		if t := firstShown(shown, c.location); t.After(after) {
			return t
		}
	}
	return time.Time{}
}

// display returns what a clock shows at t, as a time in UTC.
func display(t time.Time) time.Time {
	return time.Date(t.Year(), t.Month(), t.Day(), t.Hour(), t.Minute(), t.Second(), t.Nanosecond(), time.UTC)
}

// firstShown returns when the clocks of a location first show the given time or, if they skip it, a later one.
func firstShown(shown time.Time, location *time.Location) time.Time {
	t := time.Date(shown.Year(), shown.Month(), shown.Day(), shown.Hour(), shown.Minute(), 0, 0, location)
	began, end := t.ZoneBounds() // of the offset from UTC that holds at t
	switch now := display(t); {
	case now.After(shown): // skipped, and t is after that
		return began
	case now.Before(shown): // skipped, and t is before that
		return end
	case began.IsZero():
		return t
	}
	_, offset := t.Zone()
	_, before := began.Add(-1).Zone()
	if earlier := t.Add(time.Duration(offset-before) * time.Second); earlier.Before(began) {
		return earlier // the clocks were put back at began, and had shown it before
	}
	return t
}

// search returns the first minute after t whose fields match, in the location of t. It skips whole months, days and hours
// that do not match.
func (c cronSchedule) search(t time.Time) time.Time {
	t = t.Truncate(time.Minute).Add(time.Minute)
	for limit := t.Add(searchLimit); t.Before(limit); {
		switch {
		case !contains(c.months, int(t.Month())):
			t = midnight(t.Year(), t.Month()+1, 1, t)
		case !c.matchesDay(t):
			t = midnight(t.Year(), t.Month(), t.Day()+1, t)
		case !contains(c.hours, t.Hour()):
			t = t.Add(time.Duration(60-t.Minute()) * time.Minute)
		case !contains(c.minutes, t.Minute()):
			rest := c.minutes >> t.Minute()
			t = t.Add(time.Duration(min(bits.TrailingZeros64(rest), 60-t.Minute())) * time.Minute)
		default:
			return t
		}
	}
	return time.Time{}
}

// midnight returns the beginning of a day in the location of t. The result is after t even if that day has no midnight.
func midnight(year int, month time.Month, day int, t time.Time) time.Time {
	if next := time.Date(year, month, day, 0, 0, 0, 0, t.Location()); next.After(t) {
		return next
	}
	return t.Add(time.Hour)
}

func (c cronSchedule) matchesDay(t time.Time) bool {
	day, weekday := contains(c.days, t.Day()), contains(c.weekdays, int(t.Weekday()))
	if c.anyDay || c.anyWeekday {
		return day && weekday
	}
	return day || weekday
}

func contains(set uint64, v int) bool { return set>>v&1 == 1 }

// maxCatchUpAge is how far back missed ticks are added.
const maxCatchUpAge = 24 * time.Hour

// nextTick returns the first tick after t that is in a later millisecond. The server counts in milliseconds, and would
// take one in the same millisecond for the tick at t.
func nextTick(s Schedule, t time.Time) time.Time {
	return s.Next(t.Truncate(time.Millisecond).Add(time.Millisecond - 1))
}

// missedTicks returns the ticks after last up to now, at most the latest most of them.
func missedTicks(s Schedule, last, now time.Time, most int) []time.Time {
	if early := now.Add(-maxCatchUpAge); last.Before(early) {
		last = early
	}
	var ticks []time.Time
	for t := nextTick(s, last); t.After(last) && !t.After(now); t = nextTick(s, t) {
		if len(ticks) >= 2*most {
			ticks = append(ticks[:0], ticks[len(ticks)-most:]...)
		}
		ticks = append(ticks, t)
		last = t // a schedule that does not advance ends the loop
	}
	return ticks[max(len(ticks)-most, 0):]
}

// digest returns a text that tells schedules apart: a hash of ticks from all seasons and times of the day of a past year.
// Schedules that differ in few ticks may have the same one.
func digest(s Schedule) string {
	const ticks, step = 8, 86*time.Hour + 50*time.Minute // about a hundred times a year, each at another time of the day
	hash := fnv.New64a()
	for t, end := time.Unix(978307200, 0).UTC(), time.Unix(1009843200, 0); t.Before(end); t = t.Add(step) {
		for tick, n := nextTick(s, t), 0; n < ticks && !tick.IsZero(); tick, n = nextTick(s, tick), n+1 {
			_, _ = fmt.Fprintln(hash, tick.UnixMilli()) // a hash returns no errors
		}
	}
	return strconv.FormatUint(hash.Sum64(), 36)
}
