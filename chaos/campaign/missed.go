package campaign

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
)

// A holding is the period from a client's grant to its release or loss. Without either, it lasts until the lease expires.
type holding struct {
	client   string
	from, to time.Duration
	// killed is true if the harness has ended the period by killing the client.
	killed bool
}

func holdings(h experiment.History) (list []holding) {
	open := make(map[experiment.LeaseID]int)
	for _, e := range h {
		i, isOpen := open[e.ID()]
		switch {
		case e.Kind == experiment.Acquired:
			open[e.ID()], list = len(list), append(list, holding{client: e.Client, from: e.At, to: e.At + e.Remaining})
		case !isOpen:
		case e.Kind == experiment.ReleaseInvoked || e.Kind == experiment.Lost:
			list[i].to, list[i].killed = e.At, e.Err != ""
			delete(open, e.ID())
		case e.Kind == experiment.Extended:
			list[i].to = e.At + e.Remaining
		case e.Held:
			list[i].to = max(list[i].to, e.At)
		}
	}
	return list
}

// hits reports whether the fault took effect during the holding. A fault is recorded before it takes effect, so a client may
// still release its lock just after the start of its pause or kill.
func (f interval) hits(held holding) bool {
	if f.client != "" && f.client != held.client {
		return false
	}
	switch f.kind {
	case experiment.StopClient:
		middle := f.from + (f.to-f.from)/2
		return held.from <= middle && middle <= held.to
	case experiment.KillClient:
		return held.killed && f.from <= held.to && held.to <= f.to
	}
	return held.from <= f.to && f.from <= held.to
}

// reached reports whether the fault affected the clients at all, whether or not they held a lock.
func (f interval) reached(h experiment.History) bool {
	own := experiment.History{{Kind: experiment.FaultBegan, Fault: f.kind}}
	for _, e := range h {
		if e.Fault != f.kind || e.Node != f.node || e.At < f.from || e.At > f.to {
			continue
		}
		if e.Kind == experiment.FaultMissed {
			return false
		}
		if e.Kind == experiment.FaultMet {
			own = append(own, e)
		}
	}
	return judge.Cover(own).Faults[f.kind] > 0
}

// discountMisses removes from the coverage the faults that did not hit a program while it held a lock, and lists them in
// Missed. It returns the number of the other faults.
func (r *Run) discountMisses(h experiment.History) (total int) {
	held, hits := holdings(h), make(map[experiment.FaultKind]int)
	for _, f := range intervals(h) {
		reason := "did not reach the program"
		if f.reached(h) {
			if slices.ContainsFunc(held, f.hits) {
				hits[f.kind]++
				total++
				continue
			}
			reason = "hit the program while it held no lock"
		}
		r.Missed = append(r.Missed, fmt.Sprintf("%s of %s at %v %s", f.kind, strings.TrimSpace(f.client+" "+f.node), f.from.Round(time.Millisecond), reason))
	}
	for kind, n := range r.Report.Covered.Faults {
		r.Report.Covered.Faults[kind] = min(n, hits[kind])
	}
	return total
}
