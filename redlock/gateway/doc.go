// Package gateway lets Redis clients in any language acquire locks on a quorum of independent nodes, load a cache without
// stampedes, and share a task queue. It is a server that speaks the Redis protocol, RESP2 and RESP3, and offers the
// commands LOCK.*, CACHE.* and TASK.*. The command "redlock serve" runs a gateway.
//
// A lock node is one of the independent Redis servers that vote on locks. The data node is the Redis server that stores the
// cache and the tasks. A lease is one acquisition of a lock, valid for a limited time (its TTL); MaxTTL is the longest TTL
// that the Locker allows. A lock node that may have lost its locks, for example in a restart, is in quarantine and does not
// vote.
//
// # Locks
//
//	LOCK.ACQUIRE name owner ttl_ms [WAIT ms] [TOKEN] [RENEW]    1, or 0 if another owner holds it; with TOKEN [1, t]
//	                               [PERMITS n] [SLOT] [SHARED]
//	LOCK.EXTEND  name owner ttl_ms                              1, or 0 if the owner does not hold the lock
//	LOCK.RELEASE name owner                                     1, or 0 if the owner does not hold the lock
//	LOCK.STATUS  name                                           the holder and remaining time, per node
//	LOCK.TOKEN   name owner                                     the fencing token, or nil
//
// A lease belongs to the owner that the client names, not to the connection or to the gateway process. Any client that
// knows the owner's name can extend and release the lease, at any gateway on the same nodes, even after a restart. The
// lease expires after its TTL. If the same owner acquires the lock again, it succeeds, with a greater fencing token and at
// least the new TTL. So give each owner a unique name, such as host, process ID and a random part, and not just the name of
// a service.
//
// PERMITS n lets n owners hold the lock at once, as [redlock.WithPermits] does. Each owner holds one permit, and acquiring
// again returns the same permit. SLOT appends the permit's number, from 0 to n-1, to the reply, as in [1, 2] or [1, t, 2].
// Pass the same PERMITS n to the other commands too. LOCK.STATUS then returns a list with one status for each permit.
//
// SHARED acquires a reader's lease, as [redlock.WithShared] does: any number of owners hold the lock together, but never
// beside an owner without SHARED. The reply is also 0 while a writer waits. Pass SHARED to LOCK.EXTEND and LOCK.RELEASE too;
// LOCK.STATUS has the field "shared" while the lock has readers. SHARED cannot be combined with TOKEN, PERMITS or SLOT, and
// WAIT is an error if the owner is known to hold the lock in the other mode. Unlike other leases, a shared lease is
// known only to the gateway process that granted it. Another gateway, or the same one after a restart, replies 0 to
// LOCK.EXTEND and LOCK.RELEASE, and the lease expires after its TTL.
//
// Neither LOCK.EXTEND nor acquiring again shortens a lease: if 60 s are left, LOCK.EXTEND with a ttl_ms of 1000 returns 1,
// and 60 s are still left. To give a lock up earlier, release it.
//
// The guarantees of package redlock apply. A client that received 1 holds the lock for ttl_ms, minus 1 % and 2 ms, counted
// from just before it sent the command.
//
// RENEW renews the lease while the connection is open. If the client closes the connection, the lease is released. If the
// connection breaks in another way, such as a TCP reset, or the gateway shuts down, the lease is left to expire, since the
// client may still be working. WAIT blocks until the lock is acquired, the time is up, or the connection is closed.
//
// The gateway closes the connection if a lease with RENEW is lost, is released by force or through another connection, or
// is acquired again by its owner through another connection. The connection's other leases are then left to expire. If the
// event happened at the same gateway, the connection is closed immediately. If it happened at another gateway or through
// "redlock release", the gateway detects it at the next renewal, within a third of ttl_ms.
//
// An open connection does not prove that the client still holds the lock: the gateway may be stalled or unreachable, and
// client libraries reconnect automatically. With or without RENEW, only LOCK.EXTEND confirms that the lock is held. A
// client should send LOCK.EXTEND every third of ttl_ms, with a timeout of the same length. It should stop working when the
// reply is 0, or when ttl_ms, minus 1 % and 2 ms, has passed since it sent the last LOCK.EXTEND that returned 1.
//
// Use a dedicated connection for RENEW, with a socket timeout longer than any command sent on it. A client library that
// times out on a slow command closes the connection, which releases the lease while the application is still working.
//
// A command that is meant for one acquisition never affects a later acquisition. Each acquisition has its own value on the
// nodes. A release first looks that value up, and is rejected if the lookup takes more than 250 ms. Clients should therefore
// wait at least 250 ms for a reply before they give up. On Linux, commands that arrived while the gateway was stalled are
// not executed if the client has closed the connection since, because the client may have continued at another gateway.
//
// There is one exception: if a client gives up on a release and acquires the lock again, the network may deliver the old
// release afterwards, and the gateway cannot distinguish it from a new release. To rule that out, use a new owner name for
// each acquisition.
//
// # Lock libraries
//
// After SELECT 1, a connection accepts the commands that lock libraries send to a single Redis server. SET with NX and an
// expiry acquires a lock, GET, EXISTS, TTL and PTTL inspect it, and DEL releases it. Known scripts, sent with EVAL or
// EVALSHA, release and extend it. The gateway does not execute the scripts, but performs the equivalent operation on a
// majority of the nodes. These are the same locks as those of LOCK.ACQUIRE, with the value of SET as the owner, and users
// need the permissions for LOCK.*.
//
//   - OK means that no other client gets the lock before its expiry, counted from the reply. The nodes keep the lock 2 %
//     and 20 ms longer than that.
//   - Each command acts on the acquisition that it finds when it arrives, and never on a later acquisition.
//   - A lock is reported as free, or as held by another owner, only after a majority of the nodes has replied. An error
//     reply means that the lock's state is unknown.
//   - A script acquires all of its locks or none.
//   - No command reaches the data node.
//
// # Replicated groups
//
// A lock node may be a primary with replicas. In the quarantine after its failover, holders can extend and release their
// locks at any gateway. Acquisitions get TRYAGAIN, even those of the holder. SET with XX also gets TRYAGAIN, as does
// LOCK.TOKEN at a gateway that does not know the token. The gateway cannot tell a stale key from a held lock during that
// time, so a client must not extend a lock that it has released or whose TTL has passed. On such nodes, lock libraries
// cannot shorten a lock: the command succeeds, and the lock keeps its longer TTL.
//
// # Cache
//
//	CACHE.LOCK key lock_ttl_ms wait_ms [BLOCK] [TOKEN]          LOAD to one client, WAIT to the others
//	CACHE.SET  key value ttl_ms [TOKEN t]                       OK
//	CACHE.GET  key                                              the value, or nil
//	CACHE.DEL  key                                              OK; also revokes rights to load
//
// LOAD grants the right to load the value, for lock_ttl_ms or until a client stores the value. With BLOCK, the reply WAIT
// is delayed until the value is stored or wait_ms has passed; if the loader's right expires first, one of the waiting
// clients gets LOAD. Without BLOCK, wait_ms is ignored. With TOKEN the reply is [LOAD, t], and CACHE.SET with that token
// fails with FENCED if the right has expired or was revoked. See package stampede. DEL, TTL, EXISTS and the other key
// commands operate on plain keys of the data node, not on cached values.
//
// # Tasks
//
// TASK.PUBLISH, TASK.CONSUME, TASK.ACK and TASK.RETRY are the operations of package taskqueue that do not check which
// consumer has the task. TASK.FINISH, TASK.TOUCH and TASK.FAIL are fenced: they return -1 unless they identify the entry's
// latest delivery by its consumer and delivery count. The delivery count is 1 after TASK.CONSUME. TASK.RECLAIM, which takes
// over the tasks of dead consumers, returns each task's new count. Some plain stream and key commands are passed through to
// the data node; COMMAND LIST shows them.
//
// In a stream that belongs to a Go queue, TASK.FINISH, and a TASK.FAIL that dead-letters the task, also free the task's
// ordering key and uniqueness key. After TASK.ACK, a Go worker or the next publisher frees those keys. The fenced commands
// also return -1 for a canceled task. Such a task keeps its ordering key while its worker sends TASK.TOUCH, until
// TASK.FINISH or TASK.FAIL.
//
// TASK.CONSUME creates the group if it does not exist, and waits up to block_ms for a task. A block_ms of 0 does not wait,
// unlike BLOCK 0 of XREADGROUP, which waits forever. The reply is nil if there is no task. If tasks are large, a reply may
// contain fewer tasks than requested even though more are available: TASK.CONSUME returns more than 16 tasks only as far as
// they fit into 16 MiB, and TASK.RECLAIM stops after 4 MiB. The first element of the reply to TASK.RECLAIM is the CURSOR
// for the next call, and is empty when the scan is complete.
//
// # Errors
//
// The first word of an error reply tells the client what to do:
//
//	NOQUORUM                      too few lock nodes replied: try later
//	                              (a LOCK.RELEASE may still have freed the lock; a retry then returns 0)
//	TRYAGAIN                      try later; if lock nodes are in quarantine, the reply says when
//	FENCED                        stop: another client has taken over
//	BUSY                          try later: too many blocked ([WithMaxBlocked]), concurrent or large commands
//	UNKNOWN                       the command may or may not have been executed
//	TIMEOUT                       the data node did not reply in time
//	UNAVAILABLE                   the data node is unreachable, or rejects the gateway's credentials
//	SHUTDOWN                      reconnect
//	NOAUTH, WRONGPASS, NOPERM     log in, or ask for the permission
//	ERR                           the command is invalid
//
// # Security
//
// With [WithUsers], clients that have not logged in can send only small requests, and can run only AUTH, HELLO and QUIT. At
// the connection limit, their connections are closed first. Each user can be restricted to certain commands and names; see
// [ParseUsers]. LOCK.STATUS shows the holder only to clients that may run LOCK.RELEASE. [Gateway.SetUsers] changes the
// users while clients are connected.
//
// Connections, waiting commands, durations and the memory for large arguments and replies are limited, for all clients
// together; see the options. A client that does not read its replies blocks only its own connection. Passwords and
// values never appear in logs, errors or metrics.
//
// # Limits
//
// The commands of one connection run sequentially. There are no transactions (commands between MULTI and EXEC are
// rejected, except one that releases or extends a lock after WATCH in database 1), no subscriptions, and no scripts other
// than the known scripts of lock libraries. If the data node is a Cluster, a stream must share a hash tag with its retry and
// dead-letter streams.
//
// # Goroutines
//
// A Gateway runs one goroutine per connection, and a second goroutine while a command of the connection is blocked. The
// cache and the leases run further goroutines. [Gateway.Close] waits for all of them. It does not close the Locker or the
// data node's client.
//
// # Adding a command
//
// Each command is one entry in a list in commands_*.go, or in compat_commands.go for database 1. The entry defines the
// command's syntax and its action; commands.go explains the fields. Package internal/locks implements the lock operations.
package gateway
