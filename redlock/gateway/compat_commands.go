package gateway

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/locks"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
)

// compatDatabase is the number of the database for lock libraries that were written for a single Redis server. Its keys are
// locks: SET acquires a lock and DEL releases it. No command in this database reaches the data server. The LOCK.*, connection
// and server commands are available there too.
const compatDatabase = 1

// compatCommands are the commands of compatDatabase, by name.
var compatCommands = func() map[string]*command {
	all := byName(map[string][]command{"lock": slices.Concat(compatLockCommands, watchCommands)})
	for name, cmd := range commands {
		if cmd.group == "lock" || cmd.group == "connection" || cmd.group == "server" {
			all[name] = cmd
		}
	}
	return all
}()

var compatLockCommands = []command{
	{
		name: "set", arity: -3, key: 1, flags: "write denyoom", requires: "lock.acquire", skipIfAbandoned: true,
		usage:   "name value NX | XX | IFEQ value PX ms | EX s",
		summary: "Acquires a lock with the value as its owner (NX), or changes the expiry of a held lock (XX, IFEQ).",
		read:    readSet,
	},
	{
		name: "get", arity: 2, key: 1, flags: "readonly", requires: "lock.status",
		usage:   "name",
		summary: "Returns the value with which a lock was acquired, or nil if it is free.",
		read: func(a *arguments) action {
			name := a.lockName()
			return func(c *conn) (resp.Value, error) {
				s, err := c.g.locks.Status(c.g.commandCtx, name)
				return c.valueOf(s), err
			}
		},
	},
	{
		name: "exists", arity: -2, key: 1, onlyKeys: true, flags: "readonly", requires: "lock.status",
		usage:   "name [name ...]",
		summary: "Counts how many of the locks are held.",
		read: func(a *arguments) action {
			return countLocks(a.lockNames(len(a.rest)), func(c *conn, name string) (bool, error) {
				s, err := c.g.locks.Status(c.g.commandCtx, name)
				return s.Held, err
			})
		},
	},
	{
		name: "del", arity: -2, key: 1, onlyKeys: true, flags: "write", requires: "lock.release", skipIfAbandoned: true,
		usage:   "name [name ...]",
		summary: "Releases locks that were acquired through a gateway, whoever owns them.",
		read:    readDelete,
	},
	{
		name: "unlink", arity: -2, key: 1, onlyKeys: true, flags: "write", requires: "lock.release", skipIfAbandoned: true,
		usage:   "name [name ...]",
		summary: "Releases locks like DEL.",
		read:    readDelete,
	},
	{
		name: "delex", arity: 4, key: 1, flags: "write", requires: "lock.release", skipIfAbandoned: true,
		usage:   "name IFEQ value",
		summary: "Releases a lock if it was acquired with the value.",
		read: func(a *arguments) action {
			names := a.lockNames(1)
			if !bytes.EqualFold(a.next(), []byte("IFEQ")) {
				a.refuse("ERR syntax error: the only condition that DELEX accepts is IFEQ")
			}
			r := scriptRequest{names: names, value: a.ownerValue()}
			return func(c *conn) (resp.Value, error) { return r.perform(c, releaseOwnLocks) }
		},
	},
	{
		name: "pttl", arity: 2, key: 1, flags: "readonly", requires: "lock.status",
		usage:   "name",
		summary: "Returns a lock's remaining time in milliseconds, or -2 if it is free.",
		read:    readTTLCommand(time.Millisecond),
	},
	{
		name: "ttl", arity: 2, key: 1, flags: "readonly", requires: "lock.status",
		usage:   "name",
		summary: "Returns a lock's remaining time in seconds, or -2 if it is free.",
		read:    readTTLCommand(time.Second),
	},
	{
		name: "eval", arity: -3, key: 3, countedKeys: true, flags: "write", anyUser: true, skipIfAbandoned: true,
		usage:   "script numkeys [name ...] [arg ...]",
		summary: "Performs the operation of a supported lock library's script.",
		read: func(a *arguments) action {
			text := a.next()
			names, args := a.scriptArguments()
			return func(c *conn) (resp.Value, error) {
				known, _, refusal := c.g.scripts.load(text)
				if refusal != "" {
					return nil, refusal
				}
				return known.run(c, names, args)
			}
		},
	},
	{
		name: "evalsha", arity: -3, key: 3, countedKeys: true, flags: "write", anyUser: true, skipIfAbandoned: true,
		usage:   "sha1 numkeys [name ...] [arg ...]",
		summary: "Performs the operation of a script that was sent before with EVAL or SCRIPT LOAD.",
		read: func(a *arguments) action {
			sum := strings.ToLower(string(a.next()))
			names, args := a.scriptArguments()
			return func(c *conn) (resp.Value, error) {
				known := c.g.scripts.find(sum)
				if known == nil {
					return nil, errNoScript
				}
				return known.run(c, names, args)
			}
		},
	},
	{
		name: "script", arity: -2, flags: "noscript", anyUser: true,
		usage:   "LOAD script | EXISTS sha1 [sha1 ...]",
		summary: "Makes a script of a supported lock library available to EVALSHA.",
		read: func(a *arguments) action {
			if a.subcommand("script", map[string]int{"load": 1, "exists": -1}) == "load" {
				text := a.next()
				return func(c *conn) (resp.Value, error) {
					_, sum, refusal := c.g.scripts.load(text)
					if refusal != "" {
						return nil, refusal
					}
					return resp.Bulk(sum), nil
				}
			}
			sums := a.words("sha1")
			return func(c *conn) (resp.Value, error) {
				exists := make(resp.Array, len(sums))
				for i, sum := range sums {
					exists[i] = resp.Int(0)
					if c.g.scripts.find(sum) != nil {
						exists[i] = resp.Int(1)
					}
				}
				return exists, nil
			}
		},
	},
}

// readSet is the command.read function of SET.
func readSet(a *arguments) action {
	t := locks.TakeRequest{Names: []string{a.libraryLockName()}, Value: a.ownerValue()}
	condition := a.setOptions(&t)
	switch {
	case condition == "":
		a.refuse("ERR SET without NX would overwrite a held lock: database 1 has only locks, so add NX, or keep other data in a Redis server")
	case t.TTL == 0:
		a.refusef("ERR a lock without an expiry would never be released if its holder crashed: add one, such as %s", locks.ExampleExpiry(a.maxTTL))
	}
	return func(c *conn) (resp.Value, error) {
		if condition == "NX" {
			return okIf(c.take(t))
		}
		if refusal, mayExtend := c.mayRun("lock.extend"); !mayExtend {
			return nil, refusal
		}
		if condition == "XX" {
			return c.setTTLOfAnyOwner(t)
		}
		return scriptRequest{names: t.Names, value: t.Value, ttl: t.TTL}.perform(c, setLockTTLs(ok, null))
	}
}

// setTTLOfAnyOwner executes SET with XX.
func (c *conn) setTTLOfAnyOwner(t locks.TakeRequest) (resp.Value, error) {
	defer c.g.locks.RememberValue(t.Names, t.Value)
	refusal, mayRelease := c.mayRun("lock.release")
	k := locks.TTLChange{Names: t.Names, TTL: t.TTL, MayShorten: mayRelease, Began: c.began}
	held, err := c.g.locks.SetTTLAnyOwner(c.g.commandCtx, k)
	if errors.Is(err, locks.ErrWouldShorten) {
		return nil, refusal
	}
	return okIf(held, err)
}

// setOptions reads the keywords of SET. It stores the expiry in t, and returns the condition: NX, XX, IFEQ or "".
func (a *arguments) setOptions(t *locks.TakeRequest) (condition string) {
	remedy := setExpiryRemedy(t.Names[0], t.Value)
	for word := range a.keywords() {
		switch {
		case word == "PX" && t.TTL == 0:
			t.TTL = a.expiry(time.Millisecond, remedy)
		case word == "EX" && t.TTL == 0:
			t.TTL = a.expiry(time.Second, remedy)
		case (word == "NX" || word == "XX") && condition == "":
			condition = word
		case word == "IFEQ" && condition == "":
			condition = word
			if string(a.next()) != t.Value {
				a.refuse("ERR syntax error: SET with IFEQ can only extend a lock, so both values must be equal")
			}
		default:
			a.refusef("ERR syntax error: database 1 has only locks, and its SET accepts one of NX, XX and IFEQ and one of PX and EX, but not %s", quoteArg([]byte(word)))
		}
	}
	return condition
}

func okIf(done bool, err error) (resp.Value, error) { return either(done, ok, null), err }

// countLocks returns an action that replies with the number of names for which test returns true. The calls of test
// are concurrent.
func countLocks(names []string, test func(c *conn, name string) (bool, error)) action {
	return func(c *conn) (resp.Value, error) {
		count, err := locks.Count(names, func(name string) (bool, error) { return test(c, name) })
		return resp.Int(count), err
	}
}

// readDelete is the command.read function of DEL and UNLINK.
func readDelete(a *arguments) action {
	return countLocks(locks.Distinct(a.lockNames(len(a.rest))), func(c *conn, name string) (bool, error) {
		return c.g.locks.ReleaseAnyOwner(c.g.commandCtx, name, c.began)
	})
}

// readTTLCommand returns the command.read function of PTTL or TTL, which reply in the given unit.
func readTTLCommand(unit time.Duration) func(a *arguments) action {
	return func(a *arguments) action {
		name := a.lockName()
		return func(c *conn) (resp.Value, error) {
			s, err := c.g.locks.Status(c.g.commandCtx, name)
			return ttlReply(c.g.locks.RemainingOf(s), unit), err
		}
	}
}

// ttlReply returns the reply to PTTL or TTL for a lock's remaining time, in the given unit.
func ttlReply(left, unit time.Duration) resp.Int {
	if left > 0 {
		return resp.Int((left + unit/2) / unit) // rounded, as Redis does
	}
	return resp.Int(left)
}

// libraryLockName is lockName with advice for RedLock.net, whose names start with a reserved prefix by default.
func (a *arguments) libraryLockName() string {
	if bytes.HasPrefix(a.rest[0], []byte("redlock:")) {
		a.refuse("ERR names that begin with 'redlock:' are reserved: choose another prefix, in RedLock.net with RedisKeyFormat")
	}
	return a.lockName()
}

func (a *arguments) lockNames(count int) []string {
	names := make([]string, count)
	for i := range names {
		names[i] = a.lockName()
	}
	return names
}

// scriptArguments reads the rest of EVAL or EVALSHA: the script's keys, which are lock names, and its other arguments.
func (a *arguments) scriptArguments() (names []string, args [][]byte) {
	count := a.number("the number of keys", a.next(), 0, redlock.MaxNames)
	if count > int64(len(a.rest)) {
		a.refuse("ERR Number of keys can't be greater than number of args")
	}
	if a.refusal != "" {
		return nil, nil
	}
	names = a.lockNames(int(count))
	args, a.rest = a.rest, nil
	return names, args
}

// ownerValue reads the value with which a lock is acquired.
func (a *arguments) ownerValue() string {
	value := a.text("value", locks.MaxValueBytes)
	if strings.HasPrefix(value, opaqueValuePrefix) {
		a.refusef("ERR values that begin with '%s' are reserved", opaqueValuePrefix)
	}
	return value
}

// expiry reads a lock's TTL, given in unit. remedy is the advice for a TTL that is too long.
func (a *arguments) expiry(unit time.Duration, remedy string) time.Duration {
	n, valid := integer(a.next())
	if !valid {
		a.refuse(errNumber)
		return 0
	}
	ttl, refusal := locks.ExpiryOf(n, unit, a.maxTTL, remedy)
	if refusal != "" {
		a.refuse(refusal)
	}
	return ttl
}
