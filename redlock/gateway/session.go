package gateway

import "github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"

// serverVersion is the Redis version that the gateway reports, so that clients use only features that it supports.
const serverVersion = "7.0.0"

// A transaction is the state of MULTI on a connection. Except for the one described at [watch], transactions are not
// supported: MULTI succeeds, but each command after it is rejected, and EXEC then fails as it does in Redis after an invalid
// command. MULTI itself must not fail, because the commands that a client has pipelined after MULTI would then be executed.
type transaction uint8

const (
	noTransaction transaction = iota
	emptyTransaction
	queuedTransaction
	refusedTransaction
)

func (c *conn) beginTransaction() (resp.Value, error) {
	c.multi = emptyTransaction
	return resp.OK, nil
}

func (c *conn) discardTransaction() (resp.Value, error) {
	if c.multi == noTransaction {
		return nil, resp.Error("ERR DISCARD without MULTI")
	}
	c.multi, c.watch = noTransaction, nil
	return resp.OK, nil
}

func (c *conn) executeTransaction() (resp.Value, error) {
	if c.multi == noTransaction {
		return nil, resp.Error("ERR EXEC without MULTI")
	}
	defer func() { c.multi, c.watch = noTransaction, nil }()
	switch {
	case c.multi == refusedTransaction:
		return nil, errAborted
	case c.watch != nil:
		return c.executeWatched()
	}
	return resp.Array{}, nil
}

// inTransaction reports whether cmd is part of a transaction, and so must not be executed now. cmd is nil for an unknown
// command.
func (c *conn) inTransaction(cmd *countedCommand) bool {
	return c.multi != noTransaction && (cmd == nil || !cmd.endsMulti)
}

// defaultUser is the user of a login without a name.
const defaultUser = "default"

// login logs the client in if the password is correct.
func (c *conn) login(name, password string) error {
	users := c.g.users.Load()
	switch {
	case users == nil && name == defaultUser:
		return errNoUsers
	case users == nil:
		return errWrongPass
	}
	account, err := users.login(c.ctx, name, password, func() bool { _, end := peerClosed(c.raw); return end != nil })
	if err != nil {
		return err
	}
	if account == nil {
		c.failedLogins++
		c.g.counters.loginsFailed.Add(1)
		c.g.cfg.log.Warn("login failed", "client", c.id, "addr", c.nc.RemoteAddr().String())
		return errWrongPass
	}
	c.user.Store(account)
	if now := c.g.users.Load(); now != users {
		c.applyUsers(now) // SetUsers ran while the password was being checked
	}
	c.reader.SetLimits(c.limits())
	c.g.markAuthenticated(c)
	return nil
}

// A helloRequest holds the parsed arguments of HELLO.
type helloRequest struct {
	// version is the requested protocol version, or 0 if the client did not give a version.
	version int64
	// login and rename are true if the AUTH and SETNAME options, respectively, were given.
	login, rename  bool
	user, password string
	name           string
}

func (h *helloRequest) read(a *arguments) {
	var valid bool
	h.version, valid = integer(a.next())
	switch {
	case !valid:
		a.refuse("ERR Protocol version is not an integer or out of range")
	case h.version != 2 && h.version != 3:
		a.refuse("NOPROTO unsupported protocol version")
	}
	for word := range a.keywords() {
		switch word {
		case "AUTH":
			h.login, h.user, h.password = true, string(a.next()), string(a.next())
		case "SETNAME":
			h.rename, h.name = true, a.clientName()
		default:
			a.refuse("ERR Syntax error in HELLO")
		}
	}
}

// hello executes HELLO: it logs in and sets the protocol version and client name as requested, and describes the server.
func (c *conn) hello(h helloRequest) (resp.Value, error) {
	if h.login && (!c.authDisabled || h.user != defaultUser) {
		// Without users, the default user may log in with any password, as in Redis.
		if err := c.login(h.user, h.password); err != nil {
			return nil, err
		}
	}
	if !c.authenticated() {
		return nil, errHelloNoAuth
	}
	if h.version != 0 {
		c.protocol = int(h.version)
	}
	if h.rename {
		c.name = h.name
	}
	return resp.Map{
		resp.Bulk("server"), resp.Bulk("redis"),
		resp.Bulk("version"), resp.Bulk(serverVersion),
		resp.Bulk("proto"), resp.Int(c.protocol),
		resp.Bulk("id"), resp.Int(c.id),
		resp.Bulk("mode"), resp.Bulk("standalone"),
		resp.Bulk("role"), resp.Bulk("master"),
		resp.Bulk("modules"), modules(),
	}, nil
}
