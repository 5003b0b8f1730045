// Package fence checks fencing tokens, so that a database, a Redis key or an HTTP service rejects writes from a client that
// has lost its lock.
//
//	guard, err := fence.NewTable(db, fence.PostgreSQL, "fence")
//	if err != nil {
//		return err
//	}
//	return locker.Do(ctx, "account:42", func(ctx context.Context, lease *redlock.Lease) error {
//		return guard.InTx(ctx, "account:42", lease.Token(), updateBalance) // fence.ErrStale if the lock has a newer holder
//	})
//
// A lock cannot stop a holder that is paused (garbage collection, SIGSTOP, VM migration) and acts after its lock has
// expired. The resource can. Each acquisition of a lock (a lease) has a fencing token, a number that is greater for each
// later holder. A guard remembers the greatest token it has seen, and rejects smaller ones. Any other source of increasing
// numbers works as well as lease.Token().
//
// # Usage
//
// A holder presents its token before every read that may lead to a write ([Guard] Register), and again with every
// write, in the same atomic step:
//
//	register token, read ... compute ... check token and write
//
// Checking only the write is not enough. An old holder could write between the new holder's read and the new holder's
// write, and the new one would overwrite that. After Register, the old holder is rejected.
//
//   - [Memory] guards data in this process.
//   - [Table] and [Column] guard database rows, inside or outside your transactions.
//   - [Redis] guards Redis keys, with a script that checks and writes.
//   - [Handler] guards an HTTP handler through a header, using any of the above; [SetToken] and [Transport] set it.
//   - [Check] is the bare rule, for your own guards; fencetest.Conformance tests them.
//
// # Guarantee
//
// For each resource, a guard admits a token if and only if it is at least as large as all those it admitted before. So
// if all writes, and all reads that lead to writes, present their tokens, no update is lost to a stale holder. A
// rejection is a [*StaleError]: that holder has lost the lock and must stop. An equal token belongs to the same holder,
// and is admitted.
//
// # Assumptions
//
// A later lease has a strictly larger token, and no two leases share one. The guard's memory lives as long as the
// resource: a guard that forgets the newest token admits old ones. Each resource is guarded by the tokens of one lock.
// Tokens range from 1 to [MaxToken], so that Lua, JSON and JavaScript represent them exactly. 0 means that a lease has
// no token, and is always an error.
//
// # Limits
//
// Only what the resource checks is protected. An email that was sent is not, nor is a call to a service that does not
// know tokens. Until a new holder has presented its token, an old one is still admitted; that is harmless, since the
// new one has read nothing yet. A token distinguishes holders, not the goroutines of one holder. Reads that do not lead
// to writes need no token, and may return stale data.
package fence
