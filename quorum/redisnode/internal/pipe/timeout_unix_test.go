//go:build unix

package pipe

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/conn"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
)

// A server counts as unresponsive when its reply is overdue. The exception is a reply that has arrived in the socket but has
// not been read yet. The exception does not apply while the goroutine that should read the reply is blocked in a write.
func TestSilence_ServerIsNotUnresponsiveWhileItsReplyWaitsInSocket(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		unread, writing, silent bool
	}{
		"nothing has arrived":                       {silent: true},
		"a reply waits to be read":                  {unread: true},
		"the goroutine that reads is stuck writing": {unread: true, writing: true, silent: true},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			here, there := loopback(t)
			now := time.Now()
			node := &Pipe{link: &link{Conn: conn.Conn{Socket: *dial.NewSocket(here)}}, writing: tc.writing}
			node.box.send(&batch{}, now.Add(-maxSilence))
			if tc.unread {
				if _, err := there.Write([]byte("+")); err != nil {
					t.Fatal(err)
				}
				awaitData(t, here)
			}
			silence, l := node.silence(now)
			owes := l != nil
			if silent := silence >= maxSilence; !owes || silent != tc.silent {
				t.Errorf("silent for %v (owes %v), want silent %v", silence, owes, tc.silent)
			}
		})
	}
}

// A process can stall after it has taken a batch and before it has written it. That is no silence of the server, so the pipe checks
// again soon, and does not yet look for another connection.
func TestSilence_IsCheckedAgainAfterStallOfThisProcess(t *testing.T) {
	t.Parallel()
	const silence = suspectAfter + 2*recently
	tests := map[string]struct{ overslept, nextCheck time.Duration }{
		"the timer is on time": {0, maxSilence - silence},
		"the timer is late":    {2 * recently, recently},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				now := time.Now()
				node := &Pipe{link: &link{}, writing: true, timer: time.NewTimer(time.Hour), timerAt: now.Add(-tc.overslept)}
				node.opening.goroutines.Store(maxAttemptGoroutines) // keeps the node from dialing
				node.box.send(&batch{}, now.Add(-silence))
				if node.onTimer(); node.link == nil {
					t.Error("the connection is dropped, want it kept")
				}
				if got := node.timerAt.Sub(now); got != tc.nextCheck {
					t.Errorf("the next check is in %v, want %v", got, tc.nextCheck)
				}
			})
		})
	}
}

// A request whose deadline has passed gets extra time while unread replies are waiting in the socket, because one of them
// may be its reply. Once all replies are read and the request is still unanswered, the request soon times out.
func TestTimeout_IsExtendedOnlyWhileRepliesAreUnread(t *testing.T) {
	t.Parallel()
	here, there := loopback(t)
	now := time.Now()
	late := &request{deadline: now}
	// closed keeps the node from starting timers
	node := &Pipe{link: &link{Conn: conn.Conn{Socket: *dial.NewSocket(here)}}, dueAt: now, closed: true}
	node.box.send(&batch{requests: []*request{late}}, now)
	if _, err := there.Write([]byte("+")); err != nil {
		t.Fatal(err)
	}
	awaitData(t, here)
	if failed := node.takeLate(now); len(failed) > 0 {
		t.Fatalf("failed before its reply was read: %v", failed[0].answer.Err)
	}
	if _, err := here.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	node.link.heard = now
	if failed := node.takeLate(now.Add(recently)); len(failed) != 1 {
		t.Error("the request has not failed, want a timeout once the only reply is read")
	}
}

// awaitData waits until there is something to read, and leaves it there.
func awaitData(t *testing.T, c net.Conn) {
	t.Helper()
	raw, err := c.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	if err := raw.Read(func(uintptr) (done bool) { return dial.NewSocket(c).Peek() != dial.HasNothing }); err != nil {
		t.Fatal(err)
	}
}

// loopback returns the two ends of a TCP connection.
func loopback(t *testing.T) (here, there net.Conn) {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	if here, err = new(net.Dialer).DialContext(t.Context(), "tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = here.Close() })
	if there, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = there.Close() })
	return here, there
}
