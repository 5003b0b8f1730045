package gateway

import (
	"cmp"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/locks"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
)

// take acquires locks for a client of a lock library, and reports whether it succeeded.
func (c *conn) take(t locks.TakeRequest) (bool, error) {
	taken, err := c.g.locks.Take(c.g.commandCtx, t, c.clientGone)
	c.g.locks.RememberValue(t.Names, t.Value)
	return taken, err
}

// quickReplyTime is how long the gateway assumes that every client waits for a reply before it times out.
const quickReplyTime = 20 * time.Millisecond

// clientGone reports whether the client has closed the connection while waiting for the reply to the current command.
// During the first quickReplyTime of a command it always reports false, because a client that closes its sending side right
// after a command may still read the reply.
func (c *conn) clientGone() bool {
	if time.Since(c.began) < quickReplyTime {
		return false // also saves the system calls of peerClosed
	}
	_, end := peerClosed(c.raw)
	return end != nil
}

// opaqueValuePrefix starts the reply to GET if the gateway does not return the lock's real value. That happens if the client
// has no permission to see the value, if an application acquired the lock with package redlock, or if the gateway knows only
// the digest of a long value. No owner's value may start with this prefix.
const opaqueValuePrefix = "redlock:"

// valueOf returns the reply to GET: the value with which the lock was acquired. Knowing the value is enough to release the
// lock, so a user without the LOCK.RELEASE permission sees only that the lock is held.
func (c *conn) valueOf(s redlock.Status) resp.Value {
	value, known := c.g.locks.ValueOf(s)
	switch {
	case !s.Held:
		return resp.Null{}
	case !c.mayRelease():
		return resp.Bulk(opaqueValuePrefix + "held")
	case locks.IsThirdParty(s):
		return resp.Bulk(s.Holder)
	case !known:
		return resp.Bulk(opaqueValuePrefix + value)
	}
	return resp.Bulk(value)
}

// unknownCommand returns the error reply for a command that the selected database does not have.
func (c *conn) unknownCommand(command []byte) resp.Error {
	text, name := "ERR unknown command "+quoteArg(command), strings.ToLower(string(command))
	hint := unsupportedHint(name, c.g.maxTTL)
	inOtherDatabase := find(c.g.databases[compatDatabase-c.database], command)
	switch {
	case c.database == compatDatabase && (hint != "" || inOtherDatabase != nil):
		return resp.Error(text + ": " + cmp.Or(hint, "database 1 has only locks. Use database 0"))
	case inOtherDatabase != nil && (inOtherDatabase.anyUser || inOtherDatabase.permission() == "lock.acquire"):
		return resp.Error(text + ": lock libraries need database 1, as in redis://gateway:6380/1")
	}
	return resp.Error(text)
}
