package pubsub

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// A subscriptionsFixture holds the subscriptions under test, a fake clock, and the announcements that listeners received.
type subscriptionsFixture struct {
	*testing.T
	subs  subscriptions
	now   time.Time
	heard []string
}

func (d *subscriptionsFixture) listen(key, waiter string) *listener {
	l := newListener(key, waiter, func(a quorum.Announcement) { d.heard = append(d.heard, fmt.Sprint(key, " ", a.Kind, a.Waiter)) })
	d.subs.add(l)
	return l
}

// plan checks which channels the next plan subscribes to and unsubscribes from, and whether a connection is still needed.
func (d *subscriptionsFixture) plan(join, leave []string, wanted bool) {
	d.Helper()
	j, l, w := d.subs.plan(d.now, linger)
	if fmt.Sprint(j, l, w) != fmt.Sprint(join, leave, wanted) {
		d.Errorf("plan: join %q, leave %q, wanted %v; want %q, %q, %v", j, l, w, join, leave, wanted)
	}
}

func (d *subscriptionsFixture) hears(want ...string) {
	d.Helper()
	deliver(d.subs.listening())
	if strings.Join(d.heard, ", ") != strings.Join(want, ", ") {
		d.Errorf("heard %q, want %q", d.heard, want)
	}
	d.heard = nil
}

func (d *subscriptionsFixture) confirm(channels []string) {
	for _, channel := range channels {
		d.subs.confirm(channel)
	}
}

// takenOnes is the channel for acquisitions of "key", and freedOnes the channel that wakes the waiter "w".
var takenOnes, freedOnes = takenChannel("key").name(), freedChannel("w").name()

func TestSubscriptions_DeliverOnceConfirmedAndUnsubscribeAfterIdlePeriod(t *testing.T) {
	channel := []string{takenOnes, freedOnes}
	d := &subscriptionsFixture{T: t, now: time.Now()}
	d.plan(nil, nil, false)
	first := d.listen("key", "w")
	d.plan(channel, nil, true)
	d.plan(nil, nil, true)
	deliver(d.subs.message(freedOnes, "f w key")) // dropped: the listener has not received Listening yet
	d.hears()
	d.subs.confirm("another")
	d.hears()
	d.confirm(channel)
	d.hears("key listening")
	second := d.listen("key", "w")
	deliver(d.subs.message(freedOnes, "f w key"))
	d.hears("key freedw", "key listening")
	for _, nonsense := range []string{"", "f", "f w", "x w key", "f w other", "f w  key"} {
		deliver(d.subs.message(freedOnes, nonsense))
	}
	d.hears()
	deliveries := d.subs.message(takenOnes, "t w key")
	first.stopped.Store(true) // stopped between routing and delivery
	deliver(deliveries)
	d.hears("key takenw")
	d.subs.remove(first, d.now)
	d.subs.remove(second, d.now)
	d.subs.remove(second, d.now.Add(time.Hour))
	d.now = d.now.Add(linger - 1)
	d.plan(nil, nil, true)
	d.now = d.now.Add(1)
	d.plan(nil, channel, false)
	d.plan(nil, nil, false)
}

// The node must not unsubscribe from a channel before the server has confirmed the SUBSCRIBE. Otherwise, if the node
// subscribed to the channel again, it could mistake the first confirmation for the confirmation of the second SUBSCRIBE.
func TestSubscriptions_UnsubscribeOnlyAfterConfirmation(t *testing.T) {
	channel := []string{takenOnes, freedOnes}
	d := &subscriptionsFixture{T: t, now: time.Now()}
	d.subs.remove(d.listen("key", "w"), d.now)
	d.plan(channel, nil, true)
	d.now = d.now.Add(linger)
	d.plan(nil, nil, false)
	d.confirm(channel)
	d.plan(nil, channel, false)
}

// After each connection loss, listeners receive Listening again once their channels are resubscribed.
func TestSubscriptions_AnnounceListeningAfterReconnect(t *testing.T) {
	channel := []string{takenOnes, freedOnes}
	d := &subscriptionsFixture{T: t, now: time.Now()}
	d.listen("key", "w")
	for range 2 {
		d.plan(channel, nil, true)
		d.confirm(channel)
		d.hears("key listening")
		d.subs.lost()
		deliver(d.subs.message(freedOnes, "f w key"))
		d.hears()
	}
}

// Several keys and several waiters can share one Pub/Sub channel, but each waiter must receive only the messages that are
// meant for it. A listener without a waiter ID receives every message for its key, exactly once.
func TestSubscriptions_RouteMessagesToMatchingListeners(t *testing.T) {
	d := &subscriptionsFixture{T: t, now: time.Now()}
	d.listen("key", "w")
	d.listen("key", "next")
	d.listen("other", "w")
	d.plan([]string{takenChannel("other").name(), takenOnes, freedChannel("next").name(), freedOnes}, nil, true)
	d.confirm([]string{takenOnes, freedOnes, freedChannel("next").name(), takenChannel("other").name()})
	d.hears("key listening", "key listening", "other listening")
	deliver(d.subs.message(freedOnes, "f w key"))
	d.hears("key freedw")
	deliver(d.subs.message(freedChannel("next").name(), "b w key"))
	d.hears("key freedw")
	deliver(d.subs.message(takenOnes, "t w key"))
	d.hears("key takenw", "key takenw")
	d.listen("key", "")
	d.subs.plan(d.now, linger)
	for p := range channelID(channelCount) {
		d.subs.confirm(p.name())
	}
	d.hears("key listening")
	deliver(d.subs.message(freedOnes, "f w key"))
	d.hears("key freedw", "key freedw")
	deliver(d.subs.message(freedOnes, "b other key"))
	d.hears("key freedother")
}

func FuzzParseChannel(f *testing.F) {
	for _, channel := range []string{takenOnes, freedOnes, "", "redlock:taken:64", "redlock:freed:-1", "redlock:freed:", "redlock:taken:+1"} {
		f.Add(channel)
	}
	f.Fuzz(func(t *testing.T, channel string) {
		if p, known := parseChannel(channel); known && (p < 0 || p >= channelCount) {
			t.Errorf("parseChannel(%q) = %d, want an ID below channelCount", channel, p)
		}
	})
}
