package gateway

import (
	"cmp"
	"log/slog"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
)

// take takes locks for the client, and reports whether it got them.
func (c *conn) take(t taking) (bool, error) { return c.g.locks.take(c.g.commandCtx, t, c.hasLeft) }

// quickReply is how long a reply takes for which nobody gives up.
const quickReply = 20 * time.Millisecond

// hasLeft reports whether the client has closed the connection before it got the reply to the present command. Who closes it
// right behind a command may still read the reply.
func (c *conn) hasLeft() bool {
	if time.Since(c.began) < quickReply {
		return false // this also saves system calls
	}
	_, end := peerClosed(c.raw)
	return end != nil
}

// foreignPrefix begins the reply to GET for locks that were not taken through a gateway. No owner's value begins with it.
const foreignPrefix = "redlock:"

// valueOf returns the reply to GET: the value with which a lock was taken. Who knows it can release the lock, so others only
// see that somebody has it.
func (c *conn) valueOf(name string) (resp.Value, error) {
	s, err := c.g.locks.look(c.g.commandCtx, name)
	if err != nil {
		return nil, err
	}
	value, ours := ownerOf(s.Holder)
	_, named := c.may("lock.release")
	switch {
	case !s.Held:
		return resp.Null{}, nil
	case !named:
		return resp.Bulk(foreignPrefix + "held"), nil
	case isForeign(s):
		return resp.Bulk(s.Holder), nil
	case !ours:
		return resp.Bulk(foreignPrefix + s.Holder), nil
	}
	return resp.Bulk(value), nil
}

// refusalLogTimeout is how long a refusal waits for its line in the log, so that whoever sees the error finds the reason.
const refusalLogTimeout = 100 * time.Millisecond

// refused returns the error reply for a request. Some libraries take each error for a lock that somebody else has, so the log
// has the first one of each client.
func (c *conn) refused(why resp.Error) resp.Error {
	if c.database == libraryDatabase && !c.refusalLogged {
		c.refusalLogged = true
		c.g.logAsync(slog.LevelWarn, "request refused in database 1", "client", c.id, "addr", c.nc.RemoteAddr().String(), "err", why)
		c.g.logLines.Flush(refusalLogTimeout)
	}
	return why
}

// insteadOf says what to do instead of commands that lock libraries may send.
var insteadOf = map[string]string{
	"setnx":      "a lock without an expiry would stay forever if its owner dies. Send SET name value NX PX 30000",
	"expire":     "a lock whose expiry comes in a second step may never get it. Send SET name value NX PX 30000",
	"pexpire":    "a lock whose expiry comes in a second step may never get it. Send SET name value NX PX 30000",
	"subscribe":  "nobody is told of a release. Let the library ask again from time to time",
	"psubscribe": "nobody is told of a release. Let the library ask again from time to time",
	"blpop":      "nobody is told of a release. Let the library ask again from time to time",
}

// unknown returns the error for a command that the selected database does not have.
func (c *conn) unknown(command []byte) resp.Error {
	text, name := "ERR unknown command "+shown(command), strings.ToLower(string(command))
	instead := insteadOf[name]
	elsewhere := find(c.g.databases[libraryDatabase-c.database], command)
	switch {
	case c.database == libraryDatabase && (instead != "" || elsewhere != nil):
		return c.refused(resp.Error(text + ": " + cmp.Or(instead, "database 1 has only locks. Use database 0")))
	case c.database == libraryDatabase:
		return c.refused(resp.Error(text))
	case elsewhere != nil && (elsewhere.anyone || elsewhere.permission() == "lock.acquire"):
		return resp.Error(text + ": lock libraries need database 1, as in redis://gateway:6380/1")
	}
	return resp.Error(text)
}
