package trace

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// A form says how a time was written. Times of different zones cannot be compared.
type form struct {
	zone    zone
	digits  uint8 // after the second
	numeric bool
}

// A zone says what is known about the zone of a time.
type zone uint8

const (
	undated  zone = iota // a time of day
	counted              // seconds since some start
	unzoned              // a date without a time zone
	absolute             // a date with a time zone, or a Unix time
)

// isLocal reports whether the times are readings of a local wall clock.
func (z zone) isLocal() bool { return z == undated || z == unzoned }

var zoneNames = map[zone]string{
	undated: "no date", counted: "only a number of seconds", unzoned: "no time zone", absolute: "a date and a time zone",
}

// layouts are the accepted texts. Each also matches a fraction after the seconds.
var layouts = []struct {
	layout string
	zone   zone
}{
	{"2006-01-02T15:04:05Z07:00", absolute},
	{"2006-01-02T15:04:05Z0700", absolute},
	{"2006-01-02T15:04:05Z07", absolute},
	{"2006-01-02T15:04:05UTC", absolute},
	{"2006-01-02T15:04:05", unzoned},
	{"15:04:05", undated},
}

// The years of plausible dates. They exclude the zero times of Go, .NET and Unix, and are close enough for a
// [time.Duration].
const firstYear, lastYear = 1971, 2200

var errImplausible = errors.New("which is outside the years 1971 to 2200: check that the time is set")

func parseTime(written string) (time.Time, form, error) {
	at, f, ok := parseNumber(written)
	if !ok {
		at, f, ok = parseText(written)
	}
	switch {
	case !ok:
		return at, f, fmt.Errorf(`"time": want a string such as "2026-12-31T23:59:59.123Z", or a Unix time, not %q`, brief(written))
	case f.zone >= unzoned && (at.Year() < firstYear || at.Year() > lastYear):
		return at, f, fmt.Errorf(`"time" is %q, %w`, brief(written), errImplausible)
	}
	return at, f, nil
}

// parseText reads a date with a time, or a time of day, which gets the date of the Unix epoch.
func parseText(written string) (time.Time, form, bool) {
	written = strings.Replace(strings.ToUpper(strings.TrimSpace(written)), " ", "T", 1)
	written = strings.Replace(written, " ", "", 1) // before the zone
	written = strings.Replace(written, "/", "-", 2)
	written, _, _ = strings.Cut(written, "[") // Java adds the name of the zone
	for _, known := range layouts {
		at, err := time.Parse(known.layout, written)
		if err != nil {
			continue
		}
		if known.zone == undated {
			at = at.AddDate(1970, 0, 0)
		}
		_, fraction, _ := strings.Cut(strings.ReplaceAll(written, ",", "."), ".")
		digits := min(len(fraction)-len(strings.TrimLeft(fraction, "0123456789")), 9)
		return at, form{zone: known.zone, digits: uint8(digits)}, true
	}
	return time.Time{}, form{}, false
}

// units are the units of Unix times, by the least number of digits that a time of this century has in them.
var units = []struct {
	digits, fraction int
}{{18, 9}, {15, 6}, {12, 3}, {9, 0}, {0, 0}}

// parseNumber reads a Unix time in seconds, milliseconds, microseconds or nanoseconds. A small number has no date.
func parseNumber(written string) (time.Time, form, bool) {
	if strings.ContainsAny(written, "eE") { // some programs write great numbers as 1.7e+09
		if number, err := strconv.ParseFloat(written, 64); err == nil {
			written = strconv.FormatFloat(number, 'f', -1, 64)
		}
	}
	whole, fraction, _ := strings.Cut(written, ".")
	if _, err := strconv.ParseUint(whole, 10, 63); err != nil || len(whole) > 19 {
		return time.Time{}, form{}, false
	}
	f := form{zone: absolute, numeric: true}
	for _, unit := range units {
		if len(whole) >= unit.digits {
			fraction = whole[len(whole)-unit.fraction:] + fraction
			whole = whole[:len(whole)-unit.fraction]
			if unit.digits == 0 {
				f.zone = counted
			}
			break
		}
	}
	f.digits = uint8(min(len(fraction), 9))
	seconds, err := strconv.ParseInt(whole, 10, 64)
	nanoseconds, wrong := strconv.ParseInt((fraction + "000000000")[:9], 10, 64)
	return time.Unix(seconds, nanoseconds).UTC(), f, err == nil && wrong == nil
}

// parseDuration reads a number of seconds, or a text such as "50ms".
func parseDuration(name, written string) (time.Duration, error) {
	if written == "" {
		return 0, nil
	}
	seconds, err := strconv.ParseFloat(written, 64)
	d := time.Duration(seconds * float64(time.Second))
	if err != nil {
		d, err = time.ParseDuration(written)
	}
	if err != nil || d < 0 || !(seconds < maxSeconds) {
		return 0, fmt.Errorf(`%q is %q: want seconds, or a string such as "50ms"`, name, brief(written))
	}
	return d, nil
}

// maxSeconds is about three years. A larger "ttl" is a time.Duration, which slog writes in nanoseconds.
const maxSeconds = 1e8

// timeSpan matches a duration as .NET and Python write it, such as 00:00:10.5.
var timeSpan = regexp.MustCompile(`^(\d+):(\d\d):(\d\d(?:\.\d+)?)$`)

// parseTTL is parseDuration that also accepts the durations of loggers. A negative TTL, as PTTL returns it, is unknown.
func parseTTL(written string) (time.Duration, error) {
	number, err := strconv.ParseFloat(written, 64)
	switch {
	case written == "" || err == nil && (number < 0 || number > 1e17):
		return 0, nil
	case err == nil && number >= maxSeconds:
		return time.Duration(number), nil
	case strings.HasPrefix(written, "PT"): // ISO 8601, from Java
		written = strings.ToLower(written[len("PT"):])
	case err != nil:
		written = timeSpan.ReplaceAllString(written, "${1}h${2}m${3}s")
	}
	return parseDuration("ttl", written)
}

func parseToken(written string) (uint64, error) {
	if written == "" {
		return 0, nil
	}
	token, err := strconv.ParseUint(strings.TrimSuffix(written, ".0"), 10, 64)
	if err != nil {
		return 0, fmt.Errorf(`"token" is %q: want the fencing token as an integer; omit the field if the lock has no fencing tokens`, brief(written))
	}
	return token, nil
}

func parsePermits(written string) (int, error) {
	if written == "" {
		return 0, nil
	}
	permits, err := strconv.ParseInt(strings.TrimSuffix(written, ".0"), 10, 32)
	if err != nil || permits < 1 {
		return 0, fmt.Errorf(`"permits" is %q: want the number of clients that may hold the lock at once`, brief(written))
	}
	return int(permits), nil
}
