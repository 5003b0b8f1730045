package gateway

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/locks"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
)

var lockCommands = []command{
	{
		name: "lock.acquire", arity: -4, key: 1, flags: "write denyoom", skipIfAbandoned: true,
		usage:   "name owner ttl_ms [WAIT ms] [TOKEN] [RENEW] [PERMITS n] [SLOT] [SHARED]",
		summary: "Acquires a lock for an owner.",
		read: func(a *arguments) action {
			r := locks.Request{OwnedLock: a.ownedLock(), TTL: a.lockTTL("ttl_ms")}
			for word := range a.keywords() {
				switch word {
				case "WAIT":
					r.Wait = a.wait("WAIT")
				case "TOKEN":
					r.Token = true
				case "RENEW":
					r.Renew = true
				case "PERMITS":
					r.Permits = a.permits()
				case "SLOT":
					r.Slot = true
				case "SHARED":
					r.Shared = true
				default:
					a.refuse(errSyntax)
				}
			}
			if r.Shared && (r.Token || r.Slot || r.Permits > 0) {
				a.refuse("ERR SHARED cannot be combined with TOKEN, PERMITS or SLOT")
			}
			return func(c *conn) (resp.Value, error) { return c.acquire(r) }
		},
	},
	{
		name: "lock.extend", arity: -4, key: 1, flags: "write", skipIfAbandoned: true,
		usage:   "name owner ttl_ms [PERMITS n] [SHARED]",
		summary: "Extends an owner's lock.",
		read: func(a *arguments) action {
			owner := string(a.rest[1])
			o, ttl := a.ownedLock(), a.lockTTL("ttl_ms")
			if a.lockMode(&o); o.Shared {
				return func(c *conn) (resp.Value, error) { return oneIf(c.g.locks.ExtendShared(c.g.commandCtx, o, ttl)) }
			}
			return func(c *conn) (resp.Value, error) {
				return oneIf(locks.OrAsValue(o, owner, func(o locks.OwnedLock) (bool, error) {
					return c.g.locks.Extend(c.g.commandCtx, o, ttl)
				}))
			}
		},
	},
	{
		name: "lock.release", arity: -3, key: 1, flags: "write", skipIfAbandoned: true,
		usage:   "name owner [PERMITS n] [SHARED]",
		summary: "Releases an owner's lock.",
		read: func(a *arguments) action {
			owner := string(a.rest[1])
			o := a.ownedLock()
			a.lockMode(&o)
			return func(c *conn) (resp.Value, error) { return oneIf(locks.OrAsValue(o, owner, c.release)) }
		},
	},
	{
		name: "lock.status", arity: -2, key: 1, flags: "readonly",
		usage:   "name [PERMITS n]",
		summary: "Returns the holder of a lock and its remaining time, overall and for each node.",
		read: func(a *arguments) action {
			name, permits := a.lockName(), 0
			a.option("PERMITS", func() { permits = a.permits() })
			return func(c *conn) (resp.Value, error) {
				if permits > 0 {
					return c.permitsStatus(name, permits)
				}
				return c.status(name)
			}
		},
	},
	{
		name: "lock.token", arity: -3, key: 1, flags: "write",
		usage:   "name owner [PERMITS n]",
		summary: "Returns the fencing token of an owner's lock.",
		read: func(a *arguments) action {
			owner := string(a.rest[1])
			o := a.ownedLock()
			a.option("PERMITS", func() { o.Permits = a.permits() })
			return func(c *conn) (resp.Value, error) {
				var token uint64
				_, err := locks.OrAsValue(o, owner, func(o locks.OwnedLock) (held bool, err error) {
					token, err = c.g.locks.Token(c.g.commandCtx, o)
					return token > 0, err
				})
				return tokenReply(token), err
			}
		},
	},
}

func oneIf(done bool, err error) (resp.Value, error) {
	if done {
		return resp.Int(1), err
	}
	return resp.Int(0), err
}

// tokenReply returns the reply for a fencing token. A token of 0 means that there is no token, and becomes a null reply.
func tokenReply(token uint64) resp.Value {
	if token == 0 {
		return resp.Null{}
	}
	return resp.Int(token) // tokens are below 2^53
}

// acquireReply returns the reply to LOCK.ACQUIRE. lease is nil if another owner holds the lock.
func acquireReply(r locks.Request, lease *redlock.Lease) resp.Value {
	acquired, token, slot := resp.Value(resp.Int(0)), resp.Value(resp.Null{}), resp.Value(resp.Null{})
	if lease != nil {
		acquired, token, slot = resp.Int(1), tokenReply(lease.Token()), resp.Int(lease.Slot())
	}
	switch {
	case r.Token && r.Slot:
		return resp.Array{acquired, token, slot}
	case r.Token:
		return resp.Array{acquired, token}
	case r.Slot:
		return resp.Array{acquired, slot}
	}
	return acquired
}

// acquire executes LOCK.ACQUIRE. It tries without waiting first, so that only a command that really has to wait counts
// against the limit of [WithMaxBlocked].
func (c *conn) acquire(r locks.Request) (resp.Value, error) {
	earlier := c.untie(r.OwnedLock)
	lease, err := c.g.locks.TryAcquire(c.g.commandCtx, r, c.abandoned)
	if lease == nil && err == nil && r.Wait > 0 {
		err = c.runBlocking(func(ctx context.Context) (err error) {
			lease, err = c.g.locks.AcquireWaiting(ctx, r, c.abandoned)
			return err
		})
	}
	switch {
	case lease == nil && earlier != nil:
		c.tie(earlier) // tie the earlier RENEW lease to c again; closes c if that lease is gone by now
	case lease != nil && r.Renew:
		c.tie(&tiedLease{lease: lease, label: r.Label, acquiredBy: c.current})
	}
	if err != nil {
		return nil, err
	}
	return acquireReply(r, lease), nil
}

// release releases a lock. The end of a RENEW lease normally closes its connection, so release first unties the lease from
// the connection.
func (c *conn) release(o locks.OwnedLock) (bool, error) {
	own, release := c.untie(o), c.g.locks.Release
	if o.Shared {
		release = c.g.locks.ReleaseShared
	}
	released, err := release(c.g.commandCtx, o, c.began)
	if !released && own != nil && own.lease.Valid() {
		c.tie(own)
	}
	return released, err
}

// status returns the reply to LOCK.STATUS. The "holder" field is the holder label that the nodes store; "owner" is set only
// if the lock was acquired through a gateway. Knowing the owner is enough to release the lock, so only users with the
// LOCK.RELEASE permission see these two fields.
func (c *conn) status(name string) (resp.Value, error) {
	s, err := c.g.locks.Status(c.g.commandCtx, name)
	if err != nil {
		return nil, err
	}
	mayRelease := c.mayRelease()
	reply := append(resp.Map{
		resp.Bulk("name"), resp.Bulk(s.Name),
		resp.Bulk("held"), resp.Bool(s.Held),
	}, holderReply(s.Held, mayRelease, s.Holder, s.Remaining)...)
	if s.Shared {
		reply = append(reply, resp.Bulk("shared"), resp.Bool(true))
	}
	nodes := make(resp.Array, len(s.Nodes))
	for i, n := range s.Nodes {
		state := "free"
		switch {
		case n.Err != nil:
			state = "error"
		case n.Held:
			state = "held"
		}
		node := resp.Map{resp.Bulk("node"), resp.Bulk(n.Node), resp.Bulk("state"), resp.Bulk(state)}
		nodes[i] = append(node, holderReply(n.Held, mayRelease, n.Holder, n.Remaining)...)
	}
	return append(reply, resp.Bulk("nodes"), nodes), nil
}

// permitsStatus returns the reply to LOCK.STATUS with PERMITS: an array with the status of each permit.
func (c *conn) permitsStatus(name string, permits int) (resp.Value, error) {
	replies := make(resp.Array, permits)
	err := c.g.locks.ForEachPermit(permits, func(slot int) (err error) {
		replies[slot], err = c.status(redlock.PermitName(name, slot))
		return err
	})
	if err != nil {
		return nil, err
	}
	return replies, nil
}

func holderReply(held, mayRelease bool, label string, left time.Duration) resp.Map {
	reply := resp.Map{resp.Bulk("owner"), resp.Null{}, resp.Bulk("holder"), resp.Null{}, resp.Bulk("ttl_ms"), resp.Null{}}
	if !held {
		return reply
	}
	reply[5] = resp.Int(max(left.Milliseconds(), -1))
	if !mayRelease {
		return reply
	}
	if owner, viaGateway := locks.OwnerOf(label); viaGateway {
		reply[1] = resp.Bulk(owner)
	}
	reply[3] = resp.Bulk(label)
	return reply
}
