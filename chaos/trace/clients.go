package trace

import (
	"cmp"
	"fmt"
	"slices"
)

// identifyClients removes the copies of lines, and decides for each name in several sources whether it is one client.
func (t *Trace) identifyClients() {
	slices.SortFunc(t.records, byUser)
	kept := t.records[:0]
	runs(t.records, sameEvent, func(equal []record) { kept = t.appendOriginals(kept, equal) })
	t.records = kept
	runs(t.records, sameUser, func(own []record) {
		if !t.zone.isLocal() {
			t.findClockSteps(own)
		}
		if !slices.ContainsFunc(own, func(r record) bool { return r.identity == 0 && provesHolding(r.name()) }) {
			return // each line identifies its lease
		}
		t.checkOrder(own)
		if slices.ContainsFunc(own, func(r record) bool { return r.source != own[0].source }) {
			t.separate(own)
		}
	})
}

// appendOriginals appends those of equal records that are not copies from another file. A client may repeat an event
// within the resolution of its clock, so an event counts as often as one file has it. Lines of different containers are
// never copies, and neither are lines with whole seconds that differ in any field.
func (t *Trace) appendOriginals(kept, equal []record) []record {
	if len(equal) == 1 {
		return append(kept, equal[0])
	}
	type origin struct {
		container string
		checksum  uint32
	}
	type occurrence struct {
		origin
		source int32
	}
	most, counts, container := make(map[origin]int), make(map[occurrence]int), ""
	for i := range equal {
		container = cmp.Or(container, t.sources.values[equal[i].source].container)
	}
	for _, r := range equal {
		from := t.sources.values[r.source]
		id := origin{container: cmp.Or(from.container, container)}
		if r.form.digits == 0 {
			id.checksum = r.checksum
		}
		here := occurrence{id, r.source}
		if counts[here]++; counts[here] > most[id] {
			most[id], kept = counts[here], append(kept, r)
		} else if !r.is(note) {
			t.Files[from.file].Copies++
		}
	}
	return kept
}

// checkOrder records a fault if the first line of a user has no grant, but follows a grant in its file that is never ended.
// The two lines then belong together, and one has the wrong time.
func (t *Trace) checkOrder(own []record) {
	first := slices.IndexFunc(own, func(r record) bool { return provesHolding(events[r.event]) })
	if first < 0 || own[first].begins() {
		return
	}
	ended := false
	for _, r := range slices.Backward(own) {
		switch {
		case r.ends():
			ended = true
		case !r.begins():
		case !ended && r.source == own[first].source && r.line < own[first].line:
			t.faultAt(&own[first], fmt.Errorf("the event follows the grant in line %d, but has an earlier time: %s, from a clock that does not go backward", r.line, remedyForTimes))
			t.unorderedLocks[r.lock] = t.unorderedLocks[r.lock].union(t.periodAround(&own[first], r.at))
			return
		default:
			ended = false
		}
	}
}

// separate looks at the records of one name and lock from several sources. Usually they are of one client, whose log was
// rotated or has two streams. They are of different clients if each source has its own complete leases, and a source goes
// on with its lease after another source was granted the lock. Then each source gets a name of its own.
func (t *Trace) separate(own []record) {
	var (
		last     = make(map[int32]string) // the last grant or end of each source
		holder   = int32(-1)              // the source with the latest grant, until that lease ends
		twoHold  bool
		doubtful *record
	)
	complete := true
	runs(own, func(a, b *record) bool { return a.at == b.at && a.source == b.source }, func(now []record) {
		inOrder(now, func() []string { return orderAfter(last[now[0].source]) }, func(r *record) {
			event, before := events[r.event], last[r.source]
			switch {
			case r.begins():
				holder, last[r.source] = r.source, granted
				return
			case !provesHolding(event):
				return
			case before == granted:
				twoHold = twoHold || holder != r.source
			case !followsEnd(event, before):
				complete = false
			case holder >= 0 && holder != r.source:
				doubtful = cmp.Or(doubtful, r)
			}
			if before == granted && r.ends() {
				holder, last[r.source] = -1, event
			}
		})
	})
	if complete && twoHold {
		t.rename(own)
	} else if complete && doubtful != nil {
		t.faultAt(doubtful, fmt.Errorf("another file has a lease under the same client name at this time: %w", errSharedName))
	}
}

// followsEnd reports whether a client may write the event after the end of its lease.
func followsEnd(event, end string) bool {
	return end != "" && event == written || end == lost && event == released
}

func orderAfter(event string) []string {
	if event == granted {
		return whileHolding
	}
	return whileIdle
}

// rename adds the source to the client's name in each record.
func (t *Trace) rename(own []record) {
	name := t.clients.values[own[0].client]
	for i := range own {
		from := t.sources.values[own[i].source]
		own[i].client = t.clients.number(fmt.Sprintf("%s (%s)", name, cmp.Or(from.container, t.Files[from.file].Name)))
	}
}
