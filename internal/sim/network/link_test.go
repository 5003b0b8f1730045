package network_test

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/internal/sim/network"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

const (
	toServer, toClient, both = faultproxy.ToServer, faultproxy.ToClient, faultproxy.Both
	// moment is long enough for a message to arrive over a link without faults, or over a link whose Hold has just ended.
	moment = time.Millisecond
)

// inBubble runs a test with a new link inside a synctest bubble.
func inBubble(t *testing.T, test func(t *testing.T, l *network.Link)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, network.New(1, 0, 0)) })
}

// connect opens a connection that the server accepts.
func connect(t *testing.T, l *network.Link) (client, server *network.Conn) {
	t.Helper()
	client, server = l.Connect("server")
	if err := server.AwaitClient(); err != nil {
		t.Fatal(err)
	}
	server.Answer(true)
	if err := client.AwaitAnswer(t.Context()); err != nil {
		t.Fatal(err)
	}
	return client, server
}

func send(t *testing.T, c *network.Conn, text string) {
	t.Helper()
	if _, err := c.Write([]byte(text)); err != nil {
		t.Fatal(err)
	}
}

// wantArrival requires text to arrive after d, within a moment.
func wantArrival(t *testing.T, c *network.Conn, text string, d time.Duration) {
	t.Helper()
	began, got := time.Now(), make([]byte, len(text))
	_, err := io.ReadFull(c, got)
	if took := time.Since(began); string(got) != text || took < d || took > d+moment {
		t.Errorf("after %v, read %q (%v), want %q after %v", took, got, err, text, d)
	}
}

// wantReadError requires the next read to return the error.
func wantReadError(t *testing.T, c *network.Conn, want error) {
	t.Helper()
	if n, err := c.Read(make([]byte, 1)); !errors.Is(err, want) {
		t.Errorf("read %d bytes, %v; want %v", n, err, want)
	}
}

func TestLink_AppliesLatencyAndJitter(t *testing.T) {
	inBubble(t, func(t *testing.T, l *network.Link) {
		carry := func() time.Duration {
			began := time.Now()
			l.Carry(toServer, uint64(began.UnixNano()), 0, nil)
			return time.Since(began)
		}
		l.SetWeather(network.Weather{Least: time.Millisecond, Most: 2 * time.Millisecond, TailShare: 0.1, Tail: time.Second})
		slow, most := 0, time.Duration(0)
		for range 1000 {
			if took := carry(); took < time.Millisecond {
				t.Errorf("a message took %v", took)
			} else if took > 3*time.Millisecond {
				slow++
				most = max(most, took)
			}
		}
		if slow < 70 || slow > 130 || most < 500*time.Millisecond || most > time.Second+3*time.Millisecond {
			t.Errorf("%d of 1000 were slow, and took up to %v; want about 100, up to a second", slow, most)
		}
		l.SetWeather(network.Weather{})
		l.Delay(toServer, 100*time.Millisecond, 50*time.Millisecond)
		seen := make(map[time.Duration]bool)
		for range 10 {
			took := carry()
			seen[took] = true
			if took < 100*time.Millisecond || took > 151*time.Millisecond {
				t.Errorf("a delayed message took %v", took)
			}
		}
		if len(seen) < 10 {
			t.Errorf("10 delays with jitter were %d different ones", len(seen))
		}
	})
}

// Bytes on one connection keep their order. Separate messages sent with Carry may overtake each other, but never arrive at
// the same instant.
func TestLink_KeepsByteOrderOnConnectionButReordersSeparateMessages(t *testing.T) {
	inBubble(t, func(t *testing.T, l *network.Link) {
		client, server := connect(t, l)
		l.Delay(toServer, 0, 10*time.Millisecond)
		sent := ""
		for i := range 200 {
			sent += string(rune('a' + i%26))
			send(t, client, sent[i:])
			time.Sleep(100 * time.Microsecond)
		}
		got := make([]byte, len(sent))
		if _, err := io.ReadFull(server, got); string(got) != sent {
			t.Errorf("%q came as %q (%v)", sent, got, err)
		}

		var (
			work     sync.WaitGroup
			mu       sync.Mutex
			arrivals []time.Time
			order    []int
		)
		others := []*network.Link{l, network.New(1, 0, 1), network.New(1, 1, 0)}
		for i := range 200 {
			work.Go(func() {
				others[i%3].Carry(toServer, uint64(i), 0, nil)
				mu.Lock()
				defer mu.Unlock()
				arrivals, order = append(arrivals, time.Now()), append(order, i)
			})
		}
		work.Wait()
		if slices.IsSorted(order) || len(slices.Compact(arrivals)) < 200 {
			t.Errorf("200 messages arrived in the order %v, at %d times", order, len(slices.Compact(arrivals)))
		}
	})
}

func TestHold_BuffersOneDirectionUntilRelease(t *testing.T) {
	inBubble(t, func(t *testing.T, l *network.Link) {
		client, server := connect(t, l)
		l.Hold(toServer)
		l.Hold(toServer)
		send(t, client, "early ")
		time.Sleep(time.Second)
		send(t, client, "late")
		send(t, server, "answer")
		wantArrival(t, client, "answer", 0)
		if err := client.Close(); err != nil {
			t.Error(err)
		}
		time.AfterFunc(time.Minute, func() { l.Release(toServer) })
		wantArrival(t, server, "early late", time.Minute)
		wantReadError(t, server, io.EOF)
		if held := l.CountIn(toServer, faultproxy.Held); held != 3 { // including the end of the stream
			t.Errorf("%d messages were held, want 3", held)
		}
	})
}

// While a client is halted, what it has sent before still arrives.
func TestHalt_DelaysOnlyLaterWrites(t *testing.T) {
	inBubble(t, func(t *testing.T, l *network.Link) {
		client, server := connect(t, l)
		l.Delay(toServer, time.Second, 0)
		send(t, client, "before ")
		time.Sleep(moment)
		l.Halt()
		l.Halt()
		send(t, client, "during")
		wantArrival(t, server, "before ", time.Second-moment)
		time.AfterFunc(time.Minute, l.GoOn)
		time.AfterFunc(time.Hour, l.GoOn)
		wantArrival(t, server, "during", time.Hour)
	})
}

// A reset loses data in flight, but not data that has arrived. Both ends notice the reset, even if the link is held.
func TestReset_LosesDataInFlight(t *testing.T) {
	inBubble(t, func(t *testing.T, l *network.Link) {
		client, server := connect(t, l)
		send(t, client, "arrived")
		time.Sleep(moment)
		send(t, client, "under way")
		l.Hold(both)
		if n := l.Reset(); n != 1 || l.CountIn(0, faultproxy.WasReset) != 1 {
			t.Errorf("%d connections were reset, want 1", n)
		}
		wantReadError(t, client, syscall.ECONNRESET)
		if _, err := client.Write([]byte("x")); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("writing to a connection that was reset: %v", err)
		}
		l.Release(both)
		wantArrival(t, server, "arrived", 0)
		wantReadError(t, server, syscall.ECONNRESET)
	})
}

func TestCarry_ReturnsFalseForLostMessage(t *testing.T) {
	inBubble(t, func(t *testing.T, l *network.Link) {
		lost := make(chan struct{})
		l.Hold(both)
		time.AfterFunc(time.Second, func() { close(lost) })
		if l.Carry(toClient, 1, 0, lost) {
			t.Error("Carry() = true for a lost message, want false")
		}
	})
}

// Dialing blocks while the link is held, until the context expires. A server that refuses causes ECONNREFUSED.
func TestDial_TimesOutOnBlockedLinkAndFailsIfServerRefuses(t *testing.T) {
	inBubble(t, func(t *testing.T, l *network.Link) {
		l.Hold(toServer)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		client, _ := l.Connect("server")
		if err := client.AwaitAnswer(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("over a held link: %v", err)
		}
		l.Release(toServer)
		client, server := l.Connect("server")
		server.Answer(false)
		if err := client.AwaitAnswer(t.Context()); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("a refused connection: %v", err)
		}
	})
}

// Two overlapping delays add up. If several faults block the same direction of a link, that direction stays blocked until
// the last of them ends.
func TestFaults_OverlappingFaultsAddUp(t *testing.T) {
	inBubble(t, func(t *testing.T, l *network.Link) {
		r := experiment.NewRecorder(func() time.Duration { return 0 }, nil)
		faults := network.NewFaults(l, "c1", "n1", r)
		start := func(f experiment.Fault) (endFault func()) {
			t.Helper()
			endFault, err := faults.Start(f)
			if err != nil {
				t.Fatal(err)
			}
			return endFault
		}
		client, server := connect(t, l)
		slow := start(experiment.Fault{Kind: experiment.SlowReply, By: time.Second})
		slower := start(experiment.Fault{Kind: experiment.Delay, By: time.Second})
		send(t, server, "slow")
		began := time.Now()
		if _, err := client.Read(make([]byte, 9)); err != nil || time.Since(began) < 2*time.Second {
			t.Errorf("a reply with two delays came after %v, %v", time.Since(began), err)
		}
		slow()
		slower()
		cut, oneWay := start(experiment.Fault{Kind: experiment.Cut}), start(experiment.Fault{Kind: experiment.CutReply})
		cut()
		send(t, client, "asks")
		wantArrival(t, server, "asks", 0)
		send(t, server, "reply")
		time.AfterFunc(time.Minute, oneWay)
		wantArrival(t, client, "reply", time.Minute)
		start(experiment.Fault{Kind: experiment.Reset})()
		drop := start(experiment.Fault{Kind: experiment.DropReply})
		if !faults.Drops() {
			t.Error("replies are not dropped")
		}
		if drop(); faults.Drops() {
			t.Error("replies are still dropped after the fault has ended")
		}
		if _, err := faults.Start(experiment.Fault{Kind: experiment.Lose}); !errors.Is(err, experiment.ErrUnsupported) {
			t.Errorf("a link that loses messages: %v", err)
		}
		var met []string
		for _, e := range r.History() {
			met = append(met, string(e.Fault))
		}
		if got, want := strings.Join(met, " "), "slow-reply delay cut-reply reset"; got != want {
			t.Errorf("the faults that took effect are %q, want %q", got, want)
		}
	})
}
