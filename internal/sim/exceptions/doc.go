// Package exceptions simulates the exceptions to the quarantine: all code that opens a node, takes over a lease, or keeps
// a lock while nodes are in quarantine. It is for tests only.
//
// A [Profile] runs clients and an operator in virtual time, against simulated Redis servers that execute the lock's real
// scripts. They use public entry points only: the gateway, Recover and Resume, holds, package reconfigure, and the calls
// behind the commands doctor, status and list. Meanwhile servers crash and load snapshots, and links fail.
//
// Two holders at once need several coincidences, so the checks do not wait for them. They watch each command that a
// server executes and each reply that an owner gets, and state the rules directly; see [Rule].
//
// # Assumptions
//
// The faults stay within the documented assumptions of the lock:
//
//   - All lock clients have the same guard policy. Tools have any policy, and any MaxTTL.
//   - If lock clients have different MaxTTLs, no server loses the longest one while a lock needs it.
//   - A server with an append-only file never loads older data if clients trust persistence.
//   - Servers are flushed only under GuardStrict.
//   - An owner neither extends nor takes over a lease that it has released, or whose deadline has passed.
//   - The servers' clocks are exact. The clients' clocks run at the right speed, but may show any time.
//
// Replicated groups are not simulated.
package exceptions
