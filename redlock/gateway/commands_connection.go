package gateway

import (
	"maps"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
)

// connectionCommands manage the connection itself. Every user may run them.
var connectionCommands = []command{
	{
		name: "hello", arity: -1, flags: "noscript loading stale fast no_auth", noAuth: true,
		usage:   "[version [AUTH user password] [SETNAME name]]",
		summary: "Sets the protocol version, and optionally authenticates and names the connection.",
		read: func(a *arguments) action {
			h := helloRequest{}
			if len(a.rest) > 0 {
				h.read(a)
			}
			return func(c *conn) (resp.Value, error) { return c.hello(h) }
		},
	},
	{
		name: "auth", arity: -2, flags: "noscript loading stale fast no_auth", noAuth: true,
		usage:   "[user] password",
		summary: "Authenticates the connection.",
		read: func(a *arguments) action {
			user := defaultUser
			if len(a.rest) > 1 {
				user = string(a.next())
			}
			password := string(a.next())
			return func(c *conn) (resp.Value, error) { return resp.OK, c.login(user, password) }
		},
	},
	{
		name: "quit", arity: -1, flags: "noscript loading stale fast no_auth", noAuth: true, endsMulti: true,
		summary: "Closes the connection.",
		read: func(a *arguments) action {
			a.rest = nil // QUIT ignores its arguments
			return func(c *conn) (resp.Value, error) {
				c.quit = true
				return resp.OK, nil
			}
		},
	},
	{
		name: "reset", arity: 1, flags: "noscript loading stale fast", endsMulti: true,
		summary: "Puts the connection into its initial state.",
		read: func(*arguments) action {
			return func(c *conn) (resp.Value, error) {
				c.untieAll(true)
				c.reset()
				if !c.authDisabled {
					c.g.markUnauthenticated(c)
				}
				return resp.Status("RESET"), nil
			}
		},
	},
	{
		name: "multi", arity: 1, flags: "noscript loading stale fast",
		summary: "Begins a transaction. Every command in it is rejected, except one that releases or extends a lock after WATCH.",
		read:    func(*arguments) action { return (*conn).beginTransaction },
	},
	{
		name: "exec", arity: 1, flags: "noscript loading stale", endsMulti: true,
		summary: "Executes a transaction.",
		read:    func(*arguments) action { return (*conn).executeTransaction },
	},
	{
		name: "discard", arity: 1, flags: "noscript loading stale fast", endsMulti: true,
		summary: "Discards a transaction.",
		read:    func(*arguments) action { return (*conn).discardTransaction },
	},
	{
		name: "ping", arity: -1, flags: "fast",
		usage:   "[message]",
		summary: "Returns PONG, or the message.",
		read: func(a *arguments) action {
			if len(a.rest) == 0 {
				return always(resp.Status("PONG"))
			}
			return always(resp.Bulk(a.next()))
		},
	},
	{
		name: "echo", arity: 2, flags: "fast",
		usage:   "message",
		summary: "Returns the message.",
		read:    func(a *arguments) action { return always(resp.Bulk(a.next())) },
	},
	{
		name: "select", arity: 2, flags: "loading stale fast",
		usage:   "index",
		summary: "Selects a database: 0, or 1 for lock libraries.",
		read: func(a *arguments) action {
			n, valid := integer(a.next())
			switch {
			case !valid:
				a.refuse(errNumber)
			case n != 0 && n != compatDatabase:
				a.refuse("ERR DB index is out of range: use database 0, or database 1 for a lock library")
			}
			return func(c *conn) (resp.Value, error) {
				c.database = int(n)
				return resp.OK, nil
			}
		},
	},
	{
		name: "client", arity: -2, flags: "noscript loading stale",
		usage:   "ID | GETNAME | SETNAME name | SETINFO attribute value",
		summary: "Returns the ID or name of the connection, or sets its name.",
		read: func(a *arguments) action {
			switch a.subcommand("client", map[string]int{"id": 0, "getname": 0, "setname": 1, "setinfo": 2}) {
			case "id":
				return func(c *conn) (resp.Value, error) { return resp.Int(c.id), nil }
			case "getname":
				return func(c *conn) (resp.Value, error) {
					if c.name == "" {
						return resp.Null{}, nil
					}
					return resp.Bulk(c.name), nil
				}
			case "setname":
				name := a.clientName()
				return func(c *conn) (resp.Value, error) {
					c.name = name
					return resp.OK, nil
				}
			}
			a.rest = nil // SETINFO is accepted and ignored
			return always(resp.OK)
		},
	},
}

// serverCommands report on the gateway.
var serverCommands = []command{
	{
		name: "info", arity: -1, flags: "loading stale",
		usage:   "[section ...]",
		summary: "Returns the state of the gateway.",
		read: func(a *arguments) action {
			sections := a.words("section")
			return func(c *conn) (resp.Value, error) { return resp.Bulk(c.g.info(sections)), nil }
		},
	},
	{
		name: "command", arity: -1, flags: "loading stale",
		usage:   "[COUNT | LIST | INFO [name ...] | DOCS [name ...]]",
		summary: "Lists the available commands.",
		read: func(a *arguments) action {
			sub := ""
			if len(a.rest) > 0 {
				sub = a.subcommand("command", map[string]int{"count": 0, "list": 0, "info": -1, "docs": -1})
			}
			names := a.words("name")
			return func(c *conn) (resp.Value, error) { return describe(c.g.databases[c.database], sub, names), nil }
		},
	},
	{
		name: "module", arity: -2, flags: "loading stale",
		usage:   "LIST",
		summary: "Lists the modules.",
		read: func(a *arguments) action {
			a.subcommand("module", map[string]int{"list": 0})
			return always(modules())
		},
	},
}

// words reads all remaining arguments, and returns them in lower case.
func (a *arguments) words(what string) (words []string) {
	for len(a.rest) > 0 && a.refusal == "" {
		words = append(words, strings.ToLower(a.text(what, redlock.MaxNameBytes)))
	}
	return words
}

// clientName reads a connection name, which must consist of printable ASCII characters other than space.
func (a *arguments) clientName() string {
	const longest = 256
	name := a.next()
	if len(name) > longest {
		a.refusef("ERR the client name must be at most %d bytes long, got %d", longest, len(name))
	}
	if slices.ContainsFunc(name, func(b byte) bool { return b < '!' || b > '~' }) {
		a.refuse("ERR Client names cannot contain spaces, newlines or special characters.")
	}
	return string(name)
}

// modules returns the module list for HELLO and MODULE LIST. It names the Redis modules whose commands the gateway
// implements, because some clients check that those modules are loaded.
func modules() resp.Value {
	list := resp.Array{}
	for _, name := range []string{"cachelock", "taskqueue", "distlock"} {
		list = append(list, resp.Map{resp.Bulk("name"), resp.Bulk(name), resp.Bulk("ver"), resp.Int(1)})
	}
	return list
}

// describe returns the reply to COMMAND with the subcommand sub. It describes the named commands, or all commands if names
// is empty.
func describe(all map[string]*countedCommand, sub string, names []string) resp.Value {
	if sub == "count" {
		return resp.Int(len(all))
	}
	if len(names) == 0 {
		names = slices.Sorted(maps.Keys(all))
	}
	list := resp.Array{}
	for _, name := range names {
		cmd := all[name]
		switch {
		case sub == "list":
			list = append(list, resp.Bulk(name))
		case sub == "docs" && cmd != nil:
			list = append(list, resp.Bulk(name), cmd.docs())
		case sub == "docs":
		case cmd == nil:
			list = append(list, resp.NullArray{})
		default:
			list = append(list, cmd.info())
		}
	}
	if sub == "docs" {
		return resp.Map(list)
	}
	return list
}

func (cmd *command) docs() resp.Value {
	docs := resp.Map{
		resp.Bulk("summary"), resp.Bulk(cmd.summary),
		resp.Bulk("since"), resp.Bulk("1.0.0"),
		resp.Bulk("group"), resp.Bulk(cmd.group),
	}
	if cmd.usage != "" {
		docs = append(docs, resp.Bulk("arguments"), resp.Array{resp.Map{
			resp.Bulk("name"), resp.Bulk(cmd.usage), resp.Bulk("type"), resp.Bulk("string"),
		}})
	}
	return docs
}

func (cmd *command) info() resp.Value {
	flags := resp.Set{}
	for flag := range strings.FieldsSeq(cmd.flags) {
		flags = append(flags, resp.Status(flag))
	}
	lastKey := cmd.key
	if cmd.onlyKeys {
		lastKey = -1
	}
	return resp.Array{
		resp.Bulk(cmd.name), resp.Int(cmd.arity), flags,
		resp.Int(cmd.key), resp.Int(lastKey), resp.Int(min(cmd.key, 1)),
		resp.Set{resp.Status("@" + cmd.group)},
		resp.Array{},
		resp.Array{},
		resp.Array{},
	}
}
