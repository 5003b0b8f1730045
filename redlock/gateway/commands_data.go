package gateway

import (
	"context"
	"errors"
	"fmt"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
)

// dataCommands are forwarded to the data server unchanged. They read or maintain keys and streams. None of them blocks, runs
// scripts, or accesses keys other than those in its arguments. A command that can change a string must go through
// [conn.changeKeys], because the string may be a lock.
var dataCommands = []command{
	passThrough(command{
		name: "xadd", arity: -5, key: 1, flags: "write",
		usage:   "stream [NOMKSTREAM] [MAXLEN | MINID [= | ~] threshold] * | id field value [field value ...]",
		summary: "Appends an entry to a stream.",
	}),
	passThrough(command{
		name: "xlen", arity: 2, key: 1, flags: "readonly",
		usage:   "stream",
		summary: "Counts the entries of a stream.",
	}),
	passThrough(command{
		name: "xrange", arity: -4, key: 1, flags: "readonly",
		usage:   "stream start end [COUNT count]",
		summary: "Returns entries of a stream.",
	}),
	passThrough(command{
		name: "xrevrange", arity: -4, key: 1, flags: "readonly",
		usage:   "stream end start [COUNT count]",
		summary: "Returns entries of a stream, the newest first.",
	}),
	passThrough(command{
		name: "xpending", arity: -3, key: 1, flags: "readonly",
		usage:   "stream group [[IDLE ms] start end count [consumer]]",
		summary: "Returns the entries of a group that are not acknowledged.",
	}),
	passThrough(command{
		name: "xinfo", arity: -2, key: 2, flags: "readonly",
		usage:   "STREAM stream | GROUPS stream | CONSUMERS stream group",
		summary: "Describes a stream, its groups and their consumers.",
	}),
	passThrough(command{
		name: "xgroup", arity: -2, key: 2, flags: "write",
		usage:   "CREATE | SETID | DESTROY | CREATECONSUMER | DELCONSUMER stream group [argument ...]",
		summary: "Creates or removes a consumer group.",
	}),
	passThrough(command{
		name: "xack", arity: -4, key: 1, flags: "write",
		usage:   "stream group id [id ...]",
		summary: "Acknowledges entries.",
	}),
	passThrough(command{
		name: "xdel", arity: -3, key: 1, flags: "write",
		usage:   "stream id [id ...]",
		summary: "Deletes entries of a stream.",
	}),
	passThrough(command{
		name: "xtrim", arity: -4, key: 1, flags: "write",
		usage:   "stream MAXLEN | MINID [= | ~] threshold",
		summary: "Deletes the oldest entries of a stream.",
	}),
	passThrough(command{
		name: "exists", arity: -2, key: 1, onlyKeys: true, flags: "readonly",
		usage:   "key [key ...]",
		summary: "Counts which of the keys exist.",
	}),
	passThrough(command{
		name: "type", arity: 2, key: 1, flags: "readonly",
		usage:   "key",
		summary: "Returns the type of a key.",
	}),
	passThrough(command{
		name: "ttl", arity: 2, key: 1, flags: "readonly",
		usage:   "key",
		summary: "Returns the remaining time to live of a key, in seconds.",
	}),
	passThrough(command{
		name: "pttl", arity: 2, key: 1, flags: "readonly",
		usage:   "key",
		summary: "Returns the remaining time to live of a key, in milliseconds.",
	}),
	passThrough(command{
		name: "expire", arity: -3, key: 1, flags: "write",
		usage:   "key seconds [NX | XX | GT | LT]",
		summary: "Sets the time to live of a key, in seconds.",
	}),
	passThrough(command{
		name: "del", arity: -2, key: 1, onlyKeys: true, flags: "write",
		usage:   "key [key ...]",
		summary: "Deletes keys.",
	}),
}

// passThrough returns cmd with a read function that forwards the command to the data server.
func passThrough(cmd command) command {
	cmd.read = func(a *arguments) action {
		args := make([]any, 1+len(a.rest))
		args[0] = cmd.name
		for i, arg := range a.rest {
			args[1+i] = arg
		}
		names := cmd.names(append([][]byte{nil}, a.rest...))
		if cmd.flags == "write" {
			for _, name := range names {
				a.unreserved(string(name))
			}
		}
		a.rest = nil
		return onDataNode(0, func(ctx context.Context, c *conn) (resp.Value, error) {
			switch cmd.name {
			case "xrange", "xrevrange", "xpending", "xinfo":
				return c.forwardLong(ctx, args)
			case "del", "expire":
				if !c.authDisabled {
					return c.changeKeys(ctx, newKeyChange(args, names))
				}
			}
			return c.forward(ctx, args)
		})
	}
	return cmd
}

// A noRetryCmd is a command that go-redis never resends, because the first attempt may have been executed. The application
// that sent the command to the gateway decides whether to retry.
type noRetryCmd struct{ *redis.Cmd }

func (noRetryCmd) NoRetry() bool { return true }

// forward sends a command to the data server and returns its reply.
func (c *conn) forward(ctx context.Context, args []any) (resp.Value, error) {
	cmd := noRetryCmd{redis.NewCmd(ctx, args...)}
	redisscript.NoteFailure(ctx, c.g.data, c.g.data.Process(ctx, cmd)) // cmd.Result returns the error of Process again
	reply, err := cmd.Result()
	switch {
	case errors.Is(err, redis.Nil):
		return resp.Null{}, nil
	case err != nil:
		return nil, err
	}
	if text, is := reply.(string); is && cmd.Name() != "xadd" {
		return resp.Status(text), nil // a status such as OK; go-redis does not distinguish it from a bulk string
	}
	return valueOf(reply), nil
}

// forwardLong is like forward, for replies that may be as large as a whole stream. It writes the reply directly into the
// connection's output, without an intermediate copy. Apart from nulls and maps, the reply must be encoded the same way in
// RESP2 and RESP3.
func (c *conn) forwardLong(ctx context.Context, args []any) (resp.Value, error) {
	deadline, _ := ctx.Deadline() // onDataNode always sets a deadline
	reply := c.beginReply(deadline)
	cmd := redis.NewRawWriteToCmd(ctx, reply, args...)
	if err := c.g.data.Process(ctx, cmd); err != nil {
		redisscript.NoteFailure(ctx, c.g.data, err)
		if !reply.undo() {
			c.g.cfg.log.Warn("connection closed: the data server did not send all of a long reply in time, or the client did not read it", "client", c.id, "err", err)
			c.disconnect() // the client would misread further replies as the rest of the truncated reply
		}
		return nil, err
	}
	return resp.Raw(nil), nil
}

// valueOf converts a reply that go-redis has decoded to a resp.Value. It does not handle maps and floats, which occur only
// in the replies that forwardLong handles.
func valueOf(reply any) resp.Value {
	switch v := reply.(type) {
	case nil:
		return resp.Null{}
	case int64:
		return resp.Int(v)
	case []any:
		list := make(resp.Array, len(v))
		for i, item := range v {
			list[i] = valueOf(item)
		}
		return list
	}
	return resp.Bulk(fmt.Sprint(reply))
}
