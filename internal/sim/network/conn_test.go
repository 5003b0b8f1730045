package network_test

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/sim/network"
)

// A deadline interrupts a read that is already blocked, and no data is lost.
func TestReadDeadline_InterruptsBlockedRead(t *testing.T) {
	for name, tc := range map[string]struct {
		deadline func() time.Time
		want     time.Duration // when the read ends after the deadline was set
	}{
		"the past":   {func() time.Time { return time.Unix(1, 0) }, 0},
		"now":        {time.Now, 0},
		"the future": {func() time.Time { return time.Now().Add(time.Second) }, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, l *network.Link) {
				client, server := connect(t, l)
				if err := client.SetReadDeadline(time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)); err != nil {
					t.Error(err)
				}
				time.AfterFunc(time.Minute, func() { _ = client.SetDeadline(tc.deadline()) })
				began := time.Now()
				wantReadError(t, client, os.ErrDeadlineExceeded)
				if took := time.Since(began); took != time.Minute+tc.want {
					t.Errorf("the read ended after %v, want %v", took, time.Minute+tc.want)
				}
				send(t, server, "text")
				time.Sleep(moment)
				wantReadError(t, client, os.ErrDeadlineExceeded) // the deadline still applies
				if _, err := client.Write([]byte("x")); !errors.Is(err, os.ErrDeadlineExceeded) {
					t.Errorf("writing past the deadline: %v", err)
				}
				if err := client.SetDeadline(time.Time{}); err != nil {
					t.Error(err)
				}
				wantArrival(t, client, "text", 0)
			})
		})
	}
}

// Data that the client sent before Close still arrives. Every other operation on the connection returns net.ErrClosed.
func TestClose_DeliversSentDataAndFailsOtherCalls(t *testing.T) {
	inBubble(t, func(t *testing.T, l *network.Link) {
		client, server := connect(t, l)
		waiting := make(chan error)
		for range 2 {
			go func() {
				_, err := client.Read(make([]byte, 1))
				waiting <- err
			}()
		}
		time.Sleep(moment)
		send(t, client, "last words")
		errClose := client.Close()
		_, errWrite := client.Write([]byte("x"))
		_, errRead := client.Read(make([]byte, 1))
		for name, err := range map[string]error{
			"a read that waited": <-waiting, "another": <-waiting, "read": errRead, "write": errWrite,
			"close": client.Close(), "deadline": client.SetDeadline(time.Now()),
		} {
			if !errors.Is(err, net.ErrClosed) || errClose != nil {
				t.Errorf("%s on a closed connection (%v): %v", name, errClose, err)
			}
		}
		wantArrival(t, server, "last", 0) // a reader gets as much as fits into its buffer
		wantArrival(t, server, " words", 0)
		if _, err := server.Read(make([]byte, 1)); err != io.EOF { //nolint:errorlint // readers compare with ==
			t.Errorf("the end of the stream: %v, want a bare EOF", err)
		}
	})
}
