package progress

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// An alarm says that a run has failed a check.
type alarm struct {
	check, text string
	// exact is true if chance cannot explain the alarm.
	exact bool
}

func (a alarm) String() string { return a.check + ": " + a.text }

func alarmf(check, format string, args ...any) alarm {
	return alarm{check: check, text: fmt.Sprintf(format, args...)}
}

// tolerates holds if the run is about as good during its fault as the reference, in which the impaired part is dead or healthy.
func tolerates(r, like *result, f fault) []alarm {
	want := like.scores(steady, healed)
	maps.DeleteFunc(want, func(lane string, _ *score) bool { return f.spares(lane) })
	return compare("tolerates", r.scores(steady, healed), want, r.unit, func(usual time.Duration) time.Duration {
		return time.Duration(r.crowding()) * (2*usual + 3*r.unit/10) // each client of a crowd waits longer for its turn
	})
}

// recovers holds if, some time after the fault, the run is about as good as one that never had a fault.
func recovers(r, fresh *result) []alarm {
	alarms := compare("recovers", r.scores(settled, over), fresh.scores(settled, over), r.unit, func(usual time.Duration) time.Duration {
		return max(2*usual, r.unit+usual) + 3*r.unit/10 // a call may wait for a TTL or a quarantine, and then for its turn
	})
	if got, want := r.messages(settled, over), fresh.messages(settled, over); got > 2*want+100 {
		alarms = append(alarms, alarmf("recovers/messages", "%d instead of %d", got, want))
	}
	return append(alarms, grown("recovers", fresh.samples[over], r.samples[over], 1000)...) // free lists keep their peak size
}

// fewestCalls is the smallest number of calls that is not too random for a comparison.
const fewestCalls = 10

// compare reports the lanes that did much worse than in the reference. limit returns how long a call may take, given the
// longest call of the reference.
func compare(check string, got, want map[string]*score, unit time.Duration, limit func(usual time.Duration) time.Duration) (alarms []alarm) {
	for _, lane := range slices.Sorted(maps.Keys(want)) {
		g, w := cmp.Or(got[lane], &score{}), want[lane]
		if w.done >= fewestCalls && g.done < w.done/2 {
			alarms = append(alarms, alarmf(check+"/rate", "%s: %d calls instead of %d", lane, g.done, w.done))
		}
		if w.done >= fewestCalls && g.gap > 2*w.gap+unit/10 {
			alarms = append(alarms, alarmf(check+"/gap", "%s: no success for %v instead of %v", lane, g.gap.Round(ms), w.gap.Round(ms)))
		}
		if g.failed > 2*w.failed+g.done/20 {
			alarms = append(alarms, alarmf(check+"/errors", "%s: %d of %d instead of %d: %.200v", lane, g.failed, g.failed+g.done, w.failed, g.err))
		}
		// Calls that fail at once are no measure for calls that wait and succeed.
		if w.failed <= w.done/2 && g.longest > limit(w.longest) {
			alarms = append(alarms, alarmf(check+"/stuck", "%s: a call took %v instead of %v", lane, g.longest.Round(ms), w.longest.Round(ms)))
		}
	}
	return alarms
}

// nobodyStarves holds if every client has at least a quarter of the mean number of successes: after the fault, and during a fault
// that has to be tolerated.
func nobodyStarves(r *result, f fault) (alarms []alarm) {
	check := func(phase string, scores map[string]*score, contenders int) {
		for _, lane := range slices.Sorted(maps.Keys(scores)) {
			s := scores[lane]
			if !strings.HasSuffix(lane, oneClient) && s.done >= fewestCalls*contenders && 4*contenders*slices.Min(s.bySeat[:]) < s.done {
				alarms = append(alarms, alarmf("starves/"+phase, "%s: the clients had %v successes", lane, s.bySeat))
			}
		}
	}
	if f.like != nil {
		during := r.scores(steady, healed)
		maps.DeleteFunc(during, func(lane string, _ *score) bool { return f.spares(lane) })
		check("during", during, seats*r.crowding())
	}
	check("after", r.scores(settled, over), seats)
	return alarms
}

// staysSmall holds if what the clients use does not grow in both halves of the fault, and they send no flood of messages.
func staysSmall(r, fresh *result) (alarms []alarm) {
	if grown("", r.samples[steady], r.samples[halfway], 200) != nil { // a backlog that comes and goes grows in only one half
		alarms = grown("grows", r.samples[halfway], r.samples[healed], 200)
	}
	first, second, usual := r.messages(steady, halfway), r.messages(halfway, healed), fresh.messages(halfway, healed)
	allowance := 50 * seats * r.crowding() * int(r.unit.Seconds())
	if second > 2*max(first, usual)+allowance/4 || second > 4*usual+allowance {
		alarms = append(alarms, alarmf("grows/messages", "%d and then %d, but %d without a fault", first, second, usual))
	}
	return alarms
}

// grown reports goroutines and fields that have grown by more than a quarter. A field may grow by slack objects more.
func grown(check string, before, after sample, slack int) (alarms []alarm) {
	if after.goroutines > before.goroutines*5/4+20 {
		alarms = append(alarms, alarmf(check+"/goroutines", "%d instead of %d", after.goroutines, before.goroutines))
	}
	growth := func(field string) int { return after.objects[field] - before.objects[field] }
	var fields []string
	for _, field := range slices.SortedFunc(maps.Keys(after.objects), func(a, b string) int { return growth(b) - growth(a) }) {
		if now, then := after.objects[field], before.objects[field]; now > then*5/4+slack {
			fields = append(fields, fmt.Sprintf("%s %d instead of %d", field, now, then))
		}
	}
	if fields != nil {
		alarms = append(alarms, alarmf(check+"/memory", "%.300s", strings.Join(fields, ", ")))
	}
	return alarms
}

// tellsTruth holds if no call was told that a name is held which nobody else uses.
func tellsTruth(r *result) []alarm {
	if len(r.falseAnswers) == 0 {
		return nil
	}
	return []alarm{{check: "truth", text: fmt.Sprintf("%d false answers, first %.250s", len(r.falseAnswers), r.falseAnswers[0]), exact: true}}
}

// isSound holds if no call fails or hangs without a fault. A comparison cannot see what is wrong in both runs.
func isSound(r *result) (alarms []alarm) {
	for lane, s := range r.scores(steady, over) {
		if s.done == 0 || s.failed > 0 || s.longest > 2*r.unit {
			alarms = append(alarms, alarmf("sound", "%s: %d calls succeeded, %d failed, the longest took %v: %.200v", lane, s.done, s.failed, s.longest, s.err))
		}
	}
	return alarms
}
