package gateway

import (
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/locks"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
)

// A watch is the state of the only transaction that the gateway supports, a compare-and-set on one lock:
//
//	WATCH name
//	GET name
//	MULTI
//	DEL name, UNLINK name, EXPIRE name s, or PEXPIRE name ms
//	EXEC
//
// StackExchange.Redis releases and extends its locks this way. The client compares the value. The gateway ensures that EXEC
// acts only on the acquisition that WATCH saw.
type watch struct {
	// seen is the status of the lock at the time of WATCH.
	seen redlock.Status
	// queued is the command that the client has sent after MULTI, or nil. do is its action.
	queued *command
	do     action
}

// watchCommands start and cancel a watch.
var watchCommands = []command{
	{
		name: "watch", arity: 2, key: 1, flags: "readonly", requires: "lock.status",
		usage:   "name",
		summary: "Allows a transaction with one DEL, UNLINK, EXPIRE or PEXPIRE of the lock, which fails if the lock has changed since.",
		read: func(a *arguments) action {
			name := a.lockName()
			return func(c *conn) (resp.Value, error) { return ok, c.watchLock(name) }
		},
	},
	{
		name: "unwatch", arity: 1, flags: "fast", requires: "lock.status",
		summary: "Cancels WATCH.",
		read: func(*arguments) action {
			return func(c *conn) (resp.Value, error) {
				c.watch = nil
				return ok, nil
			}
		},
	},
}

// watchedCommands are the commands that can be queued for a watched lock, by name.
var watchedCommands = byName(map[string][]command{"lock": {
	{name: "del", arity: 2, key: 1, requires: "lock.release", read: readWatchedRelease},
	{name: "unlink", arity: 2, key: 1, requires: "lock.release", read: readWatchedRelease},
	{name: "expire", arity: 3, key: 1, requires: "lock.extend", read: readWatchedExpiry(time.Second)},
	{name: "pexpire", arity: 3, key: 1, requires: "lock.extend", read: readWatchedExpiry(time.Millisecond)},
}})

func readWatchedRelease(a *arguments) action {
	name := a.lockName()
	return func(c *conn) (resp.Value, error) {
		released, err := c.release(locks.OwnedLock{Name: name, Label: c.watch.seen.Holder})
		return either(released, resp.Array{one}, resp.NullArray{}), err
	}
}

func readWatchedExpiry(unit time.Duration) func(a *arguments) action {
	return func(a *arguments) action {
		k := locks.TTLChange{Names: []string{a.lockName()}, TTL: a.expiry(unit, shortenExpiry), Renewal: true}
		return func(c *conn) (resp.Value, error) {
			// The command names no owner and can shorten the lock, so it is as powerful as DEL.
			if refusal, mayRelease := c.mayRun("lock.release"); !mayRelease {
				return nil, refusal
			}
			k.Label, k.Began, k.MayShorten = c.watch.seen.Holder, c.began, true
			held, err := c.g.locks.SetTTL(c.g.commandCtx, k)
			return either(held, resp.Array{one}, resp.NullArray{}), err
		}
	}
}

// watchLock executes WATCH. If it fails, no lock is watched, so that the transaction that follows is rejected.
func (c *conn) watchLock(name string) error {
	if c.watch != nil && c.watch.seen.Name == name {
		return nil // as in Redis, the first WATCH counts
	}
	if c.watch != nil {
		c.watch = nil
		return resp.Error("ERR only one lock can be watched at a time")
	}
	seen, err := c.g.locks.Status(c.g.commandCtx, name)
	if err == nil {
		c.watch = &watch{seen: seen}
	}
	return err
}

// queue returns the reply to a command between MULTI and EXEC. It queues the first command if that command releases or extends
// the watched lock. Any other command is rejected, and makes EXEC fail.
func (c *conn) queue(args [][]byte) resp.Value {
	first := c.multi == emptyTransaction
	c.multi = refusedTransaction
	if !first || c.watch == nil || c.database != compatDatabase || len(args) < 2 || string(args[1]) != c.watch.seen.Name {
		return errTransaction
	}
	cmd := find(watchedCommands, args[0])
	if cmd == nil {
		return errTransaction
	}
	do, refusal := cmd.prepare(args, c.g.maxTTL, c.g.cfg.maxWait)
	if refusal != "" {
		return refusal
	}
	c.multi, c.watch.queued, c.watch.do = queuedTransaction, cmd, do
	return resp.Status("QUEUED")
}

// executeWatched executes the queued command, if any, and returns the reply to EXEC. As in Redis, the reply is a null array if
// the lock has been acquired or released, or has expired, since WATCH.
func (c *conn) executeWatched() (resp.Value, error) {
	w := c.watch
	if w.queued != nil {
		if refusal := c.checkPermission(invocation{w.queued, [][]byte{nil, []byte(w.seen.Name)}}); refusal != "" {
			return nil, refusal
		}
	}
	if c.abandoned() {
		return nil, locks.ErrLate
	}
	switch unchanged, err := c.g.locks.Unchanged(c.g.commandCtx, w.seen); {
	case err != nil || !unchanged:
		return resp.NullArray{}, err
	case w.queued == nil:
		return resp.Array{}, nil
	case !w.seen.Held:
		return resp.Array{zero}, nil
	}
	return w.do(c)
}
