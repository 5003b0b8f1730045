package campaign

import (
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// A holding is the period from a client's grant to its release or loss. Without either, it lasts until the lease expires.
type holding struct {
	client, lock string
	from, to     time.Duration
	ttl          time.Duration
	end          ending
	// next is the next grant of the lock to another client, or nil.
	next *holding
	// inDemand is true if the clients competed for the lock. Only then is it the lock's merit that it had no second holder.
	inDemand bool
}

// An ending says how a holding has ended.
type ending int

const (
	unended ending = iota
	released
	lost   // the client has logged the loss of its lease
	killed // the harness has killed the client
)

// holdings returns the holdings of a history in the order of their grants, except those of uncontended locks.
func holdings(h experiment.History) (list []holding) {
	open := make(map[experiment.LeaseID]int)
	for _, e := range h {
		i, isOpen := open[e.ID()]
		switch {
		case e.Kind == experiment.Acquired && !isOwn(e.Name):
			open[e.ID()], list = len(list), append(list, holding{client: e.Client, lock: e.Name, from: e.At, to: e.At + e.Remaining, ttl: e.Remaining})
		case !isOpen:
		case e.Kind == experiment.ReleaseInvoked || e.Kind == experiment.Lost:
			list[i].to, list[i].end = e.At, endingOf(&e)
			delete(open, e.ID())
		case e.Kind == experiment.Extended:
			list[i].to = e.At + e.Remaining
		case e.Held:
			list[i].to = max(list[i].to, e.At)
		}
	}
	linkSuccessors(list)
	markDemand(list)
	return list
}

func endingOf(e *experiment.Event) ending {
	switch {
	case e.Kind == experiment.ReleaseInvoked:
		return released
	case e.Err != "":
		return killed
	}
	return lost
}

// linkSuccessors sets next in each holding.
func linkSuccessors(list []holding) {
	following := make(map[string]*holding) // by lock
	for i := range slices.Backward(list) {
		l := &list[i]
		if l.next = following[l.lock]; l.next != nil && l.next.client == l.client {
			l.next = l.next.next
		}
		following[l.lock] = l
	}
}

// passedOn reports whether another client acquired the lock at any later time.
func (l holding) passedOn() bool { return l.next != nil }

// takenBefore reports whether another client acquired the lock before the given time.
func (l holding) takenBefore(t time.Duration) bool { return l.next != nil && l.next.from < t }

// outlastsTTL reports whether the client finished a job that was longer than the TTL, and so depended on a renewal.
func (l holding) outlastsTTL() bool { return l.end == released && l.to-l.from > l.ttl }

// takeover is how long a client that wants a free lock may take to acquire it.
const takeover = 500 * time.Millisecond

// several is how many grants of one lock are no coincidence.
const several = 5

// markDemand sets inDemand in each holding. Programs need not log their failed attempts, so the evidence is that other clients acquire
// a lock as soon as it is free. That must happen several times to the lock or, because a short run has few grants, to a tenth of all leases.
func markDemand(list []holding) {
	all, byLock := 0, make(map[string]int)
	for _, l := range list {
		if l.takenBefore(l.to + takeover) {
			all++
			byLock[l.lock]++
		}
	}
	for i, l := range list {
		list[i].inDemand = byLock[l.lock] >= several || 10*all >= len(list)
	}
}
