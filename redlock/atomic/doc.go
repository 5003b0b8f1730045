// Package atomic provides atomic read-modify-write operations on one Redis server: a bounded counter, a unique push, a
// fixed-window rate limiter, and stock reservation with an order log. It needs no lock.
//
//	recipes, err := atomic.New(client)
//	if err != nil {
//		return err
//	}
//	_, err = recipes.Hit(ctx, "requests:ann", 100, time.Minute)
//	if errors.Is(err, atomic.ErrLimit) {
//		// reply with 429 Too Many Requests
//	}
//
// # Guarantees
//
// Each call is one Lua script: one EVALSHA, followed by an EVAL if the server does not have the script yet. However many
// clients call at once, a counter never exceeds its maximum, a list never gets an element twice, a window never allows more
// hits than its limit, and stock never goes below zero, while its log has every reserved order exactly once. Other commands
// on the same keys can break these guarantees.
//
// A call either does all of its work or writes nothing: arguments are checked before anything is sent, and stored values
// before anything is written. Calls are never retried implicitly; [Recipes] says what to do after a lost reply.
//
// # Limits
//
//   - There is no quorum. A restart without persistence loses the counts, and a failover can lose acknowledged writes: a
//     counter goes back, a limit is granted again, and stock is sold twice. If that must not happen, the database that
//     stores the orders has to reject them.
//   - The server must not evict the keys. Use maxmemory-policy noeviction, or a volatile policy for keys without a TTL.
//   - A fixed window allows up to twice its limit around the boundary between two windows.
//   - On a Cluster or a Ring, all keys of one call must share a hash tag, such as "{shoe}:stock" and "{shoe}:orders".
//   - Integers beyond [MaxInteger], positive or negative, are rejected, both as arguments and as stored values.
//
// [New] lists the required Redis versions and permissions.
package atomic
