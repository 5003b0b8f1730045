package gateway_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

// An owner holds a lock for 30 s. Another connection acquires it again under that owner's name, with RENEW and a short TTL, and
// then ends. The lock is released only if the connection's last user may release it, and otherwise keeps its expiry.
func TestRenew_ReleasesOnlyWithReleasePermission(t *testing.T) {
	const file = "all HASH *\nacquirer HASH LOCK.ACQUIRE\nelsewhere HASH * ~other\nnamed HASH * ~job\n"
	ends := map[string]func(*rawConn){
		"close": func(c *rawConn) { _ = c.Close() },
		"QUIT":  func(c *rawConn) { c.want("QUIT", "+OK") },
		"RESET": func(c *rawConn) { c.want("RESET", "+RESET") },
	}
	// Each key lists the user who acquires the lock, and then any user who logs in afterwards.
	releases := map[string]bool{"acquirer": false, "all acquirer": false, "all elsewhere": false, "named": true, "acquirer all": true}
	for _, mode := range []string{"", " SHARED", " PERMITS 2"} {
		for how, end := range ends {
			for logins, released := range releases {
				t.Run(logins+" "+how+mode, func(t *testing.T) {
					inVirtualTime(t, func(t *testing.T, f *fleet) {
						f.nodes = f.nodes[:1]
						s := f.gateway(gateway.WithUsers(usersFile(t, file)))
						s.login("all").want("LOCK.ACQUIRE job owner 30000"+mode, ":1")
						users := strings.Fields(logins)
						c := s.login(users[0])
						c.want("LOCK.ACQUIRE job owner 100 RENEW"+mode, ":1")
						for _, user := range users[1:] {
							c.want("AUTH "+user+" "+secret, "+OK")
						}
						end(c)
						time.Sleep(29 * time.Second)
						if free := f.keys() == 0; free != released {
							t.Errorf("the lock is free: %v, want %v", free, released)
						}
						time.Sleep(2 * time.Second)
						if f.keys() > 0 {
							t.Error("the lock is still renewed")
						}
					})
				})
			}
		}
	}
}

func TestLockCommands_WithShortTTLDoNotFreeTheLock(t *testing.T) {
	for _, command := range []string{"LOCK.ACQUIRE job owner 100", "LOCK.ACQUIRE job owner 100 RENEW", "LOCK.EXTEND job owner 100"} {
		inVirtualTime(t, func(t *testing.T, f *fleet) {
			f.gateway().dial().want("LOCK.ACQUIRE job owner 30000", ":1")
			s := f.gateway(gateway.WithUsers(usersFile(t, "app HASH LOCK.ACQUIRE LOCK.EXTEND")))
			s.login("app").want(command, ":1")
			time.Sleep(time.Second)
			testkit.Must(t, s.Shutdown(t.Context()))
			testkit.Must(t, s.locker.Close())
			time.Sleep(28 * time.Second)
			if got := f.keys(); got != len(f.nodes) {
				t.Errorf("%s: %d of %d nodes still have the lock", command, got, len(f.nodes))
			}
		})
	}
}
