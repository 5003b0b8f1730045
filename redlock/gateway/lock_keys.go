package gateway

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/locks"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
)

// If the data server is also a lock node, DEL and EXPIRE can reach the keys of locks. The other data commands cannot: they fail
// with WRONGTYPE on a lock, which is a string, and arguments.unreserved keeps them away from the library's other keys.
//
// The gateway recognizes a lock by what the data server stores, and never by comparing addresses. One server has many
// addresses, and a failover or a slot migration can bring data and locks together while the gateway runs.

//go:embed lock_keys.lua
var lockKeysSource string

var unlessLocks = redisscript.New("unless-locks", lockKeysSource)

const (
	// sharedValue is the value of a lock's key while readers hold the lock.
	sharedValue = "shared"
	// maxKeyChecks limits how often one command checks its keys, because a busy lock has a new value each time.
	maxKeyChecks = 4

	errLockChanges resp.Error = "TRYAGAIN the key is a lock whose holder keeps changing: try again"
)

// A keyChange is a DEL or EXPIRE in database 0.
type keyChange struct {
	command string
	keys    []string
	// rest holds the arguments after the keys.
	rest []any
	// seconds is the new expiry, or 0 for DEL.
	seconds int64
}

// newKeyChange returns the keyChange for a command, given its name and arguments. keys are the first of those arguments.
func newKeyChange(args []any, keys [][]byte) keyChange {
	k := keyChange{command: args[0].(string), rest: args[1+len(keys):]}
	for _, key := range keys {
		k.keys = append(k.keys, string(key))
	}
	if len(k.rest) > 0 {
		k.seconds, _ = integer(k.rest[0].([]byte)) // the data server refuses an invalid number
	}
	return k
}

// A suspectKey is a key of the data server that has an expiry, and a value that resembles that of a lock.
type suspectKey struct {
	key, value string
	left       time.Duration
}

// changeKeys executes k, unless it would do something to a lock that the client cannot do with the lock commands.
func (c *conn) changeKeys(ctx context.Context, k keyChange) (resp.Value, error) {
	args := make([]any, len(k.keys), len(k.keys)+1+len(k.rest))
	for i := range args {
		args[i] = ""
	}
	args = append(append(args, k.command), k.rest...)
	refused := make(map[suspectKey]bool)
	for range maxKeyChecks {
		reply, err := redisscript.Run(ctx, c.g.data, redisscript.Call{Script: unlessLocks, Keys: k.keys, Args: args})
		suspects, is := reply.([]any)
		if !is {
			return valueOf(reply), err
		}
		for _, item := range suspects {
			fields := item.([]any)
			i, millis := fields[0].(int64), fields[2].(int64)
			s := suspectKey{k.keys[i], fields[1].(string), time.Duration(millis) * time.Millisecond}
			err := c.checkKeyChange(ctx, k, s)
			// The lookup of a lock also fails if its holder has just changed, so the refusal stands only if the value stays.
			if s.left = 0; errors.Is(err, errUnreachable(s.key)) && !refused[s] {
				refused[s] = true
				continue
			}
			if err != nil {
				return nil, err
			}
			args[i] = s.value
		}
	}
	return nil, errLockChanges
}

// checkKeyChange returns nil if s is no lock, or if the client could make the change k with the lock commands.
func (c *conn) checkKeyChange(ctx context.Context, k keyChange, s suspectKey) error {
	name, holder, found := "", "", false
	switch {
	case redlock.IsOwnValue(s.value):
		name, holder, found = c.g.locks.FindByKey(ctx, s.key, s.value)
	case s.value != sharedValue:
		return nil
	}
	if !found {
		if isLock, err := c.g.hasLockRecords(ctx, s); !isLock || err != nil {
			return err
		}
	}
	needs := []string{"lock.release"} // a command that names no owner is as powerful as DEL in database 1
	if k.seconds > int64(s.left/time.Second) {
		needs = append(needs, "lock.extend")
	}
	because := resp.Error(fmt.Sprintf(", which %s needs because %s is a held lock", strings.ToUpper(k.command), quoteArg([]byte(s.key))))
	for _, permission := range needs {
		if refusal, ok := c.mayRun(permission); !ok {
			return refusal + because
		}
	}
	if _, viaGateway := locks.OwnerOf(holder); !viaGateway {
		return errUnreachable(s.key)
	}
	if refusal := c.checkRelease(name); refusal != "" {
		return refusal + because
	}
	if maxTTL := c.g.locker.MaxTTL(); k.seconds > int64(maxTTL/time.Second) {
		return resp.Error(fmt.Sprintf("ERR %s is a held lock, so its expiry must be at most %v, got %ds", quoteArg([]byte(s.key)), maxTTL, k.seconds))
	}
	return nil
}

// errUnreachable returns the error reply for a lock of a Go program, of readers, or of another namespace or hash tag.
func errUnreachable(key string) resp.Error {
	return resp.Error("NOPERM " + quoteArg([]byte(key)) +
		" is a held lock that the lock commands of this gateway cannot release: use redlock release, or choose another name")
}

// hasLockRecords reports whether the data server has the key that accompanies a lock such as s: the set of its readers, or else
// the state of a lock node. It also reports true if the gateway's Redis user may not look.
func (g *Gateway) hasLockRecords(ctx context.Context, s suspectKey) (bool, error) {
	record := func(tag string) string {
		if s.value == sharedValue {
			return "redlock:" + tag + "readers:" + s.key
		}
		return "redlock:" + tag + "meta"
	}
	records := []string{record("")}
	if tag, _, cut := strings.Cut(s.key, "}:"); cut && strings.HasPrefix(tag, "{") {
		records = append(records, record(tag+"}:"))
	}
	for _, key := range records {
		const missing = -2
		left, err := g.data.PTTL(ctx, key).Result() // unlike EXISTS, PTTL is among the permissions of every feature
		switch {
		case redis.HasErrorPrefix(err, "NOPERM"), err == nil && left != missing:
			return true, nil
		case err != nil:
			return false, err
		}
	}
	return false, nil
}
