// Package locks executes the gateway's lock commands on a [redlock.Locker]. Package gateway parses the commands, checks
// permissions and encodes the replies; this package knows nothing about connections or users.
//
// A lease is one acquisition of a lock, valid for a limited time. A node is one of the independent Redis servers that vote
// on a lock. A lease belongs to an owner, which is a name that the client chooses, and not to a connection or a gateway
// process. The nodes store the owner as the lease's holder label (see [LabelOf]), along with a value that is unique to each
// acquisition. Any gateway can therefore ask the nodes for a ticket, a string that identifies the lease, and use the ticket
// to extend or release the lease. Shared leases are the exception: only the Manager that acquired a shared lease can extend
// or release it.
//
// A [Manager] has two groups of methods:
//   - The LOCK.* commands use [Manager.TryAcquire], [Manager.AcquireWaiting], [Manager.Extend], [Manager.Release] and
//     [Manager.Token]. Their TTLs count from before the client sent the command.
//   - The commands of database 1, which is compatible with lock libraries written for a single Redis server, use
//     [Manager.Take], [Manager.SetTTL] and the other methods in compat*.go. Their TTLs count from the reply, so the nodes get
//     a slightly longer TTL than the client requested (see [ClientTTL]).
//
// # Guarantees
//
// A release or extension affects exactly one acquisition, which was identified after the command arrived. It never affects
// whichever lease happens to have the name later. A release that cannot identify its lease within [MaxFindTime] is rejected.
//
// A lock that another owner holds is a normal result (nil or false), not an error. An error of type [resp.Error] is the
// finished reply for the client; all other errors come from package redlock or from the context.
//
// # Quarantines
//
// After a restart or a failover, a node is in quarantine, and its keys may be stale copies of leases that were released or
// have expired. The Manager passes [redlock.WithStillHeld] only for requests to renew or to release a lock. For an acquisition
// or a query, the option would turn a stale key into a second holder, so the Manager never passes it there. A client names only
// its lock and its owner. Which value, which permit and how much time the owner has is known only once
// [redlock.Locker.ConfirmTicket] has confirmed it, even if the lease is cached.
//
// # Limits
//
// Recoveries of one lock (see [redlock.Locker.Recover]) are serialized only within one Manager. Gateways that recover the
// same lock concurrently can split the votes; they then retry with a random backoff, a bounded number of times.
package locks
