// Package redlock is a distributed mutex on Redis, with automatic renewal and fencing tokens. It runs on one server, on a
// primary with replicas and failover, or on a quorum of independent servers (the Redlock algorithm).
//
// Open one [Locker] per process, and run each critical section with [Locker.Do]:
//
//	locker, err := redlock.Open(ctx, []string{"redis://10.0.0.1:6379", "redis://10.0.0.2:6379", "redis://10.0.0.3:6379"})
//	if err != nil {
//		return err
//	}
//	defer locker.Close()
//	return locker.Do(ctx, "invoice:42", func(ctx context.Context, lease *redlock.Lease) error {
//		return charge(ctx, lease.Token()) // ctx is canceled if the lock is lost
//	})
//
// # The names that most programs need
//
//   - [Open] connects to the servers, which are called nodes, and returns a [Locker]. [Locker.Close] disconnects.
//   - [Locker.Do] waits for a lock, runs a function, and releases the lock. [WithMaxWait] limits the wait.
//   - [Locker.TryDo] does not wait for another holder, and returns [ErrHeld] instead.
//   - A [Lease] is one acquisition of a lock, and is renewed until it is released. [Lease.Token] is its fencing token.
//   - [WithTTL] sets how long a lock outlives a holder that has died: 10 seconds by default.
//   - [ErrLost] means that the lock was lost during the work, and [ErrNoQuorum] that too few nodes could vote.
//
// The rest of the package is for special cases. [Locker.Acquire] and [Locker.TryAcquire] return a Lease that you release
// yourself, and [Locker.DoAll] acquires several locks without deadlocks. [WithShared] makes a read-write lock, and [WithPermits] a
// semaphore. [WithOutageWait] makes TryDo wait for the nodes. [Lease.Detach] and [Locker.Resume] hand a lease over to another
// process.
//
// # The wait after a server starts
//
// A server that has just started may have lost locks that are still held. The restart guard therefore keeps it in
// quarantine, where it grants no locks, for about [WithMaxTTL]: 30 seconds by default. For development, and for miniredis,
// turn that off with [WithGuard] and [GuardOff]. Choose GuardOff by an environment variable, so that it cannot be left in the
// code by mistake.
//
// In production, the command redlock bootstrap skips the first quarantine, as a step of setting up new servers. Never call
// [Locker.Bootstrap] when your program starts: a server that has restarted without its data looks new, and could then give a
// held lock to a second client.
//
// # Coming from redsync
//
// Lock is Acquire here, TryLock is TryAcquire, Unlock is Release, and WithExpiry is [WithTTL]. You need no goroutine that
// extends the lock. Acquire waits until ctx is done, not for a number of tries.
//
// On the same servers and database, a lock has the same key in both libraries, so they exclude each other during a migration.
// There are two exceptions: [WithNamespace] prefixes the keys, and on a Cluster the key of lock NAME is {TAG}:NAME. If the keys
// differ, both libraries grant the lock at once. Hold both locks during the rollout then, as docs/migrate.md shows.
//
// # Guarantees
//
//   - While [Lease.Valid] is true, no other client holds the lock, except that shared leases may overlap with each other.
//   - [Lease.Context] is canceled when the lease expires, apart from scheduling delay (up to 250 ms after a system
//     suspend).
//   - [Lease.Token] is greater than the token of every earlier lease on the same lock.
//   - A release or renewal never touches another owner's lock. A failed attempt leaves no keys on reachable nodes.
//
// They assume that the nodes are independent and evict no keys, that all clients reach the same servers through the
// same list of nodes, and that clocks stay within [WithDrift].
//
// # Arguments and callbacks
//
// These rules hold for this package and for all packages below it.
//
//   - A string or slice that outlives a call is a copy. So you may reuse its memory once the call has returned, as Fiber does with
//     the strings of a request. Contexts are not copied: leases and loads keep using their values.
//   - If your code panics or calls runtime.Goexit in your own goroutine, as the function of [Locker.Do] can, the library releases what
//     the call holds, and the panic continues.
//   - On a goroutine of the library, a panic or a Goexit fails that one call of the loader, handler, codec, hook or health check,
//     and is logged with its stack. So does an error whose methods panic, such as a nil pointer returned as an error. Nothing stays
//     locked, claimed or stopped. A logger that panics loses that one line.
//   - The hooks and options of a go-redis client that you pass to a cache or a queue are run by go-redis, without this protection.
//
// # Replicas and failover
//
// A primary with replicas, behind a managed endpoint, Sentinel or Cluster, counts as one node. Declare the number of
// replicas in the URL (see [Open]) or with [NewWithClients]:
//
//	locker, err := redlock.Open(ctx, []string{"redis://primary:6379?replicas=1"})
//
// Replicas then confirm each grant and renewal, and each failover is followed by a quarantine. Holders keep their leases if
// the failover is shorter than two thirds of the TTL. A primary with one replica grants and renews nothing while that replica
// is down, and is in quarantine after its return.
//
// A Locker cannot detect every reused address that leads to another Redis installation, where a lock can have a second holder.
// So log in as a Redis user that is named after your installation, such as payments-prod, on its Sentinels too. A password
// alone is not enough, because a server without a password accepts any. [redisnode.NewGroup] lists the assumptions.
//
// Without the declaration, a failover can give one lock to two holders. The Locker logs a warning if it finds replicas when
// it connects, which it cannot do with GuardOff.
//
// # Limits
//
//   - A paused process (garbage collection, SIGSTOP, VM migration) may act after its lease has expired. [WithGrace] covers
//     short pauses. A resource that checks fencing tokens is safe from all; see
//     [github.com/quorumlock/quorumlock/redlock/fence].
//   - Locks are not reentrant. Do within Do on the same lock fails at once if it is given the outer call's context.
//   - Waiters in different processes are not served in strict order.
//   - No lock can be acquired unless a majority of the nodes is up.
//   - If all nodes are flushed, processes that start afterwards may mistake them for new nodes; see [GuardStrict].
package redlock

// To read the source, start with quorum/doc.go. It follows an acquire from Locker.Do to the Lua script and back.
