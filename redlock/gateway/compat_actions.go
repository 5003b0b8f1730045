package gateway

import (
	"time"

	"github.com/quorumlock/quorumlock/redlock/gateway/internal/locks"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
)

// A scriptRequest holds the parsed keys and arguments of a call to a lock library's script.
type scriptRequest struct {
	// names are the names of the locks.
	names []string
	// value identifies the owner of the locks.
	value string
	ttl   time.Duration
	// added means that ttl is added to the remaining time instead of replacing it.
	added bool
}

// A scriptAction is the Go equivalent of a lock library's script. The functions below build scriptActions, and take as
// parameters the replies that the original script gives for each outcome.
type scriptAction func(c *conn, r scriptRequest) (resp.Value, error)

// takeLocks returns an action that acquires the locks. The action also succeeds if the owner already holds all of them.
func takeLocks(taken, failed resp.Value) scriptAction {
	return func(c *conn, r scriptRequest) (resp.Value, error) {
		a := arguments{rest: [][]byte{[]byte(r.value)}}
		if r.value = a.ownerValue(); a.refusal != "" {
			return nil, c.logRefusal(a.refusal)
		}
		all, err := c.take(locks.TakeRequest{Names: r.names, Value: r.value, TTL: r.ttl, Reentrant: true})
		return either(all, taken, failed), err
	}
}

// renewOrTakeLocks is takeLocks for a script that a library sends only to renew its locks. If a node is a replicated group
// (a primary with replicas), the action tries a renewal first, because such a group refuses every acquisition during its
// quarantine after a failover.
func renewOrTakeLocks(kept, failed resp.Value) scriptAction {
	return func(c *conn, r scriptRequest) (resp.Value, error) {
		if c.g.locker.Replicated() {
			if renewed, err := setLockTTLs(kept, nil)(c, r); renewed != nil || err != nil {
				return renewed, err
			}
		}
		return takeLocks(kept, failed)(c, r)
	}
}

// setLockTTLs returns an action that extends or shortens the owner's locks.
func setLockTTLs(kept, failed resp.Value) scriptAction {
	return func(c *conn, r scriptRequest) (resp.Value, error) {
		k := locks.TTLChange{Names: r.names, Label: locks.LabelOf(r.value), TTL: r.ttl, Add: r.added, Renewal: true, Began: c.began}
		all, err := c.g.locks.SetTTL(c.g.commandCtx, k)
		return either(all, kept, failed), err
	}
}

// releaseLocks returns an action that releases the locks if the owner holds all of them. Otherwise the reply depends on the
// first lock: otherOwner if any owner holds it, and free if no owner does.
func releaseLocks(released, otherOwner, free resp.Value) scriptAction {
	return func(c *conn, r scriptRequest) (resp.Value, error) {
		label := locks.LabelOf(r.value)
		all, err := c.g.locks.HoldsAll(c.g.commandCtx, r.names, label)
		for _, name := range r.names {
			if all && err == nil {
				all, err = c.release(locks.OwnedLock{Name: name, Label: label})
			}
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
			s, held, err := c.g.locks.StatusFor(c.g.commandCtx, name, locks.LabelOf(r.value))
			if !held {
				return failed, err
			}
			if left := locks.ClientTTL(s.Remaining); i == 0 || left < shortest {
				shortest = left
			}
		}
		return resp.Int(shortest.Milliseconds()), nil
	}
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
