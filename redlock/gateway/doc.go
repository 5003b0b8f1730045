// Package gateway lets Redis clients in any language take locks over independent nodes, load a cache without stampedes
// and share tasks. It is a server that speaks the Redis protocol, RESP2 and RESP3, with the commands LOCK.*, CACHE.*
// and TASK.*. The command redlock serve runs one.
//
// # Locks
//
//	LOCK.ACQUIRE name owner ttl_ms [WAIT ms] [TOKEN] [RENEW]    1, or 0 if another owner has it; with TOKEN [1, t]
//	                               [PERMITS n] [SLOT]
//	LOCK.EXTEND  name owner ttl_ms                              1, or 0 if it is not the owner's
//	LOCK.RELEASE name owner                                     1, or 0 if it is not the owner's, and stays
//	LOCK.STATUS  name                                           who holds it, for how long, node by node
//	LOCK.TOKEN   name owner                                     the fencing token, or nil
//
// A lease belongs to the owner named by the client, not to its connection or to this process. Whoever knows the owner's
// name can extend and release the lease, at any gateway on the same nodes, even after a restart. It ends with its TTL.
// If the same owner acquires it again, it gets it, with a greater token and at least the new TTL. So use a unique name
// for each owner: host, process and a random part, not just the name of a service.
//
// PERMITS n lets n owners have the lock at once, as [redlock.WithPermits] does. Each owner has one permit: acquiring again
// returns the same one. SLOT adds its number, from 0 to n-1, at the end of the answer, as in [1, 2] or [1, t, 2]. Pass the
// same n to the other commands, too. LOCK.STATUS then returns a list, with one status for each permit.
//
// Neither LOCK.EXTEND nor acquiring again shortens a lease: if 60 s are left, LOCK.EXTEND with a ttl_ms of 1000 returns
// 1, and 60 s are still left. To end a lease earlier, release it.
//
// The guarantees are those of package redlock. A client that received 1 has the lock for ttl_ms, minus 1 % and 2 ms,
// counted from before it sent the command.
//
// RENEW renews the lease while the connection lives. If the client closes the connection, the lease is released. If the
// connection ends in another way, such as a reset, or this process shuts down, the lease is kept for the rest of its TTL,
// since the client may still be working. WAIT waits, and also ends with the connection.
//
// If the lease ends in any other way, the gateway closes the connection. The lease may be lost, released by force or
// through another connection, or acquired again by its owner there. Other leases of the connection are then kept for the
// rest of their TTL. The gateway closes the connection at once if the lease has ended through the gateway itself. What
// happens through another gateway, or with redlock release, it finds out at the next renewal, within a third of ttl_ms.
//
// An open connection does not prove that the client still has the lock: this process may be frozen or unreachable, and
// client libraries connect again by themselves. Whether with RENEW or without, a client knows it only from LOCK.EXTEND. It
// should send that every third of ttl_ms, with a timeout of that length, and stop working when the answer is 0, or when
// ttl_ms, minus 1 % and 2 ms, have passed since it sent the last one that returned 1.
//
// Use a dedicated connection for RENEW, without a socket timeout shorter than the commands on it. A client that gives
// up on a slow command closes the connection, and the lease is released while the program is still working.
//
// A command about one acquisition never affects a later one. Each acquisition has its own value on the nodes, and a
// release first determines which one it refers to, within a quarter of a second, or is rejected. So clients should wait
// for a reply for at least that long before they give up. Commands that arrived while this process was paused are not
// executed if the client has since closed the connection (on Linux), because it may have continued at another gateway.
// There is one exception: if a client gives up on a release and acquires the lock again, the network may deliver the
// release after that, and it then looks like a new one. To rule that out, use a new owner name each time.
//
// # Lock libraries
//
// After SELECT 1, a connection speaks what lock libraries send to a Redis server: SET with NX and an expiry takes a lock for
// the owner of the value, GET, EXISTS, TTL and PTTL tell about it, and DEL releases it. Known scripts, by EVAL and EVALSHA,
// release and extend it. They are not executed: the gateway does the same on a majority of the nodes. These are the locks of
// LOCK.ACQUIRE, with the value as the owner, and users need the permissions for LOCK.*.
//
//   - OK means that nobody else gets the lock before its expiry has passed, counted from the reply. The nodes keep it for 2 %
//     and 20 ms longer.
//   - Each command acts on the acquisition that was there after it had arrived, and on no later one.
//   - That a lock is free or somebody else's is said only after a majority has answered. An error stands for neither.
//   - A script gets all its locks or none.
//   - No command reaches the data node.
//
// # Cache
//
//	CACHE.LOCK key lock_ttl_ms wait_ms [BLOCK] [TOKEN]          LOAD to one client, WAIT to the others
//	CACHE.SET  key value ttl_ms [TOKEN t]                       OK
//	CACHE.GET  key                                              the value, or nil
//	CACHE.DEL  key                                              OK; also revokes rights to load
//
// LOAD grants the right to load the value, for lock_ttl_ms or until somebody stores it. With BLOCK, the answer WAIT is
// sent when the value is there, or after wait_ms; if the loader's time ends first, one of the waiting clients gets
// LOAD. Without BLOCK, wait_ms does not count. With TOKEN the answer is [LOAD, t], and CACHE.SET with that token is
// rejected with FENCED if the right has ended. See package stampede. DEL, TTL, EXISTS and other key commands see plain
// keys of the data node, not cached values.
//
// # Tasks
//
// TASK.PUBLISH, TASK.CONSUME, TASK.ACK and TASK.RETRY are the steps of package taskqueue that do not check who has the
// task. TASK.FINISH, TASK.TOUCH and TASK.FAIL are rejected (-1) unless they name the latest delivery of the entry, by
// its consumer and its delivery count. The count is 1 after TASK.CONSUME. TASK.RECLAIM, which takes over tasks of dead
// consumers, returns it. Some plain stream and key commands are passed through to the data node; COMMAND LIST shows
// them.
//
// In the stream of a Go queue, TASK.FINISH and a TASK.FAIL that buries the task also free its ordering key and its uniqueness
// key. TASK.ACK leaves that to a Go worker or to the next publisher. A task that was canceled is rejected (-1), too, but keeps
// its ordering key while its worker sends TASK.TOUCH, until TASK.FINISH or TASK.FAIL.
//
// TASK.CONSUME creates the group if it does not exist. It waits up to block_ms for a task. With 0 it does not wait, and
// returns nil if there is none, whereas BLOCK 0 of XREADGROUP waits for ever. If tasks are large, there may be more than one
// reply has: TASK.CONSUME returns 16, or as many as fit into 16 MiB, and TASK.RECLAIM ends after 4 MiB. The first element
// of its reply is where the next call has to continue (CURSOR), and empty at the end.
//
// # Errors
//
// The first word says what to do:
//
//	NOQUORUM                      too few lock nodes answered: try later
//	                              (after LOCK.RELEASE the lock may be free all the same, and the next reply is then 0)
//	TRYAGAIN                      try later; if lock nodes are in quarantine, it says when
//	FENCED                        stop: somebody else has taken over
//	BUSY                          try later: too many commands are waiting, see [WithMaxBlocked], or under way, or large
//	UNKNOWN                       the command may or may not have been executed
//	TIMEOUT                       the data node did not answer in time
//	UNAVAILABLE                   the data node did not answer
//	SHUTDOWN                      reconnect
//	NOAUTH, WRONGPASS, NOPERM     log in, or ask for the permission
//	ERR                           the command is invalid
//
// # Security
//
// With [WithUsers], clients that have not logged in can send only small requests, and only AUTH, HELLO and QUIT are
// answered. If there are too many connections, theirs are closed first. Each user may be limited to some commands and
// to some names; see [ParseUsers]. LOCK.STATUS shows the holder only to clients that may use LOCK.RELEASE.
// [Gateway.SetUsers] changes the users while clients are connected.
//
// Connections, waiting commands, durations and the memory for large arguments and replies are limited, for all clients
// together; see the options. A client that does not read its replies blocks only its own connection. Passwords and
// values never appear in logs, errors or metrics.
//
// # Limits
//
// The commands of one connection run one after the other. There are no transactions (commands between MULTI and EXEC
// are refused), subscriptions or scripts but those of lock libraries. If the data node is a Cluster, a stream and the streams
// that its tasks move to must share a hash tag.
//
// # Goroutines
//
// A Gateway runs one goroutine per connection, a second one while a command of it waits, and those of the caches and
// locks behind it. [Gateway.Close] waits for all of them. It does not close the Locker or the data node's client.
//
// # Adding a command
//
// Each command is one entry in a list in commands_*.go: how clients call it, what it does, and whether it waits. The file
// commands.go explains the entries.
package gateway
