package waiting

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

// A heard is an announcement with its time of arrival and the rank of its sender. The key's home node has rank 0.
type heard struct {
	at   time.Duration
	rank int
	quorum.Announcement
}

func freed(at time.Duration, rank int, waiter string) heard {
	return heard{at, rank, quorum.Announcement{Kind: quorum.Freed, Waiter: waiter}}
}

func taken(at time.Duration, rank int, waiter string) heard {
	return heard{at, rank, quorum.Announcement{Kind: quorum.Taken, Waiter: waiter}}
}

func listening(at time.Duration, rank int) heard {
	return heard{at, rank, quorum.Announcement{Kind: quorum.Listening}}
}

// The waiter "us" is subscribed to five nodes with a round trip of 1 ms, and its next poll is at 500 ms. A node's
// announcement of a release names the waiter that should try first. If it names another waiter, "us" delays its own
// attempt by 5 ms, which the cases call holding back.
func TestRetrySchedule_AnnouncementsDetermineNextAttempt(t *testing.T) {
	const ms = time.Millisecond
	const us, them = "us", "them"
	tests := map[string]struct {
		heard    []heard
		due      time.Duration
		notified bool
	}{
		"at the poll, without announcements": {due: 500 * ms},
		"at once, if the home node names us": {heard: []heard{freed(10*ms, 0, us)}, due: 10 * ms, notified: true},
		"a round trip later, if another node names us": {
			heard: []heard{freed(10*ms, 1, us)}, due: 11 * ms, notified: true,
		},
		"a round trip later even if a majority names us, as the home node may disagree": {
			heard: []heard{freed(10*ms, 3, us), freed(10*ms+200, 1, us), freed(10*ms+300, 2, us)}, due: 11 * ms, notified: true,
		},
		"a round trip later even if one node names us three times": {
			heard: []heard{freed(10*ms, 1, us), freed(10*ms+1, 1, us), freed(10*ms+2, 1, us)},
			due:   11 * ms, notified: true,
		},
		"after holding back, if another waiter is named and does not take the lock": {
			heard: []heard{freed(10*ms, 0, them)}, due: 16 * ms,
		},
		"after holding back, if a majority names another waiter": {
			heard: []heard{freed(10*ms, 0, them), freed(10*ms, 1, them), freed(10*ms, 2, them)}, due: 16 * ms,
		},
		"after holding back, if only the home node names another waiter": {
			heard: []heard{freed(10*ms, 3, us), freed(10*ms, 0, them), freed(10*ms, 2, us)}, due: 16 * ms,
		},
		"at once, if only the home node names us": {
			heard: []heard{freed(10*ms, 3, them), freed(11*ms, 0, us)}, due: 11 * ms, notified: true,
		},
		"at the poll, if the named waiter takes the lock": {
			heard: []heard{freed(10*ms, 0, them), taken(11*ms, 0, them)}, due: 500 * ms,
		},
		"after holding back, if other nodes name us after the lock was taken, which may be a later release": {
			heard: []heard{freed(10*ms, 0, them), taken(11*ms, 0, them), freed(11*ms, 1, us), freed(12*ms, 2, us)},
			due:   17 * ms,
		},
		"a round trip after the next release, if we won only the home node": {
			heard: []heard{taken(10*ms, 0, us), freed(20*ms, 1, us)}, due: 21 * ms, notified: true,
		},
		"at once, if the next release names us": {
			heard: []heard{freed(10*ms, 0, them), taken(11*ms, 0, them), freed(20*ms, 0, us)}, due: 20 * ms, notified: true,
		},
		"after holding back, if a new subscription may have missed a release": {heard: []heard{listening(10*ms, 2)}, due: 15 * ms},
		"at once, if we were named but another waiter took the lock": {
			heard: []heard{freed(10*ms, 0, us), taken(11*ms, 0, them)}, due: 11 * ms,
		},
		"at once, if another waiter took our turn and released the lock": {
			heard: []heard{freed(10*ms, 0, us), taken(11*ms, 0, them), freed(14*ms, 0, them)}, due: 14 * ms,
		},
		"at once, if another waiter took our turn unannounced and released the lock": {
			heard: []heard{freed(10*ms, 0, us), freed(14*ms, 0, them)}, due: 14 * ms,
		},
		"at once, if a second release names us": {
			heard: []heard{freed(10*ms, 0, them), freed(14*ms, 0, us)}, due: 14 * ms, notified: true,
		},
		"never later than the poll": {heard: []heard{freed(499*ms, 0, them)}, due: 500 * ms},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			v := retrySchedule{self: us}
			v.begin(ms, 5*ms)
			v.sleepUntil(clock.Instant(500 * ms))
			for _, h := range test.heard {
				v.handle(clock.Instant(h.at), h.rank, h.rank, h.Announcement)
			}
			if v.due != clock.Instant(test.due) || v.isNotified() != test.notified {
				t.Errorf("the next attempt is at %v, notified: %v; want %v, %v", time.Duration(v.due), v.isNotified(), test.due, test.notified)
			}
		})
	}
}

func TestRetrySchedule_KeepsAnnouncementReceivedDuringAttempt(t *testing.T) {
	v := retrySchedule{self: "us"}
	v.begin(1, 5)
	v.handle(10, 0, 0, quorum.Announcement{Kind: quorum.Freed, Waiter: "us"})
	v.sleepUntil(500)
	if v.due != 10 {
		t.Errorf("the next try is at %d, want 10: the lock was freed after the attempt had been refused", v.due)
	}
	v.begin(1, 5)
	v.sleepUntil(500)
	if v.due != 500 || v.isNotified() {
		t.Errorf("after another attempt the next one is at %d, want 500: an announcement counts only once", v.due)
	}
}

func TestRetrySchedule_WaiterOnNoWaiterListRetriesWhenAnotherTakesLock(t *testing.T) {
	v := retrySchedule{self: "us", unlisted: true}
	v.begin(1, 5)
	v.sleepUntil(500)
	v.unlisted = true
	v.handle(10, 0, 0, quorum.Announcement{Kind: quorum.Taken, Waiter: "them"})
	if v.due != 10 {
		t.Errorf("the next attempt is at %d, want 10, so that the waiter gets on the waiter lists", v.due)
	}
}
