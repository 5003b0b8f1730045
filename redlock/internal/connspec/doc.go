// Package connspec has only tests. They run the cache and the queue on the kinds of connection that a Dialer may return, in virtual
// time. The lock's table is in package redisnode.
//
// The cache and the queue send ordinary commands through the application's go-redis client, whose options decide how long those may
// take. The tests therefore drop only the connections on which the library itself waits: the cache's subscription, and a consumer's
// blocking read. They leave out real sockets, because neither package looks at the type of a connection.
package connspec
