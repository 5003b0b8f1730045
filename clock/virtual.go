package clock

import "time"

// virtualClock is the result of System in a synctest bubble. The machine's clock would mix the bubble's time with real time,
// and mistake the difference for a suspend.
var virtualClock = process{origin: time.Date(firstVirtualYear, time.January, 1, 0, 0, 0, 0, time.UTC)}

const (
	// firstVirtualYear is the year in which the time of every bubble starts.
	firstVirtualYear = 2000
	// lastMonotonicYear is the last whole year in which a time.Time has room for a monotonic reading.
	lastMonotonicYear = 2156
)

// isVirtual reports whether now, a result of time.Now, was read in a synctest bubble. Such a time has no monotonic reading. A real
// time lacks that reading only if the machine's date is before 1885 or after lastMonotonicYear.
func isVirtual(now time.Time) bool {
	if now != now.Round(0) { // Round strips the monotonic reading, and != compares it
		return false
	}
	year := now.UTC().Year()
	return firstVirtualYear <= year && year <= lastMonotonicYear
}
