package gateway_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

// lockPermissions are the permissions that commands of database 1 can need.
var lockPermissions = []string{"acquire", "extend", "release", "status"}

// emulatedCommands has every form of every command and script of database 1, with the permissions that it needs. $ttl stands
// for a TTL in milliseconds, and $seconds for one in seconds. Semicolons separate the commands of a transaction.
var emulatedCommands = []struct {
	needs string
	// needsToShorten is an additional permission that the command needs if its TTL would make the lock expire earlier.
	needsToShorten string
	commands       []string
	scripts        []string
}{
	{needs: "", commands: []string{"SCRIPT EXISTS 0"}},
	{
		needs:    "status",
		commands: []string{"GET job", "EXISTS job", "PTTL job", "TTL job", "WATCH job", "UNWATCH"},
		scripts: []string{
			"redislock: time left", "redislock 0.9: time left", "redlock-rb: time left", "Symfony: is acquired",
			"Symfony: may scripts read the time",
		},
	},
	{
		// Like LOCK.ACQUIRE, some of these scripts also extend a lock that the owner already holds.
		needs:    "acquire",
		commands: []string{"SET job owner NX PX $ttl"},
		scripts: []string{
			"redsync: extend or lock", "redislock: obtain", "redislock 0.9: obtain", "Symfony: acquire", "node-redlock: acquire",
			"node-redlock 4.0: acquire", "sesamecare: acquire", "redis-semaphore 5.3.0: refresh", "redlock-rb: lock",
			"Spring: acquire", "RedLock.net: extend",
		},
	},
	{
		needs: "extend",
		scripts: []string{
			"redis-py: extend", "redis-py: reacquire", "redsync: extend", "redislock: refresh", "Symfony: refresh", "Laravel: refresh",
			"node-redlock: extend", "node-redlock 4.0: extend", "sesamecare: extend", "redis-semaphore: refresh", "Spring: renew",
			"DistributedLock: extend", "DistributedLock 1.1.0: extend", "rslock: extend",
		},
	},
	{
		needs:    "release",
		commands: []string{"DEL job", "UNLINK job", "DELEX job IFEQ owner"},
		scripts: []string{
			"redis-py: release", "redsync: unlock", "redislock: release", "Symfony: release", "Laravel: release",
			"node-redlock: release", "sesamecare: release", "redis-semaphore: release", "Spring: release by UNLINK",
			"Spring: release by DEL", "DistributedLock: release", "DistributedLock 1.1.0: release", "examples/anylock: release",
		},
	},
	{needs: "acquire extend", commands: []string{"SET job owner IFEQ owner PX $ttl"}},
	{needs: "acquire extend", needsToShorten: "release", commands: []string{"SET job anybody XX PX $ttl"}},
	{needs: "status release", commands: []string{"WATCH job; MULTI; DEL job; EXEC", "WATCH job; MULTI; UNLINK job; EXEC"}},
	{
		needs:    "status extend release",
		commands: []string{"WATCH job; MULTI; PEXPIRE job $ttl; EXEC", "WATCH job; MULTI; EXPIRE job $seconds; EXEC"},
	},
}

// callOf returns the EVAL command that runs a script on the lock "job" for its owner.
func callOf(script string) string {
	examples := map[string]string{
		"value": "owner", "ttl": "$ttl", "seconds": "$seconds", "keep": "1", "take": "yes", "name": "job", "-": "0",
	}
	call := "EVAL {" + script + "} 1 job"
	for kind := range strings.FieldsSeq(gateway.ScriptArguments()[script]) {
		call += " " + examples[kind]
	}
	return call
}

// Each command is sent for a held lock, with a shorter and a longer TTL, by users who know the lock's owner. One user has
// exactly the permissions that the command needs. Each of the other users lacks one permission.
func TestEmulatedCommands_RequirePermissionsOfEquivalentLockCommands(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		f.nodes = f.nodes[:1]
		var lackingOne []*limitedUser
		for i := range lockPermissions {
			lackingOne = append(lackingOne, newLimitedUser(t, f, slices.Delete(slices.Clone(lockPermissions), i, i+1)))
		}
		for _, row := range emulatedCommands {
			commands := slices.Clone(row.commands)
			for _, script := range row.scripts {
				commands = append(commands, callOf(script))
			}
			for _, user := range append(slices.Clone(lackingOne), newLimitedUser(t, f, strings.Fields(row.needs))) {
				for _, command := range commands {
					user.check(command, 2*heldFor, row.needs)
					user.check(command, time.Second, row.needs+" "+row.needsToShorten)
				}
			}
		}
	})
}

// heldFor is the remaining time of the lock when a limitedUser sends a command.
const heldFor = 10 * time.Second

// A limitedUser is a client that has only some permissions. admin is a client of a gateway without users.
type limitedUser struct {
	*testing.T
	has         []string
	gateway     *testGateway
	conn, admin *rawConn
}

func newLimitedUser(t *testing.T, f *fleet, has []string) *limitedUser {
	t.Helper()
	line := "limited HASH INFO"
	for _, permission := range has {
		line += " lock." + permission
	}
	s := f.gateway(gateway.WithUsers(usersFile(t, line)))
	u := &limitedUser{T: t, has: has, gateway: s, conn: s.login("limited"), admin: f.gateway().dialDatabase1()}
	u.conn.want("SELECT 1", "+OK")
	return u
}

// check sends a command for a held lock. If the user lacks a needed permission, the command must be refused and change
// nothing; otherwise it must succeed. In either case, only a user with LOCK.RELEASE may make the lock expire earlier.
func (u *limitedUser) check(command string, ttl time.Duration, needs string) {
	u.Helper()
	u.admin.ask(u.gateway, "DEL job")
	u.admin.want(fmt.Sprint("SET job owner NX PX ", heldFor.Milliseconds()), "+OK")
	command = strings.NewReplacer("$ttl", fmt.Sprint(ttl.Milliseconds()), "$seconds", fmt.Sprint(ttl.Seconds())).Replace(command)
	var replies []string
	for part := range strings.SplitSeq(command, ";") {
		replies = append(replies, u.conn.ask(u.gateway, part))
	}
	u.conn.ask(u.gateway, "UNWATCH")
	synctest.Wait()
	var left int64
	_, err := fmt.Sscanf(u.admin.ask(u.gateway, "PTTL job"), ":%d", &left)
	testkit.Must(u, err)

	lacksOne := slices.ContainsFunc(strings.Fields(needs), func(permission string) bool { return !slices.Contains(u.has, permission) })
	firstError := slices.IndexFunc(replies, func(reply string) bool { return strings.HasPrefix(reply, "-") })
	switch {
	case lacksOne && (firstError < 0 || !strings.HasPrefix(replies[firstError], "-NOPERM ") || left != heldFor.Milliseconds()):
		u.Errorf("%s, with the permissions %v: replies %q and leaves %d ms, want NOPERM and no change", command, u.has, replies, left)
	case !lacksOne && firstError >= 0:
		u.Errorf("%s, with the permissions %v: replies %q, want no error", command, u.has, replies)
	case left < heldFor.Milliseconds() && !slices.Contains(u.has, "release"):
		u.Errorf("%s, with the permissions %v: shortens the lock from %v to %d ms", command, u.has, heldFor, left)
	}
}

func TestEmulatedCommands_AreAllInThePermissionTable(t *testing.T) {
	listed := map[string]bool{"1 eval": true, "1 evalsha": true} // both have the permission of the script that they run
	for _, row := range emulatedCommands {
		for _, command := range row.commands {
			listed["1 "+strings.ToLower(strings.Fields(command)[0])] = true
		}
		for _, script := range row.scripts {
			listed[script] = true
		}
	}
	for command := range gateway.CommandDocs() {
		if strings.HasPrefix(command, "1 ") && !listed[command] {
			t.Errorf("emulatedCommands lacks the command %s", command[2:])
		}
	}
	for script := range gateway.ScriptArguments() {
		if !listed[script] {
			t.Errorf("emulatedCommands lacks the script %q", script)
		}
	}
}

func TestSetXX_ByUserWithoutReleasePermissionDoesNotStopLockRenewal(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		user := newLimitedUser(t, f, []string{"acquire", "extend"})
		holder := f.gateway().dial()
		holder.want("LOCK.ACQUIRE job owner 1000 RENEW", ":1")
		user.conn.want("SET job anybody XX PX 5000", "+OK")
		user.admin.want("TTL job", ":5")
		time.Sleep(20 * time.Second)
		user.conn.want("SET job anybody NX PX 1000", "$-1")
		holder.want("LOCK.RELEASE job owner", ":1")
	})
}
