package gateway

import (
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/locks"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
)

// A scriptRequest holds the parsed keys and arguments of a call to a lock library's script, or of a command that compares the
// lock's value as such a script does.
type scriptRequest struct {
	// names are the names of the locks.
	names []string
	// value identifies the owner of the locks.
	value string
	// label is the holder label of that owner.
	label string
	ttl   time.Duration
	// added means that ttl is added to the remaining time instead of replacing it.
	added bool
	// mayTake is the flag with which Ruby's redlock allows its script to acquire a free lock.
	mayTake bool
}

// A scriptAction is the Go equivalent of a lock library's script. The functions below build scriptActions, and take as
// parameters the replies that the original script gives for each outcome.
type scriptAction func(c *conn, r scriptRequest) (resp.Value, error)

// perform looks up the owner's label, and runs the action do.
func (r scriptRequest) perform(c *conn, do scriptAction) (resp.Value, error) {
	var err error
	if r.label, err = c.g.locks.FindLabel(c.g.commandCtx, r.names[0], r.value); err != nil {
		return nil, err
	}
	return do(c, r)
}

// takeLocks returns an action that acquires the locks. The action also succeeds if the owner already holds all of them.
func takeLocks(taken, failed resp.Value) scriptAction {
	return func(c *conn, r scriptRequest) (resp.Value, error) {
		all, err := r.take(c, true)
		return either(all, taken, failed), err
	}
}

// takeFreeLocks is the action that acquires the locks only if all of them are free. It replies with their number, or with 0.
func takeFreeLocks(c *conn, r scriptRequest) (resp.Value, error) {
	all, err := r.take(c, false)
	return either(all, resp.Int(len(r.names)), zero), err
}

// take validates the value and acquires the locks. For reentrant, see [locks.TakeRequest].
func (r scriptRequest) take(c *conn, reentrant bool) (bool, error) {
	a := arguments{rest: [][]byte{[]byte(r.value)}}
	if a.ownerValue(); a.refusal != "" {
		return false, a.refusal
	}
	return c.take(locks.TakeRequest{Names: r.names, Value: r.value, TTL: r.ttl, Reentrant: reentrant, MayShorten: c.mayRelease()})
}

// takeOrSetLockTTLs returns an action that acquires the locks like takeLocks if the request allows that, and otherwise only
// extends or shortens them.
func takeOrSetLockTTLs(done, failed resp.Value) scriptAction {
	return func(c *conn, r scriptRequest) (resp.Value, error) {
		if r.mayTake {
			return takeLocks(done, failed)(c, r)
		}
		return setLockTTLs(done, failed)(c, r)
	}
}

// renewOrTakeLocks is takeLocks for a script that a library sends only to renew its locks. A quarantine refuses every
// acquisition, so the action then renews instead. On a replicated group it always tries that first, because only a renewal
// keeps the lock's value; see [locks.Manager.SetTTL].
func renewOrTakeLocks(kept, failed resp.Value) scriptAction {
	take, renew := takeLocks(kept, failed), setLockTTLs(kept, nil)
	return func(c *conn, r scriptRequest) (resp.Value, error) {
		if !c.g.locker.Replicated() {
			reply, err := take(c, r)
			if _, refused := errors.AsType[*redlock.QuarantineError](err); !refused {
				return reply, err
			}
		}
		if renewed, err := renew(c, r); renewed != nil || err != nil {
			return renewed, err
		}
		return take(c, r)
	}
}

// setLockTTLs returns an action that extends or shortens the owner's locks.
func setLockTTLs(kept, failed resp.Value) scriptAction {
	return func(c *conn, r scriptRequest) (resp.Value, error) {
		k := locks.TTLChange{
			Names: r.names, Label: r.label, TTL: r.ttl, Add: r.added, MayShorten: c.mayRelease(), Renewal: true, Began: c.began,
		}
		all, err := c.g.locks.SetTTL(c.g.commandCtx, k)
		c.g.locks.RememberValue(r.names, r.value)
		return either(all, kept, failed), err
	}
}

// setAndCountLockTTLs is the action of setLockTTLs that replies with the number of locks, or with 0.
func setAndCountLockTTLs(c *conn, r scriptRequest) (resp.Value, error) {
	return setLockTTLs(resp.Int(len(r.names)), zero)(c, r)
}

// releaseOwnLocks is the action that releases those of the locks that the owner holds, and replies with their number.
func releaseOwnLocks(c *conn, r scriptRequest) (resp.Value, error) {
	return countLocks(locks.Distinct(r.names), func(c *conn, name string) (bool, error) {
		return c.release(locks.OwnedLock{Name: name, Label: r.label})
	})(c)
}

// releaseLocks returns an action that releases the locks if the owner holds all of them. Otherwise the reply depends on the
// first lock: otherOwner if any owner holds it, and free if no owner does.
func releaseLocks(released, otherOwner, free resp.Value) scriptAction {
	return func(c *conn, r scriptRequest) (resp.Value, error) {
		all, err := c.g.locks.HoldsAll(c.g.commandCtx, r.names, r.label)
		if all {
			all, err = locks.All(r.names, func(name string) (bool, error) {
				return c.release(locks.OwnedLock{Name: name, Label: r.label})
			})
		}
		if all || err != nil || otherOwner == free {
			return either(all, released, otherOwner), err
		}
		s, err := c.g.locks.Status(c.g.commandCtx, r.names[0])
		return either(s.Held, otherOwner, free), err
	}
}

// timeLeft returns an action that replies with the shortest remaining time of the locks in milliseconds, or with failed if
// the owner does not hold all of them.
func timeLeft(failed resp.Value) scriptAction {
	return func(c *conn, r scriptRequest) (resp.Value, error) {
		var shortest time.Duration
		for i, name := range r.names {
			s, held, err := c.g.locks.StatusFor(c.g.commandCtx, name, r.label)
			if !held {
				return failed, err
			}
			if left := locks.ClientTTL(s.Remaining - c.g.locker.Grace()); i == 0 || left < shortest {
				shortest = left
			}
		}
		return resp.Int(shortest.Milliseconds()), nil
	}
}

// valueAndTimeLeft is the action that replies with what GET and PTTL would reply for the first lock, from a single lookup.
func valueAndTimeLeft(c *conn, r scriptRequest) (resp.Value, error) {
	s, err := c.g.locks.Status(c.g.commandCtx, r.names[0])
	return resp.Array{c.valueOf(s), ttlReply(c.g.locks.RemainingOf(s), time.Millisecond)}, err
}

// hasLocks returns an action that reports whether the owner holds all of the locks.
func hasLocks(has, failed resp.Value) scriptAction {
	return func(c *conn, r scriptRequest) (resp.Value, error) {
		left, err := timeLeft(nil)(c, r)
		return either(left != nil, has, failed), err
	}
}

// reply returns an action that always replies with v, for scripts that only probe the server's capabilities.
func reply(v resp.Value) scriptAction {
	return func(*conn, scriptRequest) (resp.Value, error) { return v, nil }
}

func either(first bool, a, b resp.Value) resp.Value {
	if first {
		return a
	}
	return b
}
