package fakeredis

import (
	"context"
	"net"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/quorumlock/quorumlock/internal/sim/network"
)

// A Link is the network between one client and a server. Use [Server.Link]. All methods may be called from several
// goroutines.
type Link struct {
	*network.Link
	// DropReply is called for each command, and reports whether its reply is lost. The command is executed, but the client
	// gets no reply, and no later reply on the same connection, because the client would mistake a later reply for the
	// missing one. nil drops nothing. Set it before the link is used.
	DropReply func(command []string) bool

	server *Server
}

// poolSize is larger than the number of concurrent requests of any client. If a pool is full, the library waits with
// timers that all clients of the process share, and a timer from one synctest bubble crashes the process when it is
// used in another.
const poolSize = 64

// Options returns options for a client of the library that uses this link. The caller may change them.
func (l *Link) Options() *redis.Options {
	return &redis.Options{
		Addr: l.server.name, PoolSize: poolSize,
		// Otherwise the library would resolve the address, which takes real time, and only happens once in a process.
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
		Dialer:                   func(ctx context.Context, _, _ string) (net.Conn, error) { return l.Dial(ctx) },
	}
}

// Dial opens a connection, which takes one message in each direction. If the link is held, it blocks until ctx ends. It
// fails if the server is down. A paused server accepts connections.
func (l *Link) Dial(ctx context.Context) (net.Conn, error) {
	c, err := l.server.connect(ctx, l)
	if err != nil {
		return nil, err
	}
	if err := c.AwaitAnswer(ctx); err != nil {
		return nil, err
	}
	return c, nil
}

// CutSubscribers breaks all connections that have subscriptions.
func (l *Link) CutSubscribers() {
	l.server.mu.Lock()
	defer l.server.mu.Unlock()
	for _, s := range l.server.open {
		if s.link == l && len(s.channels) > 0 {
			s.conn.Reset()
			l.Count(network.SubscriberReset)
		}
	}
}
