// Package serve implements redlock serve, which runs the gateway, and redlock password, which hashes passwords for its
// users.
//
// The gateway needs lock nodes, the Redis servers that vote on locks, and a data server for cached values and tasks. Without
// --nodes, serve starts its own. Those are only for trying the gateway out: all data is lost when the process exits.
package serve
