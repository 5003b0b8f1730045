// Package quorum is the Redlock engine. It fans acquire, release and extend operations out to N independent nodes
// concurrently, decides by majority, and undoes failed attempts. It does not know about Redis; package redisnode implements
// [Node] for Redis with Lua scripts.
//
// Applications use package redlock instead. Use this package to implement another kind of [Node], or to build another
// locking primitive: create an [Engine] with [NewEngine], call [Engine.Acquire], and extend or release the [Claim] that it
// returns.
//
// # Terms
//
//   - A node ([Node]) is one independent server that stores keys with a TTL. The nodes of an [Engine] are its fleet.
//   - A claim ([Claim]) is the engine's record of one value under one key on the nodes. Package redlock wraps a claim in a
//     lease, a lock that expires unless it is renewed.
//   - A round is one operation of a claim, sent to all nodes, with one vote per node. A node's reply is an [Answer].
//   - A promise is the instant until which a node will certainly keep a key, on the client's clock.
//   - To heal is to restore a key on a node that has lost it while a majority still holds it.
//   - A key's home is its preferred node, which contending clients try first; see [Engine.Rank].
//   - The restart guard ([Guard]) keeps a node that may have forgotten locks from voting. That period is the node's
//     quarantine, and to open a node is to end it.
//   - MaxTTL is the longest key lifetime that any client requests. It determines the length of a quarantine.
//
// # Guarantee
//
// Before [Claim.ValidUntil], no other value can be on a majority of the nodes. [Claim] has the formula. A call returns as
// soon as no outstanding reply can change its outcome, and a failed attempt is undone on every node.
//
// The guarantee requires that nodes do not lose keys early, or that the restart guard detects it; that clocks stay within
// the drift allowance; and that all clients use the same nodes. If too few nodes reply for a quorum, calls fail with a
// [*MissError] that names each node's reason.
//
// # Reading the source
//
// The file doc.go continues with a tour of the implementation: the concurrent fan-out, and the path of an acquire, a
// renewal and a release from the caller to the Lua scripts and back. docs/design/audit.md lists the safety rules, which are pure functions
// in the internal package rules.
package quorum

// # The fan-out
//
// The fan-out is the loop in Claim.run (round.go), which hands a round's operation to every node before it waits for any
// reply. Goroutines of an errgroup carry the requests from there, on one of two paths (peer.send in peer.go):
//
//   - A [Sender], such as redisnode.Node, accepts the operation without blocking. Each connection has two long-lived
//     goroutines in the node's errgroup.Group (Pipe.startLoops in redisnode/internal/pipe). The write loop sends queued
//     operations to Redis, one script call per batch. The read loop reads the replies, counts each vote, and wakes the
//     caller once, when the outcome is decided. Under light load the write loop stays idle: the caller writes to each
//     node's socket itself, without waiting for replies. With a single node it may also read the reply ([Fetcher]).
//   - Any other Node, such as memnode.Node, has only the blocking Ask. The engine calls Ask in a goroutine of its own
//     errgroup.Group (Engine.spawn in engine.go), which Close joins.
//
// Requests to Redis do not get a goroutine each, because that triples the client's CPU time per lock under load.
//
// One-off fan-outs, such as Reach, Inspect and Bootstrap, take the same two paths (gather.go). Look, LookAtAll and Examine
// make several blocking calls per node, in one errgroup goroutine for each node. None of the errgroups has a context, so
// one node's error never cancels the requests to the other nodes: a quorum must be able to succeed while a minority fails.
//
// # Where to look
//
// The Lua files are in quorum/redisnode/internal/lua, and are assembled into one script.
//
//	operation               in this package           Lua
//	acquire                 acquire.go, home.go       acquire.lua
//	release                 release.go, undo.go       release.lua
//	extend                  extend.go                 extend.lua
//	hand over               handover.go, resume.go    handover.lua
//	shared claims           shared.go                 shared.lua, priority.lua
//	fencing tokens          token.go                  tokens.lua
//	waking waiters          waiting.go                waiters.lua
//	running the operations  round.go, peer.go         dispatch.lua
//	validity                evidence.go
//	restart guard           quarantine.go             quarantine.lua, guard.lua
//	dead and frozen nodes   internal/liveness, split.go
//
// # The path of an acquire
//
// From the caller to Redis:
//
//  1. redlock/do.go: Locker.Do calls Locker.Acquire.
//  2. redlock/acquire.go: Locker.Acquire waits behind this process's other callers for the same lock, if any, and then loops
//     over Locker.attempt. For each attempt, Locker.requestClaim generates a unique value and calls [Engine.Acquire].
//  3. quorum/acquire.go: Engine.Acquire takes an admission slot, and creates a Claim and a round. With
//     [Terms.HomeFirst], which by default only waiters use, it first tries the key's home alone (home.go).
//  4. quorum/round.go: Claim.run calls request.send for each node, which gets the [Op] from acquireOp.operation and passes
//     it to peer.send (peer.go). The caller then blocks in decision.awaitPatiently (decision.go).
//  5. quorum/redisnode/internal/pipe: Node.Send calls Pipe.Send (submit.go), which puts the Op in the outbox. The caller or the
//     write loop takes a batch from the outbox (send.go), encodes it (../wire/encode.go), and writes it as one EVALSHA.
//  6. quorum/redisnode/internal/lua: dispatch.lua runs each operation of the batch. acquire.lua stores the value with SET NX PX, and
//     tokens.lua raises the key's fencing counter.
//
// And back:
//
//  1. quorum/redisnode/internal/pipe: the read loop reads the reply (receive.go), decodes an Answer for each operation
//     (../wire/decode.go), and passes it to the operation's [Receiver].
//  2. quorum/round.go: request.Receive updates the node's health, and stores the node's time and promise (Claim.record in
//     evidence.go). request.finish posts the vote. When votes.count (votes.go) finds the outcome decided, decision.post wakes
//     the caller.
//  3. quorum/acquire.go: Engine.Acquire settles the fencing token and checks the remaining validity (Claim.confirm in
//     evidence.go), and returns the claim. On failure, Claim.undo (release.go) removes the value from the nodes.
//  4. redlock/lease_start.go: Locker.startLease wraps the claim in a Lease, which renews itself. Locker.Do runs the caller's
//     function, and then releases the lease.
//
// # The path of a renewal
//
//  1. redlock/internal/schedule: the Locker's scheduler wakes up after a third of the TTL, and calls Lease.renewIfDue
//     (redlock/renew.go), which calls [Claim.Renew] and does not wait. The lease's expiry stays scheduled meanwhile.
//  2. quorum/extend.go: Claim.extend starts a round of extendOp, whose requests take the same path as those of an acquire.
//  3. quorum/redisnode/internal/lua: extend.lua resets the key's expiry if the key holds the value.
//  4. quorum/evidence.go: Claim.record stores each node's new promise. Whenever that moves [Claim.ValidUntil], the callback of
//     [Claim.Watch] makes the scheduler postpone the expiry.
//  5. quorum/extend.go: if a node lacks the key, extendOp.handleReply parks its request until a majority has confirmed the
//     value, and then heals the node.
//  6. redlock/renew.go: once the round is decided, Lease.renewed schedules the next renewal, or a retry with backoff. If no
//     renewal succeeds in time, the scheduler cancels the lease's context (redlock/validity.go).
//
// # The path of a release
//
//  1. redlock/lease.go: Lease.Release cancels the lease's context. Unless it hands the lock over to a waiter in the same
//     Locker, it calls [Claim.Release].
//  2. quorum/release.go: Claim.release starts a round of releaseOp with Claim.run. On each node, the release waits behind
//     the claim's unanswered request, if there is one.
//  3. quorum/redisnode/internal/lua: release.lua deletes the key if it holds the value, and waiters.lua wakes a waiter, if any.
//  4. quorum/release.go: releaseVotes wakes the caller once a majority has replied.
