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

// alignTimes puts the records on one time axis, and records a fault for each time that is ambiguous.
func (t *Trace) alignTimes() {
	t.dropIncomparable()
	if len(t.records) == 0 {
		return
	}
	if t.zone == undated {
		t.unwrapMidnight()
	}
	first := t.records[0].at
	for i := range t.records {
		r := &t.records[i]
		if began, known := t.began[r.source]; !known || r.at < began {
			t.began[r.source] = r.at
		}
		first = min(first, r.at)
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
		}
		return r.form.zone != t.zone
	})
}

const day = int64(24 * time.Hour)

// unwrapMidnight handles times of day that are more than twelve hours apart. Their order is then unknown, which is a fault.
// The history is taken to begin after its longest pause, so that an overlap at midnight is still found.
func (t *Trace) unwrapMidnight() {
	slices.SortFunc(t.records, func(a, b record) int { return cmp.Or(cmp.Compare(a.at, b.at), byUser(a, b)) })
	span := t.records[len(t.records)-1].at - t.records[0].at
	if span <= day/2 {
		return
	}
	t.faultAt(&t.records[0], errors.New("the times have no date and are more than 12 hours apart, so they may cross midnight: "+remedyForTimes))
	start, longest := 0, day-span
	for i := 1; i < len(t.records); i++ {
		if pause := t.records[i].at - t.records[i-1].at; pause > longest {
			start, longest = i, pause
		}
	}
	for i := range start {
		t.records[i].at += day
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
