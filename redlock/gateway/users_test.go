package gateway_test

import (
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

// A slowListener's connections take 20 ms to close. Anything that the gateway writes in that time still reaches the client.
type slowListener struct{ net.Listener }

func (l slowListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	return slowConn{nc}, err
}

type slowConn struct{ net.Conn }

func (c slowConn) Close() error {
	time.Sleep(20 * time.Millisecond)
	return c.Conn.Close()
}

// closeSlowly makes new connections to the gateway take a moment to close.
func (s *testGateway) closeSlowly() {
	s.Helper()
	listener, err := new(net.ListenConfig).Listen(s.Context(), "tcp", "127.0.0.1:0")
	testkit.Must(s, err)
	s.addr = listener.Addr().String()
	go func() { _ = s.Serve(slowListener{listener}) }() // Serve returns when the gateway closes
}

// SetUsers applies new permissions to connected clients immediately. It disconnects only clients whose user was removed or
// whose password changed.
func TestSetUsers_AppliesNewPermissionsAndDisconnectsRemovedOrChangedUsers(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway(gateway.WithUsers(usersFile(t, "stays HASH LOCK.*\nloses HASH *\ngains HASH LOCK.*\ngone HASH *\nchanged HASH *\n")))
	s.closeSlowly()
	other, err := bcrypt.GenerateFromPassword([]byte(secret), bcrypt.MinCost) // a new hash counts as a password change
	testkit.Must(t, err)
	clients := map[string]*rawConn{}
	for _, user := range []string{"stays", "loses", "gains", "gone", "changed"} {
		clients[user] = s.login(user)
	}
	want(t, s.as("stays"), "LOCK.ACQUIRE job one 60000", "1")
	waiting, holding, stranger := s.login("gone"), s.login("gone"), s.dial()
	waiting.send("LOCK.ACQUIRE job two 60000 WAIT 60000\r\n")
	holding.want("LOCK.ACQUIRE held one 60000 RENEW", ":1")
	testkit.Eventually(t, "the command is blocked", func() bool { return s.Stats().Blocked == 1 })

	// Only the user "changed" gets a new hash.
	file := "stays HASH LOCK.*\nloses HASH LOCK.* ~jobs:*\ngains HASH *\nchanged " + string(other) + " *\nnew HASH *\n"
	testkit.Must(t, s.SetUsers(usersFile(t, file)))
	for user, l := range map[string]*rawConn{"gone": clients["gone"], "changed": clients["changed"], "gone, waiting": waiting, "gone, with RENEW": holding} {
		if got := l.read(); got != "closed" {
			t.Errorf("%s reads %q, want the end of the connection", user, got)
		}
	}
	for user, want := range map[string]string{
		"stays": "-NOPERM User stays has no permissions to run the 'cache.get' command",
		"gains": "$-1", "loses": "-NOPERM User loses has no permissions to run the 'cache.get' command",
	} {
		clients[user].want("CACHE.GET key", want)
	}
	clients["loses"].send("LOCK.STATUS payroll\r\n")
	if got := clients["loses"].read(); !strings.HasPrefix(got, "-NOPERM") {
		t.Errorf("LOCK.STATUS outside the user's new pattern: got %q, want NOPERM", got)
	}
	stranger.send("AUTH gone " + secret + "\r\nAUTH new " + secret + "\r\n")
	if got := []string{stranger.read(), stranger.read()}; !strings.HasPrefix(got[0], "-WRONGPASS") || got[1] != "+OK" {
		t.Errorf("AUTH as the removed and the new user: got %q, want WRONGPASS and OK", got)
	}
	want(t, s.as("new"), "LOCK.ACQUIRE held two 60000", "0") // still held: the disconnected holder may still be working
}

// SetUsers takes away a user's permission for a command or a name. If that user has a blocked command that needs the
// permission, the command fails with NOPERM. If the user holds a lease with RENEW that needs the permission, the gateway
// closes the connection.
func TestSetUsers_RevokedPermissionStopsWaitsAndRenewals(t *testing.T) {
	t.Parallel()
	const before = "other HASH *\nuser HASH * ~jobs:* ~tasks ~key\n"
	waiting := map[string]struct {
		command string
		free    []string // other clients' commands that would unblock the command
		left    [2]string
	}{
		"a lock":         {"LOCK.ACQUIRE jobs:1 two 60000 WAIT 60000", []string{"LOCK.RELEASE jobs:1 one"}, [2]string{"LOCK.ACQUIRE jobs:1 three 60000", "1"}},
		"the load":       {"CACHE.LOCK key 60000 60000 BLOCK", []string{"CACHE.DEL key"}, [2]string{"CACHE.LOCK key 60000 0", "LOAD"}},
		"tasks":          {"TASK.CONSUME group two tasks 1 60000", []string{"XADD tasks 1-1 a b"}, [2]string{"TASK.CONSUME group three tasks 1 0", "a b"}},
		"renewed leases": {"LOCK.ACQUIRE jobs:2 two 60000 RENEW", nil, [2]string{"LOCK.ACQUIRE jobs:2 three 60000", "0"}},
	}
	after := map[string]struct{ file, refusal string }{
		"the commands": {"other HASH *\nuser HASH INFO\n", "-NOPERM User user has no permissions to run the '"},
		"the names":    {"other HASH *\nuser HASH * ~elsewhere\n", "-NOPERM User user has no permissions to access '"},
	}
	for what, tc := range waiting {
		for which, now := range after {
			t.Run(what+" without "+which, func(t *testing.T) {
				s := newFleet(t).gateway(gateway.WithUsers(usersFile(t, before)))
				other, l := s.as("other"), s.dial()
				want(t, other, "LOCK.ACQUIRE jobs:1 one 60000", "1")
				want(t, other, "CACHE.LOCK key 60000 0", "LOAD")
				l.want("AUTH user "+secret, "+OK")
				l.send(tc.command + "\r\n")
				if tc.free == nil {
					if got := l.read(); got != ":1" {
						t.Fatal(got)
					}
					now.refusal = "closed"
				} else {
					testkit.Eventually(t, "the command is blocked", func() bool { return s.Stats().Blocked == 1 })
				}
				testkit.Must(t, s.SetUsers(usersFile(t, now.file)))
				_ = l.SetDeadline(time.Now().Add(20 * time.Second))
				for _, command := range tc.free {
					do(other, command)
				}
				if got := l.read(); !strings.HasPrefix(got, now.refusal) {
					t.Errorf("%s: got %q, want %q", tc.command, got, now.refusal)
				}
				// A lock that was handed over to the refused command is released in the background.
				testkit.Eventually(t, tc.left[0]+" returns "+tc.left[1], func() bool { return strings.Contains(do(other, tc.left[0]), tc.left[1]) })
			})
		}
	}
}

func TestSetUsers_RejectsNilUsersAndGatewayWithoutAuthentication(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	for name, tc := range map[string]struct {
		s     *testGateway
		users *gateway.Users
	}{
		"no users":                {f.gateway(gateway.WithUsers(users(t))), nil},
		"a gateway without login": {f.gateway(), users(t)},
	} {
		if config := (*gateway.ConfigError)(nil); !errors.As(tc.s.SetUsers(tc.users), &config) {
			t.Errorf("%s: SetUsers did not return a *ConfigError", name)
		}
	}
}

// A user who is removed while the password check is pending must not be logged in.
func TestSetUsers_RejectsPendingLoginOfRemovedUser(t *testing.T) {
	t.Parallel()
	users := usersFile(t, "gone HASH *\n")
	s := newFleet(t).gateway(gateway.WithUsers(users))
	resume := gateway.HoldLogins(users)
	s.dial().send("HELLO 2\r\nAUTH gone " + secret + "\r\nLOCK.ACQUIRE job one 60000\r\n")
	testkit.Eventually(t, "HELLO is done, so AUTH is next", func() bool { return s.Stats().Commands > 0 })
	testkit.Must(t, s.SetUsers(usersFile(t, "stays HASH *\n")))
	resume()
	testkit.Eventually(t, "the connection is closed", func() bool { return s.Stats().Connections == 0 })
	want(t, s.as("stays"), "LOCK.ACQUIRE job two 60000", "1")
}
