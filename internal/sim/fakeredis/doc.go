// Package fakeredis is a small in-memory Redis server, for testing the real client library in virtual time.
//
// A [Server] stores strings, hashes and sorted sets, runs Lua scripts, and speaks RESP2 and RESP3 like Redis 7.0. A
// [Link] is the network between one client and it (package network), over which the client connects ([Link.Dial],
// [Link.Options]).
//
// # Guarantees
//
// The commands listed at [Server] respond as Redis 7.0 does, including types and error texts, except for the details of
// errors inside scripts, and of requests that no client sends. Keys expire at an absolute millisecond of the server's own
// wall clock: setting it forward expires them early, setting it back prolongs them. Keys that had already expired stay
// gone.
//
// A paused server receives data and processes it later, even if the sender has closed the connection since.
//
// Published messages are sent to a channel's subscribers, one by one, over their links.
//
// # Assumptions
//
// A server is created, used and closed inside one bubble, or outside any. The clock passed to [New] only affects the
// server's wall clock.
//
// # Limits
//
// There are no other types, and no transactions, channel patterns or persistence. Executing a command or a script takes no
// time.
//
// Replicas have no data, and exist only in the replies to INFO and WAIT. So there are no failovers, and a silent replica
// is never dropped, as Redis would do after repl-timeout.
//
// Scripts run on gopher-lua. Where it differs from Redis's Lua, the package corrects it or rejects the script; tests
// compare all scripts of the lock and the cache with a real server.
//
// # Goroutines
//
// A server uses one goroutine per open connection; [Server.Close] ends them and waits for them. All waiting is on
// channels and timers. The client library opens connections and retries in the background: close clients, and let a few
// virtual seconds pass, before a bubble ends.
package fakeredis
