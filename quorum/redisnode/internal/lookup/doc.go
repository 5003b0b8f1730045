// Package lookup finds the primary of a Sentinel or Cluster installation whose addresses can change and be reused.
//
// An address is listed if the user has configured it, and learned if a server has reported it. A learned address may lead to
// another installation by now, which accepts the same credentials. Locks granted there would exclude nobody.
//
// # The rule
//
// An installation is a set of IDs: those of its Sentinels, or the node IDs in CLUSTER SLOTS. A server belongs to the
// installation if its reply shares an ID with the set that the [Finder] remembers.
//
//  1. Each lookup asks all listed addresses in parallel, over new connections. If a majority of them names the same primary,
//     that primary is preferred, and their IDs replace the remembered set. So a rebuilt installation is accepted.
//  2. Without a majority, only servers that belong are believed. A Finder that remembers nothing yet believes the listed
//     addresses, unless they lead to two installations.
//  3. Learned addresses are asked only if the listed addresses name no usable primary, and are believed only if their servers
//     belong.
//  4. After a primary has failed, the next candidate is tried. Without a majority behind it, an address from Sentinels is no
//     candidate if its configuration epoch shows that it is outdated, because the address may have been reused since. Against a
//     majority, the epoch has to show that the address is newer; see [Minority].
//  5. A Cluster server has to show on each new connection that it belongs; see [Finder.Belongs]. A server under Sentinel cannot
//     show that. So if no Sentinel names the previous primary's address, that address counts only while the same process is
//     there; see [Candidate.RunID].
//
// decide.go applies rules 1, 2 and 4 to a list of replies, and poll.go decides whom to ask and how long to wait.
//
// # Slow servers
//
// A lookup without a majority settles for the replies that it has after half a second, so that a server that hangs delays no
// reconnection. Its other requests continue, at most one for each address. A server that answers late counts as slow, and the
// lookups that follow wait for it, until one of its requests fails. So a Finder hears every server that replies within
// [Config.AskTimeout], at the latest in the first lookup after such a late answer. A slow server that then hangs can delay a lookup
// by the AskTimeout. Waiting changes no rule, and a decision never uses the answers of an earlier lookup.
//
// # Limits
//
// The rule does not help if a majority of the listed addresses leads to another installation; if a new Finder gets timely
// replies only from another installation; if Sentinels name an address that has been reused; if two installations share an ID; or
// if the client may not read the IDs.
package lookup
