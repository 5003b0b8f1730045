// Package benchmarks measures the cost of this project's lock and, in the same harness, of other locks. Module
// benchmarks/peers has the adapters for other libraries.
//
// A [Suite] measures locks, caches, task queues and elections, in packages lock, cache, queue and election. An
// implementation under test is called a subject: a [Subject] (for locks), a [CacheSubject], a [QueueSubject] or a
// [LeaderSubject]. [Main] runs a suite as a command-line program, and program benchmarks/publish turns its results into
// the tables and plots of the manual.
//
// # How
//
// All subjects of a scenario are measured on the same machine, in rounds. Each round measures every subject once, in
// rotating order, so that a machine that slows down, or other load on it, affects all of them equally. Every subject warms
// up first. Figures are stored per round; summaries use the median. Before anything is measured, [Suite.Check] verifies
// that a subject's lock provides mutual exclusion: a lock that does not would win every comparison.
//
// Cache stampedes (many callers that miss one key at once) are an exception: all rounds of one subject run before those of the
// next. Slow scenarios are measured only once: held leases, a hot key as it expires, and the queues' waits and faults. The
// queues wait for their timeouts after a fault at the same time, each on its own servers.
//
// Latencies are recorded in HDR histograms, with an error below 1 %. Allocations and client CPU (from getrusage) are those
// of the whole process. They include the harness, which allocates nothing per operation of a caller, but starts a goroutine
// for each random arrival. Server CPU and commands are reported by the servers (INFO), including commands run by scripts,
// and excluding the harness's own INFO.
//
// # Limits
//
// Everything runs on one machine: servers and clients share its cores, so throughput is limited by the sum of both. There
// is no network latency unless a workload has a distance, which is round-trip time that a proxy adds. The proxy shares the
// cores too, and needs more of them for a subject that sends more packets. Ratios within one run say more than absolute
// figures, but they depend on the distance.
//
// Callers form a closed loop: each starts an operation when its previous one has returned, so a stall delays the following
// operations instead of counting against them. Random arrivals do not have that bias, because their latency is counted
// from the scheduled time.
//
// Distances and arrival times are precise only on Linux. The hand-off and the fail-over compare clocks of several
// processes, which also requires Linux.
package benchmarks
