package gateway

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
)

// A command defines the syntax, the permissions and the implementation of one command that clients can send.
//
// To add a command, add an entry to the list of its group, for example lockCommands. Permission checks, counters and the
// output of COMMAND are all derived from the entry. Then describe the command in testdata/reference.tmpl, the source of
// docs/reference/gateway.md; TestReferencePage fails until you do.
type command struct {
	// name is the command's name in lower case.
	name string
	// arity is the number of arguments, including the name. As in Redis, a negative arity -n means at least n.
	arity int
	// key is the position of the first argument that names a lock, cache key, stream or key, or 0 if there is none. These
	// names are checked against the user's name patterns.
	key int
	// moreKeys holds the positions of further arguments that name a lock, cache key, stream or key.
	moreKeys []int
	// onlyKeys means that all arguments from position key onward are names of locks or keys, as in DEL.
	onlyKeys bool
	// countedKeys means that the argument before position key says how many lock names follow, as in EVAL.
	countedKeys bool
	// flags, usage and summary are reported by COMMAND. usage lists the arguments.
	flags, usage, summary string

	// requires names the command whose permission a user needs. If requires is empty, the user needs the permission for this
	// command's own name.
	requires string
	// anyUser lets every logged-in user send the command. The command's action checks permissions itself where needed.
	anyUser bool
	// noAuth allows the command before the login.
	noAuth bool
	// endsMulti marks a command that ends a transaction or the connection, and so is executed even after MULTI.
	endsMulti bool
	// skipIfAbandoned skips the command if the client has given up on it; see conn.abandoned.
	skipIfAbandoned bool

	// read parses the arguments, and returns the action that executes the command with them.
	read func(a *arguments) action

	// group is the name of the command's group, such as "lock". byName sets it.
	group string
}

// An action executes a command and returns the reply. An action that waits must do so inside [conn.runBlocking].
// [onDataNode] arranges that for commands that wait on the data server.
type action func(c *conn) (resp.Value, error)

// commands holds all commands of database 0, by name. Actions must use Gateway.databases instead, because a reference to
// this variable from an action would be an initialization cycle.
var commands = byName(map[string][]command{
	"lock": lockCommands, "cache": cacheCommands, "task": taskCommands, "data": dataCommands,
	"connection": connectionCommands, "server": serverCommands,
})

func byName(groups map[string][]command) map[string]*command {
	all := make(map[string]*command)
	for group, list := range groups {
		for i := range list {
			list[i].group = group
			all[list[i].name] = &list[i]
		}
	}
	return all
}

// prepare parses args, which include the command's name, and returns the action to run. If the arguments are invalid,
// refusal is the error reply.
func (cmd *command) prepare(args [][]byte, maxTTL, maxWait time.Duration) (do action, refusal resp.Error) {
	if len(args) != cmd.arity && cmd.arity >= 0 || len(args) < -cmd.arity {
		return nil, errArity(cmd.name)
	}
	a := &arguments{rest: args[1:], maxTTL: maxTTL, maxWait: maxWait}
	do = cmd.read(a)
	if len(a.rest) > 0 {
		a.refuse(errArity(cmd.name))
	}
	return do, a.refusal
}

// names returns the arguments that name locks, cache keys, streams or keys. args includes the command's name, and must be
// valid.
func (cmd *command) names(args [][]byte) [][]byte {
	switch {
	case cmd.key == 0 || cmd.key >= len(args): // XINFO HELP has no argument at the key position
		return nil
	case cmd.onlyKeys:
		return args[cmd.key:]
	case cmd.countedKeys:
		count, _ := integer(args[cmd.key-1])
		return args[cmd.key:][:count]
	}
	names := [][]byte{args[cmd.key]}
	for _, i := range cmd.moreKeys {
		names = append(names, args[i])
	}
	return names
}

// always returns an action that does nothing but return reply.
func always(reply resp.Value) action { return func(*conn) (resp.Value, error) { return reply, nil } }

// onDataNode returns an action that runs f, which uses the data server. wait is how long the command may block, or 0 for a
// non-blocking command. The context of f times out after wait plus the data timeout.
func onDataNode(wait time.Duration, f func(ctx context.Context, c *conn) (resp.Value, error)) action {
	return func(c *conn) (reply resp.Value, err error) {
		inTime := func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, wait+c.g.cfg.data)
			defer cancel()
			reply, err = f(ctx, c)
			return err
		}
		if wait > 0 {
			err = c.runBlocking(inTime)
		} else {
			err = inTime(c.g.commandCtx)
		}
		return reply, err
	}
}

// orWithoutWaiting returns an action that runs the action do, and falls back to f if too many commands are already blocked.
// f must not block, and should return errBlocked if it has no result for the client yet.
func (do action) orWithoutWaiting(f func(ctx context.Context, c *conn) (resp.Value, error)) action {
	return func(c *conn) (resp.Value, error) {
		reply, err := do(c)
		if errors.Is(err, errBlocked) {
			return onDataNode(0, f)(c)
		}
		return reply, err
	}
}
