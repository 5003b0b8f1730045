package quorumtest

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// A listener receives the announcements of the node under test about its client's key.
type listener struct {
	*client
	heard chan quorum.Announcement
	stop  func()
}

// manyAnnouncements is more than any check causes.
const manyAnnouncements = 1000

// listen returns a listener whose subscription is active. It skips the check if the node is no [quorum.Announcer].
func (a *client) listen() *listener {
	a.Helper()
	node, announces := a.Node.(quorum.Announcer)
	if !announces {
		a.Skip("this node announces nothing")
	}
	e := &listener{client: a, heard: make(chan quorum.Announcement, manyAnnouncements)}
	e.stop = node.Announcements(a.key, "", func(heard quorum.Announcement) {
		select {
		case e.heard <- heard:
		default:
			a.Errorf("more than %d announcements about %q", manyAnnouncements, a.key)
		}
	})
	a.Cleanup(e.stop)
	e.wants(quorum.Listening, "")
	return e
}

// wants waits for the next announcement, and checks it.
func (e *listener) wants(kind quorum.AnnouncementKind, waiter string) {
	e.Helper()
	want := fmt.Sprintf("%v of %q about %q", kind, waiter, e.key)
	if heard := await(e.client, e.heard, "the announcement "+want); heard != (quorum.Announcement{Kind: kind, Waiter: waiter}) {
		e.Fatalf("the node announced %v of %q, want %s", heard.Kind, heard.Waiter, want)
	}
}

// wantsSilence checks that no further announcement about the key is pending. The key must be free. Announcements arrive in
// order, so it causes a marker announcement, which must be the next one.
func (e *listener) wantsSilence() {
	e.Helper()
	const mark = "mark"
	e.hold()
	e.waits(mark, 1000*time.Hour)
	e.want(quorum.Mine, e.free(""))
	e.wants(quorum.Freed, mark)
}

// wantsNamed sends a release that must wake this waiter.
func (e *listener) wantsNamed(waiter string, release quorum.Op) {
	e.Helper()
	e.wantWaiting(true, release)
	e.wants(quorum.Freed, waiter)
}

// wantsInTurn acquires and releases the key as the rival once per waiter. The releases must wake the waiters in this order.
func (e *listener) wantsInTurn(waiters ...string) {
	e.Helper()
	for _, waiter := range waiters {
		e.hold()
		e.wantsNamed(waiter, e.free(""))
	}
}

// wantsNobody sends a release that has to find no waiter, and to announce nothing.
func (e *listener) wantsNobody(release quorum.Op) {
	e.Helper()
	e.wantWaiting(false, release)
	e.wantsSilence()
}

// hold stores the rival's value and queues the waiters. The last has waited one minute, and each earlier one a minute
// longer.
func (a *client) hold(waiters ...string) {
	a.Helper()
	a.store(foreign(long))
	for i, id := range waiters {
		a.waits(id, time.Duration(len(waiters)-i)*time.Minute)
	}
}

// free returns the rival's announced release. self is a waiter in the rival's process that the release queues, or "".
func (a *client) free(self string) quorum.Op {
	op := quorum.Op{Kind: quorum.Release, Key: a.key, Value: a.theirs, Announce: true}
	if self != "" {
		op.Waiter = &quorum.Waiter{ID: self}
	}
	return op
}

// try returns the acquire of a waiter.
func (a *client) try(id string, waited time.Duration) quorum.Op {
	return quorum.Op{
		Kind: quorum.Acquire, Key: a.key, Value: a.mine + id, TTL: long,
		Waiter: &quorum.Waiter{ID: id, Waited: waited}, Announce: true,
	}
}

// waits sends the acquire of a waiter that is refused, which adds it to the node's list.
func (a *client) waits(id string, waited time.Duration) {
	a.Helper()
	if a.wantOther(a.theirs, a.try(id, waited)).Waiting {
		a.Errorf("a refused acquire says that others wait, which only a grant may")
	}
}

// wantWaiting sends an operation that is granted, and checks whether the answer says that others wait.
func (a *client) wantWaiting(waiting bool, op quorum.Op) {
	a.Helper()
	if got := a.want(quorum.Mine, op).Waiting; got != waiting {
		a.Errorf("%v of %q says that others wait: %t, want %t", op.Kind, op.Key, got, waiting)
	}
}
