package gateway_test

import (
	"log/slog"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/gateway"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
)

// At the connection limit, the gateway closes the oldest unauthenticated connection to admit a new one.
func TestMaxConnections_EvictsOldestUnauthenticatedClient(t *testing.T) {
	t.Parallel()
	const most = 4
	s := newFleet(t).gateway(gateway.WithUsers(users(t)), gateway.WithMaxConnections(most))
	user := s.login("app")
	anonymousConns := make([]*rawConn, most-1)
	for i := range anonymousConns {
		anonymousConns[i] = s.dial()
		testkit.Eventually(t, "the client is connected", func() bool { return s.Stats().Connections == i+2 })
	}
	for i, anonymousConn := range anonymousConns {
		s.login("app")
		if got := anonymousConn.read(); got != "closed" {
			t.Errorf("the oldest unauthenticated connection read %q, want closed", got)
		}
		if got := s.Stats().CrowdedOut; got != uint64(i)+1 {
			t.Errorf("CrowdedOut = %d, want %d", got, i+1)
		}
	}
	last := s.dial()
	if got := last.read(); got != "-ERR max number of clients reached" {
		t.Errorf("with all connections authenticated, a new connection read %q, want the max clients error", got)
	}
	user.want("RESET", "+RESET") // RESET logs the user out
	s.login("app")
	if got := user.read(); got != "closed" {
		t.Errorf("the connection that sent RESET read %q, want closed", got)
	}
}

// Password checks are slow, so logins queue up. When a connection is evicted, its queued login must be canceled.
func TestProveMaxConnections_EvictionCancelsPendingLogin(t *testing.T) {
	t.Parallel()
	slow, err := bcrypt.GenerateFromPassword([]byte(secret), 10)
	testkit.Must(t, err)
	s := newFleet(t).gateway(gateway.WithUsers(usersFile(t, "default "+string(slow)+" *\n")), gateway.WithMaxConnections(1))
	const clients = 50
	for range clients {
		s.dial().send("AUTH x\r\n")
	}
	testkit.Eventually(t, "all connections are accepted", func() bool { return s.Stats().Connected == clients })
	testkit.Must(t, s.Close())
	if n := s.Stats().LoginsFailed; n > clients/2 {
		t.Errorf("%d passwords were checked, want the logins of most evicted connections to be canceled", n)
	}
}

// WithMaxBlocked limits only the commands that actually have to wait. When the limit is reached, a command with a wait time
// still succeeds if its lock, value or task is available immediately.
func TestMaxBlocked_RejectsOnlyCommandsThatMustWait(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway(gateway.WithMaxBlocked(1))
	c := s.client()
	want(t, c, "LOCK.ACQUIRE job one 60000", "1")
	want(t, c, "CACHE.LOCK loading 60000 0", "LOAD")
	want(t, c, "CACHE.SET stored value 60000", "OK")
	want(t, c, "XADD tasks 1-1 payload x", "1-1")
	l := s.dial()
	l.send("LOCK.ACQUIRE job two 60000 WAIT 60000\r\n")
	testkit.Eventually(t, "the command is blocked", func() bool { return s.Stats().Blocked == 1 })
	const busy = "BUSY too many commands are waiting: try again later, or raise --max-blocked"
	tests := map[string]string{
		"LOCK.ACQUIRE job three 60000":                "0",
		"LOCK.ACQUIRE job three 60000 WAIT 1000":      busy,
		"LOCK.ACQUIRE free three 60000 WAIT 1000":     "1",
		"CACHE.LOCK loading 1000 1000 BLOCK":          busy,
		"CACHE.LOCK stored 1000 1000 BLOCK":           "WAIT",
		"CACHE.LOCK missing 1000 1000 BLOCK":          "LOAD",
		"TASK.CONSUME workers one tasks 1 1000":       "map[tasks:[[1-1 [payload x]]]]",
		"TASK.CONSUME workers one other-tasks 1 1000": busy,
	}
	for command, reply := range tests {
		t.Run(command, func(t *testing.T) { want(t, c, command, reply) })
	}
}

// An exhaustedListener simulates running out of file descriptors. Accept first returns the connections in l.waiting, then
// fails l.fails times with EMFILE, and then works normally.
type exhaustedListener struct {
	*pipeListener
	waiting []net.Conn
	fails   int
}

func (l *exhaustedListener) Accept() (net.Conn, error) {
	if len(l.waiting) > 0 {
		next := l.waiting[0]
		l.waiting = l.waiting[1:]
		return next, nil
	}
	if l.fails--; l.fails >= 0 {
		return nil, &net.OpError{Op: "accept", Err: os.NewSyscallError("accept4", syscall.EMFILE)}
	}
	return l.pipeListener.Accept()
}

// When the process runs out of file descriptors, the gateway closes unauthenticated connections, logs why Accept failed, and
// keeps serving.
func TestServe_SurvivesFileDescriptorExhaustion(t *testing.T) {
	const anonymousConns = 30
	known, log := users(t), new(noticetest.Log)
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		s := f.gateway(gateway.WithUsers(known), gateway.WithLogger(slog.New(slog.NewTextHandler(log, nil))))
		synctest.Wait() // wait until the gateway serves its first listener
		s.pipes = newPipeListener()
		l := &exhaustedListener{pipeListener: s.pipes, fails: 150}
		for range anonymousConns {
			here, there := net.Pipe()
			t.Cleanup(func() { _ = there.Close() })
			l.waiting = append(l.waiting, here)
		}
		served := make(chan error, 1)
		go func() { served <- s.Serve(l) }()
		time.Sleep(time.Second)
		if n := s.Stats().CrowdedOut; n != anonymousConns {
			t.Errorf("CrowdedOut = %d, want %d", n, anonymousConns)
		}
		if text := log.String(); !strings.Contains(text, "accepting a connection failed; retrying") || !strings.Contains(text, "too many open files") {
			t.Errorf("the log is %q, want a warning", text)
		}
		time.Sleep(time.Hour)
		if len(served) > 0 {
			t.Fatalf("Serve() = %v, want it to keep running", <-served)
		}
		s.login("app")
	})
}
