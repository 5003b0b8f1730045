// Package gateway is a server that speaks the Redis protocol (RESP2 and RESP3), and gives Redis clients in any language
// distributed locks, cache stampede protection and a task queue.
//
// Most users run it with the command "redlock serve". To embed a gateway in a Go program, pass [New] a [redlock.Locker] and
// a client of the data server, the Redis server that stores cached values and tasks:
//
//	g, err := gateway.New(locker, data, gateway.WithUsers(users), gateway.WithLogger(slog.Default()))
//	if err != nil {
//		return err
//	}
//	defer g.Close()
//	return g.Serve(listener)
//
// Clients then send commands such as these:
//
//	LOCK.ACQUIRE daily_job process1 30000
//	LOCK.EXTEND daily_job process1 30000
//	LOCK.RELEASE daily_job process1
//
// In database 1, the gateway also accepts the commands of lock libraries that were written for a single Redis server. The
// repository has a guide in docs/gateway.md, and every command, reply and error prefix in docs/reference/gateway.md.
//
// # Locks belong to owners
//
// A lock belongs to the owner that the client names, not to a connection or a gateway process. Its holder can extend and
// release it at any gateway on the same lock nodes, and it excludes Go programs that lock the same name. The guarantees of
// package redlock apply.
//
// # Security and limits
//
// Without [WithUsers], every client may run every command. [ParseUsers] describes how to restrict a user to certain commands
// and names, and [WithTLS] encrypts connections. The other options limit connections, waiting commands and memory, for all
// clients together. [Gateway.Handler] serves health checks and metrics.
//
// # Shutdown
//
// A Gateway runs one goroutine per connection, and a second one while a command of the connection is blocked.
// [Gateway.Shutdown] and [Gateway.Close] wait for all goroutines. They do not release locks, and do not close the Locker or
// the data server's client.
package gateway
