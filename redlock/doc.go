// Package redlock is a distributed lock over N independent Redis nodes.
//
// # Usage
//
//	locker, err := redlock.Open(ctx, []string{"redis://10.0.0.1:6379", "redis://10.0.0.2:6379", "redis://10.0.0.3:6379"})
//	...
//	defer locker.Close()
//	err = locker.Do(ctx, "invoice:42", func(ctx context.Context, lease *redlock.Lease) error {
//		return charge(ctx, lease.Token()) // ctx ends when the lock is lost
//	})
//
// [Locker.Acquire] waits for a lock, [Locker.TryAcquire] does not. Both return a [Lease], which is renewed in the
// background until [Lease.Release]. One Locker serves the whole program. [Locker.DoAll] and [Locker.AcquireAll] take
// several locks together.
//
// Locks are not reentrant. A call that would wait for a lock which it holds itself, such as Do within Do, gets an error
// at once if it is called with the context of the work under that lock.
//
// A server that has just started may have forgotten a lock, so the first lock on new or restarted servers can take
// about as long as [WithMaxTTL], 30 s by default. If you are certain that nobody holds a lock, as in tests and on a new
// fleet, call [Locker.Bootstrap] once. See Restarts below.
//
// # Coming from redsync
//
// Lock is Acquire here, TryLock is TryAcquire, Unlock is Release, and WithExpiry is [WithTTL]. You need no goroutine
// that extends the lock. Acquire waits until ctx ends, not for a number of tries. The keys on the servers are the same,
// unless you use [WithNamespace], so both libraries exclude each other during a migration.
//
// # What a Lease guarantees
//
// While [Lease.Valid] is true, no other client holds a majority of the nodes. [Lease.Context] ends no later than that,
// plus this process's scheduling delay (up to 250 ms after a suspend).
//
// With N nodes, q = N/2+1, and v votes required ([WithVotes], q by default), a lease is valid until the v-th largest of
// its nodes' promises. A node's promise ends at
//
//	sent + TTL*(1 - rate) - step - 2ms
//
// where sent is the time just before the granted request was sent, and rate and step come from [WithDrift]. This is the
// published Redlock formula, applied per node. A new lease has at least [WithMinValidity] left.
//
// A release or an extension never touches another owner's lock. A failed attempt leaves nothing behind on any node that
// can be reached.
//
// # Clocks
//
// Nodes expire locks by their own clocks. Every reply includes the node's time, and while leases are held, each node is
// asked for it every min(TTL/10, 1 s), for the shortest TTL. Suppose a node's clock showed n when it granted the lock,
// and n' in its reply to a later request, sent at s'. Then the node keeps the lock no longer than until
//
//	s' + (n + TTL - n')*(1 - rate) - step - 2ms
//
// and the lease ends by then, or is renewed at once. So if one node's clock steps forward, by any amount, nobody else
// gets a lock that is held with [WithVotes](q+1). With q votes, two clients may hold it until the next clock check.
//
// # Fencing tokens
//
// [Lease.Token] is greater than the token of every lease on the same name that ended before this one was requested, and
// no two are equal, as long as no node forgets. This does not rely on clocks. Each node counts its grants of a name,
// and the token is a number that was the latest count on at least q nodes while they held the lease. Any later lease
// needs one of these nodes, and gets a greater number from it. This takes one round trip while the nodes agree, as they
// do when the client's clock is ahead of their counts, and two otherwise. Package redlock/fence uses the tokens;
// quorum/tokenmodel checks the protocol.
//
// # Waiting
//
// Calls of one Locker that wait for the same name form a queue. Only the first one asks the nodes, and a release in the
// same Locker hands the lock over to it. Between Lockers, the nodes keep a list of waiters. A release names the one
// that has waited longest, and the others let it try first, for about two round trips. While others wait, a lock stays
// with one Locker for at most eight hand-overs or one TTL.
//
// While somebody waits, a free lock is taken
//   - at once after a release, and after an attempt has failed that had left its value on some nodes;
//   - when its time ends, after the death of its holder and with [WithMinHold];
//   - within 8 ms and 4 round trips, or 8 round trips if one takes over 2 ms, if the waiter whose turn it is has died;
//   - within 250 ms if a node could not be reached for the release, after the node's timeout if it did not answer;
//   - within 2 s after enough nodes answer and vote again;
//   - by the next poll if nobody was told: because another library held the lock, the right to publish is missing, the
//     message was lost, or a [WithMinHold] was shorter than a poll.
//
// Waiting calls poll at least every min(TTL/2, 1 s). If one Locker waits for more than 1,000 names, that grows up to 2.4 s
// for those whose holder announces its release. The leftover of a dead client on a node can cost a second poll.
//
// At most 512 calls of a Locker try to get a lock at the same time, or up to 4,096 if the nodes are far away. Others wait
// for their turn, or fail if too few nodes answer meanwhile. Calls that extend or release a lease do not wait for them.
//
// # Restarts
//
// A node that restarts, is flushed or is replaced may have forgotten a lock. Each node therefore keeps a marker of the
// run of its process in which it was opened for votes. If the marker is gone, or names an earlier run, the node is in
// quarantine: it does not vote for MaxTTL*(1 + rate) + step + 2ms after the first request; see [GuardPolicy].
// Extensions and releases still work. After that a client opens the node again, with the greatest token known to a
// majority of the other nodes, or, if fewer know one, with the nodes' time.
//
// New nodes are in quarantine, too, unless the fleet has several nodes that have all been up for that long, or
// [Locker.Bootstrap] is called.
//
// # Requirements
//
//   - nodes that are independent of each other, and do not evict or drop keys early;
//   - the same list of nodes for all clients;
//   - clock rates that differ by at most the drift, and node clocks that step forward by at most the step.
//
// # Limits
//
// A paused process (garbage collection, SIGSTOP, VM migration) cannot watch its deadline, so what it does right after
// it resumes may overlap with the next holder. [WithGrace] covers pauses up to a limit. A resource that rejects old
// tokens covers all of them.
//
// The restart guard detects when nodes restart, are flushed or are replaced. But if every node of a fleet was flushed,
// and only processes that did not know the fleet ask it afterwards, it looks new to them; see [GuardPolicy].
//
// Waiters in different processes are not served in strict order. With N-q+1 nodes down, nobody gets a lock.
//
// # Goroutines
//
// A Locker renews all its leases in one goroutine. It runs one more while a node is in quarantine, and two per
// connected Redis server, or four while calls wait and for a few seconds after. [Hooks] that run in the background have
// goroutines of their own. [Locker.Close] waits for all of them.
// [Locker.Stats] returns the Locker's counters and gauges.
package redlock
