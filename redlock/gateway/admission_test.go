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

	"github.com/quorumlock/quorumlock/redlock/gateway"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
)

// Clients that do not log in make room for those who do, the oldest one first.
func TestStrangersMakeRoomForUsers(t *testing.T) {
	const most = 4
	s := newFleet(t).gateway(gateway.WithUsers(users(t)), gateway.WithMaxConnections(most))
	user := s.login("app")
	strangers := make([]*rawConn, most-1)
	for i := range strangers {
		strangers[i] = s.dial()
		eventually(t, "it is connected", func() bool { return s.Stats().Connections == i+2 })
	}
	for i, stranger := range strangers {
		s.login("app")
		if got := stranger.read(); got != "closed" {
			t.Errorf("the oldest stranger reads %q", got)
		}
		if got := s.Stats().CrowdedOut; got != uint64(i)+1 {
			t.Errorf("%d connections were closed for %d logins", got, i+1)
		}
	}
	last := s.dial()
	if got := last.read(); got != "-ERR max number of clients reached" {
		t.Errorf("with users only, a new connection reads %q", got)
	}
	user.want("RESET", "+RESET") // it is a stranger again
	s.login("app")
	if got := user.read(); got != "closed" {
		t.Errorf("after RESET the first user reads %q", got)
	}
}

// Connections that were closed to make room do not go on waiting until their passwords are checked.
func TestProveACrowdedOutLoginEnds(t *testing.T) {
	slow, err := bcrypt.GenerateFromPassword([]byte(secret), 10)
	must(t, err)
	s := newFleet(t).gateway(gateway.WithUsers(usersFile(t, "default "+string(slow)+" *\n")), gateway.WithMaxConnections(1))
	const clients = 50
	for range clients {
		s.dial().send("AUTH x\r\n")
	}
	eventually(t, "all are accepted", func() bool { return s.Stats().Connected == clients })
	must(t, s.Close())
	if n := s.Stats().LoginsFailed; n > clients/2 {
		t.Errorf("%d passwords were checked for one connection", n)
	}
}

// Commands that get what they want at once need no place among those that wait.
func TestMaxBlocked(t *testing.T) {
	s := newFleet(t).gateway(gateway.WithMaxBlocked(1))
	c := s.client()
	want(t, c, "LOCK.ACQUIRE job one 60000", "1")
	want(t, c, "CACHE.LOCK loading 60000 0", "LOAD")
	want(t, c, "CACHE.SET stored value 60000", "OK")
	want(t, c, "XADD tasks 1-1 payload x", "1-1")
	l := s.dial()
	l.send("LOCK.ACQUIRE job two 60000 WAIT 60000\r\n")
	eventually(t, "it waits", func() bool { return s.Stats().Blocked == 1 })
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

// A crowdedListener has some connections, then for a while no files for others, and then room again.
type crowdedListener struct {
	*pipeListener
	waiting []net.Conn
	fails   int
}

func (l *crowdedListener) Accept() (net.Conn, error) {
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

// Strangers that take all the files of the process are disconnected, and do not end the gateway. The log says why
// connections were not accepted.
func TestStrangersCannotTakeAllFiles(t *testing.T) {
	const strangers = 30
	known, log := users(t), new(noticetest.Log)
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		s := f.gateway(gateway.WithUsers(known), gateway.WithLogger(slog.New(slog.NewTextHandler(log, nil))))
		synctest.Wait() // until it serves on its first listener
		s.pipes = newPipeListener()
		l := &crowdedListener{pipeListener: s.pipes, fails: 150}
		for range strangers {
			here, there := net.Pipe()
			t.Cleanup(func() { _ = there.Close() })
			l.waiting = append(l.waiting, here)
		}
		served := make(chan error, 1)
		go func() { served <- s.Serve(l) }()
		time.Sleep(time.Second)
		if n := s.Stats().CrowdedOut; n != strangers {
			t.Errorf("%d of %d strangers are disconnected", n, strangers)
		}
		if text := log.String(); !strings.Contains(text, "accepting a connection failed; retrying") || !strings.Contains(text, "too many open files") {
			t.Errorf("the log is %q, want a warning", text)
		}
		time.Sleep(time.Hour)
		if len(served) > 0 {
			t.Fatalf("the gateway has ended: %v", <-served)
		}
		s.login("app")
	})
}
