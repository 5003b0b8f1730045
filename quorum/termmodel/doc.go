// Package termmodel checks the rules that keep a lock exclusive on a replicated group: a Redis primary with R replicas,
// any of which may be promoted at any time. [Explore] visits every state that a group can reach with a bounded number of
// batches and faults, and looks for two clients with valid leases.
//
// It is a model. It calls the functions with which clients judge a confirmation, but it restates the rules of the Lua scripts,
// and proves nothing about a script that differs from them. Each [Flaw] switches off one rule, and the tests print a
// schedule with two holders for each.
//
// Describe a group with a [World] and pass it to [Explore], whose documentation states the rules and why they work.
//
// # Assumptions and limits
//
// At most R + 1 servers take part at a time, and the clocks are good enough that the test of the start time never
// passes wrongly. The test of master_replid2 is needed only for a server that was running before it joined the group;
// see [Replace]. All clients use the same quarantine, and INFO is truthful: nobody runs CONFIG RESETSTAT.
// The model knows which links are old; the lock derives that from their order in INFO. No flaw lowers the number of old
// links that verify a canary, because one suffices in groups of up to four servers. The tests of term.lua cover that number.
//
// Not modelled are fencing tokens (see package tokenmodel), replicas of replicas, the migration of Cluster slots, opening
// a server without a quarantine, clients that do not follow these rules, and quorums of several nodes.
package termmodel
