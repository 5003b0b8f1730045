package fakeredis_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/internal/sim/network"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// wantNext checks the next message that arrives without a request.
func (s *respConn) wantNext(t testing.TB, want string) {
	t.Helper()
	if got, err := s.read(); err != nil || got.String() != want {
		t.Errorf("next message = %v (%v), want %s", got, err, want)
	}
}

// Pub/Sub behaves the same on the fake and on a real server. Each has one subscriber and one publisher.
func TestPubSub_MatchesRealServer(t *testing.T) {
	addr := quorumtest.RedisServer(t).Addr()
	for _, protocol := range []string{"2", "3"} {
		d := newServerPair(t, addr)
		d.begin(protocol)
		publishers := map[*respConn]*respConn{d.ours: dial(t, d.fake.Link(1)), d.theirs: dialReal(t, addr)}
		unasked := func() {
			t.Helper()
			ours, errO := d.ours.read()
			theirs, errT := d.theirs.read()
			if errO != nil || errT != nil || ours.String() != theirs.String() {
				t.Fatalf("RESP%s: the fake pushed %v (%v), the real server %v (%v)", protocol, ours, errO, theirs, errT)
			}
		}
		publish := func(channel, text string, receivers int) {
			t.Helper()
			for _, p := range publishers {
				p.want(t, fmt.Sprint(":", receivers), "PUBLISH", channel, text)
			}
		}
		d.both([]string{"UNSUBSCRIBE"}, []string{"SUBSCRIBE"}, []string{"SUBSCRIBE", "a", "b"})
		unasked()
		publish("a", "with\r\nlines", 1)
		unasked()
		publish("c", "nobody's", 0)
		d.both([]string{"SUBSCRIBE", "a"}, []string{"PING"}, []string{"PING", "hello"}, []string{"PING", "hello", "you"})
		d.both([]string{"GET", "key"}, []string{"NONSENSE"}, []string{"GET"}, []string{"UNSUBSCRIBE", "c"})
		d.both([]string{"UNSUBSCRIBE", "a"})
		publish("a", "left", 0)
		publish("b", "still there", 1)
		unasked()
		d.both([]string{"UNSUBSCRIBE", "b"}, []string{"GET", "key"}, []string{"SUBSCRIBE", "b"}, []string{"UNSUBSCRIBE"}, []string{"GET", "key"})
		publish("b", "gone", 0)
	}
}

// A published message reaches a subscriber over the subscriber's simulated network link, so a delay or hold of that link
// delays the message. After a reset of the link, the subscriber no longer receives messages.
func TestPubSub_FaultsOnSubscriberLinkDelayOrDropMessages(t *testing.T) {
	inBubble(t, func(t *testing.T, s *fakeredis.Server, l *fakeredis.Link) {
		publisher, subscriber := dial(t, s.Link(1)), dial(t, l)
		subscriber.want(t, `*[$"subscribe" $"news" :1]`, "SUBSCRIBE", "news")
		l.Delay(faultproxy.ToClient, time.Second, 0)
		began := time.Now()
		publisher.want(t, ":1", "PUBLISH", "news", "first")
		subscriber.wantNext(t, `*[$"message" $"news" $"first"]`)
		if took := time.Since(began); took < time.Second {
			t.Errorf("the message arrived after %v, want a delay of at least 1s", took)
		}
		l.Hold(faultproxy.ToClient)
		publisher.want(t, ":1", "PUBLISH", "news", "held")
		l.Release(faultproxy.ToClient)
		subscriber.wantNext(t, `*[$"message" $"news" $"held"]`)
		l.Reset()
		pass(moment)
		publisher.want(t, ":0", "PUBLISH", "news", "unheard")
	})
}

func TestLoseAnnouncements_DropsGivenFractionOfPubSubMessages(t *testing.T) {
	for share, within := range map[float64][2]int{0: {0, 0}, 0.5: {400, 600}, 1: {1000, 1000}} {
		inBubble(t, func(t *testing.T, s *fakeredis.Server, l *fakeredis.Link) {
			publisher, subscriber := dial(t, s.Link(1)), dial(t, l)
			subscriber.want(t, `*[$"subscribe" $"news" :1]`, "SUBSCRIBE", "news")
			s.LoseAnnouncements(share)
			for range 1000 {
				publisher.want(t, ":1", "PUBLISH", "news", "perhaps")
			}
			s.LoseAnnouncements(0)
			publisher.want(t, ":1", "PUBLISH", "news", "last")
			heard := 0
			for v, err := subscriber.read(); v.list[2].text != "last"; v, err = subscriber.read() {
				testkit.Must(t, err)
				heard++
			}
			if lost := l.CountIn(0, network.Unheard); lost != 1000-heard || lost < within[0] || lost > within[1] {
				t.Errorf("share %v: %d lost of 1000, %d heard", share, lost, heard)
			}
		})
	}
}
