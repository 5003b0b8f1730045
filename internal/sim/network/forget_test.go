package network_test

import (
	"os"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/sim/network"
)

func TestForget_SilentlyDropsOnlyIdleConnections(t *testing.T) {
	inBubble(t, func(t *testing.T, l *network.Link) {
		idleClient, idleServer := connect(t, l)
		time.Sleep(time.Second)
		busyClient, busyServer := connect(t, l)
		l.Forget(time.Second)

		send(t, busyClient, "ping")
		wantArrival(t, busyServer, "ping", 0)
		send(t, idleClient, "ping")
		send(t, idleServer, "pong")
		for _, end := range []*network.Conn{idleClient, idleServer} {
			if err := end.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
				t.Fatal(err)
			}
			wantReadError(t, end, os.ErrDeadlineExceeded)
		}
	})
}
