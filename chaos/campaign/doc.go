// Package campaign runs a catalogue of scenarios, one for each kind of fault, on a cluster of real servers, and reports
// on all of them together.
//
//	plan := campaign.Plan{For: 2 * time.Minute, Seed: 1}
//	results, err := campaign.Play(ctx, plan, plan.Scenarios(), stage)
//	err = results.WritePage(file) // everything on one page
//
// # What it runs
//
// Five nodes and four clients. Each client competes for two locks in all the ways that package chaos supports. It also
// acquires and releases its own locks, one after the other. These locks are uncontended, so their latency and success rate
// show what a fault costs. Faults hit one victim and then two, with healthy periods in between, so there is a before, a
// during and an after.
//
// Most scenarios respect the lock's assumptions, and must satisfy every invariant: at most a minority of the nodes is
// faulty at a time, and clocks differ by no more than the configured drift, except for a single clock where leases have a
// vote to spare. Nodes that lose their data come back while leases are still held. The restart guard keeps them from
// voting, and the next fault waits until they vote again. Nodes are bootstrapped once, before the first client starts. Some
// scenarios break an assumption, or the lock, on purpose, with the guard off: that must be detected.
//
// The scenarios failover, split-brain, failback, sentinel and slot-migration have a single node, which is a primary with replicas
// or a slot of a Redis Cluster ([Plan.Groups]). No majority is left during these faults, so the lock may pause. It must never
// have two holders, its tokens must increase, and it must grant locks again after each fault.
//
// # Limits
//
// Real servers take real time, so a seed determines the faults but not their effects. Latencies are of servers, proxies
// and clients on one machine: compare them only with each other.
package campaign
