package gateway

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

var cacheCommands = []command{
	{
		name: "cache.lock", arity: -4, key: 1, flags: "write denyoom", skipIfAbandoned: true,
		usage:   "key lock_ttl_ms wait_ms [BLOCK] [TOKEN]",
		summary: "Tells one client to LOAD a missing value, and the others to WAIT.",
		read: func(a *arguments) action {
			r := loadRequest{key: a.cacheKey(), ttl: a.lockTTL("lock_ttl_ms")}
			wait := a.wait("wait_ms")
			for word := range a.keywords() {
				switch word {
				case "BLOCK":
					r.wait = wait
				case "TOKEN":
					r.token = true
				default:
					a.refuse(errSyntax)
				}
			}
			return lockKey(r)
		},
	},
	{
		name: "cache.set", arity: -4, key: 1, flags: "write denyoom",
		usage:   "key value ttl_ms [TOKEN token]",
		summary: "Stores a cached value, and wakes the clients that wait for it.",
		read: func(a *arguments) action {
			key, value, ttl, token := a.cacheKey(), a.next(), a.millis("ttl_ms", time.Millisecond, stampede.MaxTTL), uint64(0)
			a.option("TOKEN", func() { token = a.token() })
			return onDataNode(0, func(ctx context.Context, c *conn) (resp.Value, error) {
				return resp.OK, c.g.caches.set(ctx, key, value, ttl, token)
			})
		},
	},
	{
		name: "cache.get", arity: 2, key: 1, flags: "readonly fast",
		usage:   "key",
		summary: "Returns a cached value.",
		read: func(a *arguments) action {
			key := a.cacheKey()
			return onDataNode(0, func(ctx context.Context, c *conn) (resp.Value, error) {
				value, found, err := c.g.caches.get(ctx, key)
				if !found {
					return resp.Null{}, err
				}
				return resp.Bulk(value), err
			})
		},
	},
	{
		name: "cache.del", arity: 2, key: 1, flags: "write",
		usage:   "key",
		summary: "Deletes a cached value, and revokes the right to load it.",
		read: func(a *arguments) action {
			key := a.cacheKey()
			return onDataNode(0, func(ctx context.Context, c *conn) (resp.Value, error) {
				return resp.OK, c.g.caches.del(ctx, key)
			})
		},
	},
}

// lockKey returns the action of CACHE.LOCK.
func lockKey(r loadRequest) action {
	reply := func(decision stampede.Decision, token uint64) resp.Value {
		if r.token {
			return resp.Array{resp.Bulk(decision.String()), tokenReply(token)}
		}
		return resp.Bulk(decision.String())
	}
	return onDataNode(r.wait, func(ctx context.Context, c *conn) (resp.Value, error) {
		decision, token, err := c.g.caches.lock(ctx, r)
		return reply(decision, token), err
	}).orWithoutWaiting(func(ctx context.Context, c *conn) (resp.Value, error) {
		r.wait = 0
		decision, token, err := c.g.caches.lock(ctx, r)
		if err != nil || decision == stampede.ToLoad {
			return reply(decision, token), err
		}
		_, found, err := c.g.caches.get(ctx, r.key)
		if err == nil && !found {
			err = errBlocked
		}
		return reply(decision, token), err
	})
}
