package trace

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

const remedyForTimes = "log all times with a date and a time zone"

// alignTimes puts the records on one time axis, adds the clocks' resolution to Clocks, and records a fault for each time that
// is ambiguous. The records must be in the order of their lines.
func (t *Trace) alignTimes() {
	t.dropIncomparable()
	if len(t.records) == 0 {
		return
	}
	t.Clocks += t.measureClocks()
	if t.zone == undated {
		t.unwrapMidnight()
	}
	t.dateUnreadable()
	t.measureOrders()
	if t.zone.isLocal() {
		t.findLocalSteps()
	}
	first := t.records[0].at
	for i := range t.records {
		r := &t.records[i]
		if began, known := t.began[r.source]; !known || r.at < began {
			t.began[r.source] = r.at
		}
		first = min(first, r.at)
	}
	for _, id := range t.identities.values {
		if id.grantedAt != 0 && t.zone == absolute {
			first = min(first, id.grantedAt)
		}
	}
	t.Began = time.Unix(0, first).UTC()
	if t.zone != absolute {
		t.checkZones()
	}
}

// dropIncomparable keeps the records with the most common kind of time.
func (t *Trace) dropIncomparable() {
	var counts [absolute + 1]int
	for i := range t.records {
		counts[t.records[i].form.zone]++
	}
	for z := undated; z <= absolute; z++ {
		if counts[z] >= counts[t.zone] {
			t.zone = z
		}
	}
	t.records = slices.DeleteFunc(t.records, func(r record) bool {
		if r.form.zone != t.zone {
			t.faultAt(&r, fmt.Errorf("the timestamp has %s, but other timestamps have %s: %s", zoneNames[r.form.zone], zoneNames[t.zone], remedyForTimes))
			t.addUnreadable(user{t.clients.values[r.client], t.locks.values[r.logged]}, t.sources.values[r.source].file, int(r.line))
		}
		return r.form.zone != t.zone
	})
}

const day = int64(24 * time.Hour)

// unwrapMidnight handles times of day that are more than twelve hours apart. Their order is then unknown, which is a fault.
// The history is taken to begin after its longest pause, so that an overlap at midnight is still found.
func (t *Trace) unwrapMidnight() {
	times := make([]int64, len(t.records))
	for i := range t.records {
		times[i] = t.records[i].at
	}
	slices.Sort(times)
	span := times[len(times)-1] - times[0]
	if span <= day/2 {
		return
	}
	earliest := slices.IndexFunc(t.records, func(r record) bool { return r.at == times[0] })
	t.faultAt(&t.records[earliest], errors.New("the times have no date and are more than 12 hours apart, so they may cross midnight: "+remedyForTimes))
	start, longest := times[0], day-span
	for i := 1; i < len(times); i++ {
		if pause := times[i] - times[i-1]; pause > longest {
			start, longest = times[i], pause
		}
	}
	for i := range t.records {
		if t.records[i].at < start {
			t.records[i].at += day
		}
	}
}

// zoneStep is a little less than the smallest difference between two time zones.
const zoneStep = 14 * time.Minute

// checkZones records a fault for a source without time zones that begins long after all earlier sources have ended, unless
// it continues one of their clients. Its machine may be in another time zone.
func (t *Trace) checkZones() {
	first, ended, clientBegan := make(map[int32]*record), make(map[int32]int64), make(map[int32]int64)
	for i := range t.records {
		r := &t.records[i]
		if ended[r.source] = max(ended[r.source], r.at); r.at == t.began[r.source] {
			first[r.source] = r
		}
		if began, known := clientBegan[r.client]; !known || r.at < began {
			clientBegan[r.client] = r.at
		}
	}
	until := t.Began.UnixNano()
	for _, r := range slices.SortedFunc(maps.Values(first), func(a, b *record) int { return cmp.Compare(a.at, b.at) }) {
		if gap := time.Duration(r.at - until); gap > zoneStep && clientBegan[r.client] == r.at {
			t.faultAt(r, fmt.Errorf("the timestamp is %v after the end of the earlier files, whose machines may be in another time zone: %s", gap.Round(time.Second), remedyForTimes))
		}
		until = max(until, ended[r.source])
	}
}

// measureClocks returns the longest time that a clock of the history does not show, and gives each record the precision of
// its client's clock. Numbers often lack trailing zeros, so their precision is that of their whole source.
func (t *Trace) measureClocks() (coarsest time.Duration) {
	type clock struct{ source, client int32 }
	of := func(r *record) clock {
		if r.form.numeric {
			return clock{r.source, -1}
		}
		return clock{-1, r.client}
	}
	digits := make(map[clock]uint8)
	for i := range t.records {
		c := of(&t.records[i])
		digits[c] = max(digits[c], t.records[i].form.digits)
	}
	for i := range t.records {
		r := &t.records[i]
		if r.form.digits = digits[of(r)]; !r.is(note) {
			coarsest = max(coarsest, resolution(r.form.digits))
		}
	}
	return coarsest
}

// resolution returns the longest time that a clock with so many digits after the second does not show.
func resolution(digits uint8) time.Duration {
	step := time.Second
	for range digits {
		step /= 10
	}
	return step - 1
}
