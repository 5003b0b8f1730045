// Package tokenmodel checks the protocol that gives leases their fencing tokens. It explores every state that a small
// world of nodes and clients can reach, and looks for a broken promise in each.
//
// It is a model. It calls the lock's own rules for a majority, for settling a token and for a node's floor. It restates the
// rest, knows neither Redis nor time, and proves nothing about an implementation that differs from it. It exists because each rule
// of this protocol looks as if it could be left out, and none can:
// [Flaws] lists the omissions that were tried, and their tests print how each one fails.
//
// Describe the nodes, clients and failures with a [World] and pass it to [Explore], whose documentation states the
// protocol.
//
// # The promises
//
// Tokens are unique, and a later grant has a larger token. What "later" means depends on the clocks:
//
//   - [BeginOrder], without any assumption about clocks: if A had returned before B sent anything, B's token is larger.
//     Keys may vanish at any moment without the client noticing.
//   - [ReturnOrder], if a key exists for as long as its client relies on it: of any two grants, the one returned later
//     has the larger token, even if both clients were trying at the same time.
//
// Without clocks the second promise does not and cannot hold: a client that was slow to return may present the smaller
// token after another one was returned. This is why resources reject old tokens. If a node forgets, both promises need
// clocks, because only they can tell when earlier votes have expired. Tests show both.
//
// # What is not modelled
//
// Healing and extending (they do not change counters; keys that stay or return are late requests), mutual exclusion
// itself (tested in package quorum), how the length of a quarantine is determined and how a node detects that it
// forgot, floors based on clocks, numbers beyond 2^53, and changes to the set of nodes.
package tokenmodel
