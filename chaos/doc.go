// Package chaos tests distributed locks by injecting faults.
//
// You do not need this package to inject faults into your own service. Package
// [github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver] starts, pauses and kills real servers, and
// [github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy] is a proxy that delays traffic and drops replies. The
// example YourOwnService shows both.
//
// To test a lock, [Run] plays a [Scenario] on a [Cluster]: the clients of its [Load] compete for locks, or do your own work
// under them, while the faults of its [Schedule] are injected. The run records a [History], checks it with each [Invariant]
// of the scenario, and returns a [Report].
//
// By default, the clients use this project's lock. Set [Load].Open to test another lock.
//
// # Packages
//
// Everything in this package except Run is an alias of a name in one of the following packages. The set of aliases is
// frozen, so newer names exist only there.
//
//   - experiment says what happens: [Scenario], [Load], [Schedule] with its [Fault]s, [Coverage]. Its clients are a
//     [Client] each, with a [Lock] or a [Cache]. What happened is a [History] of [Event]s.
//   - judge checks histories: [Default] lists what every run must satisfy, and [Judge] returns the [Report].
//   - load has ready-made workloads for clients: [Contend] for locks, [Ask] a cache.
//   - sim has clusters in memory: [NewMemory], [NewSimulatedRedis]. Inside a synctest bubble they run in virtual time, and
//     the same seed usually repeats a run.
//   - servers has clusters of real Redis servers: [NewProcesses], and [NewSeparateProcesses], whose clients are processes,
//     too.
//   - profile generates random scenarios that a lock must survive: [Profiles].
//
// # Invariants
//
// An invariant reads only the history, so a saved history can be checked again later with improved checks. A scenario lists
// the invariants that must hold. If it breaks an assumption on purpose, it also lists the invariants that must be violated,
// and the run fails if their checks detect nothing.
//
// # Limits
//
// A run without violations proves nothing by itself. So the report shows how many locks were acquired and contended
// and how many faults took effect, and fails if that is less than the scenario requires.
package chaos
