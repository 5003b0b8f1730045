// Package waiting decides which of the calls that want a lock makes the next attempt, and when.
//
// The calls of one Locker that wait for the same key form a FIFO queue, and only the first call sends attempts to the
// nodes. Between Lockers, each node keeps a list of waiters, which a refused attempt joins. On a release, a node chooses
// the Locker that has waited longest and removes it from the list: the chosen Locker is said to be notified, or to get a
// wake-up. The node announces its choice to the notified Locker and to the next Locker on the list.
//
// Nodes may choose different waiters. The choice of the key's home node normally wins. The home node is the preferred node
// for a key. It is the same for all clients, unless a node is impaired for some of them; see [quorum.Engine.Home].
//
// To hold back is to let another Locker try first, for two to four round trips and at least 4 ms. A call that holds back
// makes its attempt only if no other Locker has taken the lock by then.
//
// Announcements are only hints that make an attempt earlier. If all of them are lost, a waiter finds the free lock at its
// next poll; mutual exclusion never depends on them.
//
// # Who makes the next attempt
//
// Each entry names an event, the reaction, and the code that implements it. "The first call" is the first call in this
// Locker's queue for the key.
//
//   - A call begins: it tries at once, unless other calls are waiting or the key has a cooldown ([Queues.Wait]).
//   - This Locker releases the lock while local calls wait: the lock is handed over to the first call
//     ([Queues.Successor]). If other Lockers wait, hand-overs stop after eight in a row or after min(TTL, 1 s) ([Streak]).
//   - This Locker releases the lock on the nodes while other Lockers wait: its calls hold back ([Queues.Released]).
//   - The home node notifies this Locker: the first call tries at once (retrySchedule).
//   - Another node notifies this Locker: the first call tries after one round trip, in which the home node may choose a
//     different Locker. A writer does not wait for that round trip if the home node has chosen it before, but its attempt
//     failed (retrySchedule.headStart).
//   - A node notifies another Locker: the first call holds back (retrySchedule).
//   - Another Locker takes the lock: the first call keeps sleeping. But if this Locker is no longer on the waiter list,
//     the first call tries at once, to get back on the list (retrySchedule).
//   - The subscription to announcements is established or restored: the first call tries, because it may have missed a
//     release (watch.confirm).
//   - An attempt finds the lock held: the call retries when the lock expires, and at least every min(TTL/2, 1 s), or up
//     to 2.4 s if the Locker waits for very many keys (Call.retryDelay, Queues.pollAt).
//   - An attempt ends in a split vote: the call retries with exponential backoff and jitter (Call.retryDelay).
//   - Too few nodes reply or vote: the call retries every 50 ms to 1 s (Call.retryDelay).
//   - The last call of a queue gives up: its wake-up is forwarded to the next Locker on the list ([Queues.Leave]).
//
// # Readers and writers
//
// Calls for a shared lease have a queue of their own ([AllAtOnce]), and an ID of their own on the nodes' waiter lists. The
// nodes decide the order between readers and writers, even between those of one Locker; see [quorum.Op.Shared].
//
//   - The first reader acquires its lease: all other readers in the queue try at once (queue.admitAll).
//   - A reader releases its lease: nothing is handed over. The nodes notify a waiter once the last reader has gone.
//   - The home node alone refuses a writer that readers have refused before: the writer's next attempt goes to all nodes
//     (Call.prepare).
//   - A waiting writer acquires the lock, or the last waiting writer gives up: the Locker tells the nodes to stop reserving
//     the lock for its writers (Queues.withdraw).
//
// # Any of several locks
//
// Calls for a permit accept whichever of several locks is released first. They have a queue of their own, and on the
// nodes they all share the waiter list of one of these locks; see [AnyOf].
//
//   - A permit is released: the first Locker on the shared list is notified ([quorum.List]).
//   - The home node notifies this Locker: the first call tries the lock that has the shared list. A refusal puts the
//     Locker back on the list ([Queues.Enlisted]), and the call then scans for free permits.
//   - The scan finds free permits: the call acquires one of them (package redlock).
//   - The scan finds no free permit: the call sleeps until its next wake-up or poll (Call.retryDelay).
//   - A permit appeared to be free but was refused: the call backs off as after a split vote (Call.retryDelay).
//   - A call has acquired a permit and more are free: the next call in the queue tries at once ([Call.MoreFree]).
package waiting
