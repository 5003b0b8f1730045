package measure

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// connectThrough returns both ends of a connection through a proxy with that distance.
func connectThrough(t *testing.T, distance time.Duration) (client, server net.Conn) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer listener.Close()
	delay, err := StartDelay(t.Context(), distance, []string{listener.Addr().String()})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, delay.Close()) })
	client, err = net.Dial("tcp", delay.Addrs[0])
	testkit.Must(t, err)
	t.Cleanup(func() { client.Close() })
	server, err = listener.Accept()
	testkit.Must(t, err)
	t.Cleanup(func() { server.Close() })
	deadline := time.Now().Add(time.Minute)
	testkit.Must(t, errors.Join(client.SetDeadline(deadline), server.SetDeadline(deadline)))
	return client, server
}

func TestDelay_ForwardsAllBytesAndThenTheClose(t *testing.T) {
	for _, sender := range []string{"client", "server"} {
		t.Run(sender, func(t *testing.T) {
			from, to := connectThrough(t, time.Millisecond)
			if sender == "server" {
				from, to = to, from
			}
			sent := make([]byte, 10*readSize)
			rand.Read(sent)
			written := make(chan error, 1)
			go func() {
				_, err := from.Write(sent)
				written <- errors.Join(err, from.Close())
			}()
			got, err := io.ReadAll(to)
			testkit.Must(t, errors.Join(err, <-written))
			if !bytes.Equal(got, sent) {
				t.Errorf("received %d bytes that differ from the %d that were sent", len(got), len(sent))
			}
		})
	}
}

// The second reply is sent while the first one is delayed. It must not be delivered together with the first one.
func TestDelay_DelaysEachReplyByTheWholeDistance(t *testing.T) {
	const distance = 10 * time.Millisecond
	client, server := connectThrough(t, distance)
	var lastSent time.Time
	for range 2 {
		time.Sleep(distance / 2)
		lastSent = time.Now()
		_, err := server.Write([]byte("x"))
		testkit.Must(t, err)
	}
	_, err := io.ReadFull(client, make([]byte, 2))
	testkit.Must(t, err)
	if took := time.Since(lastSent); took < distance {
		t.Errorf("the second reply took %v, want at least %v", took, distance)
	}
}

func TestDelay_RoundTripIncludesTheDistance(t *testing.T) {
	const distance = 500 * time.Microsecond
	delay, err := StartDelay(t.Context(), distance, []string{quorumtest.RedisServer(t).Addr()})
	testkit.Must(t, err)
	defer delay.Close()
	if got, err := delay.RoundTrip(t.Context()); err != nil || got.Duration() < distance {
		t.Errorf("RoundTrip() = %v, %v; want at least %v", got.Duration(), err, distance)
	}
}

func TestStartDelay_StartsNoProxyWithoutDistance(t *testing.T) {
	servers := []string{"first", "second"}
	delay, err := StartDelay(t.Context(), 0, servers)
	testkit.Must(t, err)
	testkit.Must(t, delay.Close())
	if !slices.Equal(delay.Addrs, servers) {
		t.Errorf("Addrs = %q, want %q", delay.Addrs, servers)
	}
}

// A program that does not call Work would otherwise start copies of itself without end.
func TestStartDelay_RefusesInProcessThatShouldBeTheProxy(t *testing.T) {
	t.Setenv(delayVariable, "{}")
	if _, err := StartDelay(t.Context(), time.Millisecond, nil); err == nil || !strings.Contains(err.Error(), "must call Suite.Work") {
		t.Errorf("StartDelay() = %v, want an error that names Suite.Work", err)
	}
}
