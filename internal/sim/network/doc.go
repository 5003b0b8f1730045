// Package network simulates the network of the in-memory clusters, and applies network faults in all kinds of clusters.
//
// A [Link] leads from one client to one server. It carries single messages ([Link.Carry]) and connections like those of
// TCP ([Link.Connect]), and delays, holds and breaks both. [Faults] applies the faults of an experiment to a link, or to
// a proxy in front of a real server.
//
// # Guarantees
//
// Bytes on a connection arrive once and in order, or the connection breaks. Data that was sent is delivered even if the
// sender has closed the connection since. Single messages may overtake each other.
//
// A delay depends on the seed, client, server, direction, the number of the connection or message, and the number of
// previous draws there, never on which goroutine came first. Messages on different links arrive at different
// nanoseconds, so in a synctest bubble there is only one order of events. This holds for up to 32 clients, 16 servers and
// 16 simultaneous connections between two of them, and is likely beyond.
//
// # Limits
//
// The network uses the time of package time. Writes never block, as buffers are unbounded. Simultaneous dials of one
// client to one server are numbered in order of arrival.
package network
