package gateway

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"strings"
	"time"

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
	// maxKeyChecks limits how often one command checks its keys, because a busy lock has a new value each time.
	maxKeyChecks = 4

	errLockChanges resp.Error = "TRYAGAIN the key is a lock whose holder keeps changing: try again"
	errLockUnknown resp.Error = "TRYAGAIN the key may be a held lock, and too few lock nodes can tell: try again"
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
	// recorded is true if another key of the data server shows that this one is a lock.
	recorded bool
}

// changeKeys executes k, unless it would do something to a lock that the client cannot do with the lock commands.
func (c *conn) changeKeys(ctx context.Context, k keyChange) (resp.Value, error) {
	args := make([]any, len(k.keys), len(k.keys)+1+len(k.rest))
	for i := range args {
		args[i] = ""
	}
	args = append(append(args, k.command), k.rest...)
	refusedValues := make([]string, len(k.keys))
	for range maxKeyChecks {
		reply, err := redisscript.Run(ctx, c.g.data, redisscript.Call{Script: unlessLocks, Keys: k.keys, Args: args})
		suspects, is := reply.([]any)
		if !is {
			return valueOf(reply), err
		}
		for _, item := range suspects {
			fields := item.([]any)
			i, millis := fields[0].(int64), fields[2].(int64)
			s := suspectKey{k.keys[i], fields[1].(string), time.Duration(millis) * time.Millisecond, fields[3].(int64) == 1}
			err := c.checkKeyChange(ctx, k, s)
			// The lookup of a lock also fails if its holder has just changed, so the refusal stands only if the value stays.
			if errors.Is(err, errUnreachable(s.key)) && refusedValues[i] != s.value {
				refusedValues[i] = s.value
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
	name, holder, err := c.g.locks.FindByKey(ctx, s.key, s.value)
	switch {
	case err != nil:
		c.g.cfg.log.Debug("cannot tell whether a key of the data server is a lock", "client", c.id, "err", err)
		return errLockUnknown
	case name == "" && !s.recorded:
		return nil
	}
	// Any DEL or EXPIRE can free the lock, whoever owns it. DEL in database 1 needs the same permission for that.
	needs := []string{"lock.release"}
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
	if maxTTL := c.g.maxTTL; k.seconds > int64(maxTTL/time.Second) {
		return resp.Error(fmt.Sprintf("ERR %s is a held lock, so its expiry must be at most %v, got %ds", quoteArg([]byte(s.key)), maxTTL, k.seconds))
	}
	return nil
}

// errUnreachable returns the error reply for a lock of a Go program, of readers, or of another namespace or hash tag.
func errUnreachable(key string) resp.Error {
	return resp.Error("NOPERM " + quoteArg([]byte(key)) +
		" is a held lock that the lock commands of this gateway cannot release: use redlock release, or choose another name")
}
