// Package operator implements the administrative tools for one Redis server: examining its configuration, scanning for
// locks, planned restarts, lowering MaxTTL, and moving the server to another fleet (set of nodes). Package redisnode
// exports the tools as methods of its Node, and defines the terms restart guard, quarantine and MaxTTL.
package operator

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
)

// A Server gives the tools access to one Redis server, and to helpers of package redisnode.
type Server struct {
	// Options configure the go-redis clients that the tools create.
	Options redis.Options
	Clock   clock.Clock
	// LockPrefix starts the key of every lock, and MetaKey is the hash with the node's state. Both contain the hash tag on a
	// Cluster.
	LockPrefix, MetaKey string
	// Group is nil for a single server.
	Group *Group
	// BehindSentinel is true if the node connects through the application's Sentinel client.
	BehindSentinel bool
	// URL returns the URL of the server without credentials. discovery is "", "sentinel" or "cluster".
	URL func(discovery, query string) string
	// DatabaseURL returns the URL of the node without credentials, with another database number.
	DatabaseURL func(db int) string
	// Code returns the code of an error reply, such as "NOPERM", or "".
	Code func(err error) string
	// Failure adds the server's name and advice to an error. If rights is given and the error is NOPERM, the advice is to
	// grant those rights.
	Failure func(err error, rights ...string) error
	// Transport returns the network connection inside a connection from Options.Dialer, below TLS, and whether there is TLS. It
	// returns nil if the connection is closed.
	Transport func(net.Conn) (transport net.Conn, secure bool)
	// AcceptsAnonymous reports whether the server accepts writes from clients without a password or a certificate.
	AcceptsAnonymous func(context.Context) bool
}

// client returns a new go-redis client, which the caller closes.
func (s *Server) client() *redis.Client {
	opts := s.Options
	return redis.NewClient(&opts)
}

// cancelableClient returns a new go-redis client that is closed when ctx is canceled, and a function that closes it earlier.
// go-redis itself honors only the deadline of a context while it waits for a reply.
func (s *Server) cancelableClient(ctx context.Context) (client *redis.Client, closeClient func()) {
	client = s.client()
	closeOnce := sync.OnceFunc(func() { _ = client.Close() }) // a failure to close does not affect the result
	stop := context.AfterFunc(ctx, closeOnce)
	return client, func() {
		stop()
		closeOnce()
	}
}

// ownPrefix starts the names of the library's own keys.
const ownPrefix = "redlock:"

func malformed(what string) error { return errors.New("malformed reply: " + what) }

// duration converts milliseconds from a reply. It caps them at 278 years, so that the result cannot overflow.
func duration(ms int64) time.Duration { return time.Duration(min(ms, 1<<43)) * time.Millisecond }
