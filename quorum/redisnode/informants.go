package redisnode

import (
	"cmp"
	"context"
	"errors"
	"net"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
)

// The default timeouts of a lookup's requests. They are shorter than those of go-redis, since a server that hangs must not delay a
// renewal until the lease expires.
const lookupDialTimeout, lookupReadTimeout = 2 * time.Second, time.Second

// informants connects to the Sentinels or Cluster servers that a lookup asks. Each request has a new connection, so that it
// reaches the server to which the address leads now.
type informants struct {
	opts    redis.Options
	dialer  *dial.Dialer
	timeout time.Duration
}

// newInformants takes the Dialer, the TLS configuration, the credentials and the timeouts from o.
func newInformants(o *redis.Options) *informants {
	opts := &redis.Options{
		Dialer: o.Dialer, TLSConfig: o.TLSConfig, Protocol: o.Protocol,
		Username: o.Username, Password: o.Password, AuthEmptyPassword: o.AuthEmptyPassword,
		CredentialsProvider: o.CredentialsProvider, CredentialsProviderContext: o.CredentialsProviderContext,
		StreamingCredentialsProvider: o.StreamingCredentialsProvider,

		DialTimeout: cmp.Or(o.DialTimeout, lookupDialTimeout), ReadTimeout: max(o.ReadTimeout, lookupReadTimeout),
	}
	return &informants{opts: *tune(opts), dialer: dial.New(opts), timeout: dial.Timeout(opts) + min(opts.ReadTimeout, dial.MaxTimeout)}
}

// ask calls request with a client of the server at addr, and closes the client afterwards.
func (i *informants) ask(
	ctx context.Context, addr string, request func(context.Context, *redis.Client) (lookup.Reply, error),
) (lookup.Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, i.timeout)
	defer cancel()
	opts := i.opts
	opts.Addr = addr
	opts.Dialer = func(context.Context, string, string) (net.Conn, error) {
		conn := i.dialer.Conn(opts.Network, addr, new(dial.Progress))
		context.AfterFunc(ctx, func() { _ = conn.Close() }) // go-redis honors the deadline of ctx, but not its cancellation
		return conn, nil
	}
	client := redis.NewClient(&opts)
	defer func() { _ = client.Close() }() // the client has written nothing, so an error does not matter
	reply, err := request(ctx, client)
	if deadline, _ := ctx.Deadline(); err != nil && !time.Now().Before(deadline) {
		return reply, errNoReply
	}
	return reply, presentable(err)
}

var errNoReply = errors.New("no reply in time")

// close ends the dials in progress, and waits for them.
func (i *informants) close() {
	i.dialer.Stop()
	i.dialer.Join()
}
