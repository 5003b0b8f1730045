package gateway

import (
	"bytes"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/redlock/gateway/internal/locks"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
)

// handle executes one command of a client and returns the reply. args is nil for a command that the reader skipped because
// no memory was available for it.
func (g *Gateway) handle(c *conn, args [][]byte) resp.Value {
	reply, err := g.dispatch(c, args)
	if err != nil {
		reply = replyOf(err)
	}
	if refusal, is := reply.(resp.Error); is && !isForwarded(err, refusal) {
		c.refused(args, refusal)
	}
	return reply
}

// dispatch finds a command, checks the client's permissions and the arguments, and runs the command's action.
func (g *Gateway) dispatch(c *conn, args [][]byte) (resp.Value, error) {
	var cmd *countedCommand
	if args != nil {
		cmd = find(g.databases[c.database], args[0])
	}
	switch {
	case c.inTransaction(cmd):
		return c.queue(args), nil
	case args == nil:
		return nil, errInput
	case cmd == nil && fromBrowser(args[0]):
		c.disconnectErr = errBrowser
		return nil, errBrowser
	case cmd == nil && !c.authenticated():
		g.counters.unauthorised.Add(1)
		return nil, errNoAuth // before the login, do not reveal which commands exist
	case cmd == nil:
		return nil, c.unknownCommand(args[0])
	}
	if refusal, ok := c.allowed(cmd.command); !ok {
		g.counters.unauthorised.Add(1)
		cmd.rejected.Add(1)
		return nil, refusal
	}
	do, refusal := cmd.prepare(args, g.maxTTL, g.cfg.maxWait)
	if refusal != "" {
		cmd.rejected.Add(1)
		return nil, refusal
	}
	if refusal, ok := c.allowedNames(cmd.command, args); !ok {
		g.counters.unauthorised.Add(1)
		cmd.rejected.Add(1)
		return nil, refusal
	}
	c.began, c.current = time.Now(), invocation{cmd.command, args}
	if cmd.skipIfAbandoned && c.abandoned() {
		do = func(*conn) (resp.Value, error) { return nil, locks.ErrLate }
	}
	reply, err := do(c)
	c.current = invocation{} // do not keep large arguments in memory while the connection is idle
	cmd.calls.Add(1)
	cmd.took.Add(uint64(time.Since(c.began)))
	if err != nil {
		cmd.failed.Add(1)
	}
	return reply, err
}

// find returns the command with the given name, ignoring case, or nil.
func find[C any](commands map[string]*C, name []byte) *C {
	const longest = 64
	if len(name) > longest {
		return nil
	}
	return commands[strings.ToLower(string(name))]
}

// fromBrowser reports whether the first word of a line belongs to an HTTP request. Like Redis, the gateway closes such
// connections, because any web page can make a browser send an HTTP request to this port with commands in its body.
func fromBrowser(word []byte) bool {
	return bytes.EqualFold(word, []byte("post")) || bytes.EqualFold(word, []byte("host:"))
}
