package upstream

import (
	"context"
	"errors"
	"net"
	"os"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/conn"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
)

const (
	// minLookupReadTimeout keeps a read timeout that was chosen for a data server from failing lookups.
	minLookupReadTimeout = 2 * time.Second
	// lookupRoundTrips is the number of replies that a lookup's request waits for: the login, and the command.
	lookupRoundTrips = 2
)

// informants connects to the Sentinels or Cluster servers that a lookup asks. Each request has a new connection, so that it
// reaches the server to which the address leads now.
type informants struct {
	opts   redis.Options
	dialer *dial.Dialer
	// timeout bounds a request, including its dial.
	timeout time.Duration
}

// newInformants takes the Dialer, the TLS configuration, the credentials and the timeouts from o.
func newInformants(o *redis.Options) *informants {
	opts := &redis.Options{ // without a recorder, so that lookups leave no trace in the application's metrics
		Dialer: o.Dialer, TLSConfig: o.TLSConfig, Protocol: o.Protocol,
		Username: o.Username, Password: o.Password, AuthEmptyPassword: o.AuthEmptyPassword,
		CredentialsProvider: o.CredentialsProvider, CredentialsProviderContext: o.CredentialsProviderContext,
		StreamingCredentialsProvider: o.StreamingCredentialsProvider, DialTimeout: o.DialTimeout,
	}
	i := &informants{opts: *conn.Tune(opts), dialer: dial.New(opts)}
	if o.ReadTimeout > 0 {
		i.opts.ReadTimeout = min(max(o.ReadTimeout, minLookupReadTimeout), dial.MaxTimeout)
	}
	i.timeout = i.opts.DialTimeout + lookupRoundTrips*i.opts.ReadTimeout
	return i
}

// ask calls request with a client of the server at addr, and closes the client afterwards.
func (i *informants) ask(
	ctx context.Context, addr string, request func(context.Context, *redis.Client) (lookup.Reply, error),
) (lookup.Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, i.timeout)
	defer cancel()
	opts := i.opts
	opts.Addr = addr
	var progress dial.Progress
	opts.Dialer = func(context.Context, string, string) (net.Conn, error) {
		socket := i.dialer.Conn(opts.Network, addr, &progress)
		context.AfterFunc(ctx, func() { _ = socket.Close() }) // go-redis honors the deadline of ctx, but not its cancellation
		return socket, nil
	}
	client := redis.NewClient(&opts)
	defer func() { _ = client.Close() }() // the client has written nothing, so an error does not matter
	reply, err := request(ctx, client)
	readTimedOut := errors.Is(err, os.ErrDeadlineExceeded) && !progress.Current().IsDialing()
	if deadline, _ := ctx.Deadline(); readTimedOut || err != nil && !time.Now().Before(deadline) {
		return reply, errNoReply
	}
	return reply, explain.Presentable(err)
}

var errNoReply = errors.New("no reply in time")

// close ends the dials in progress, and waits for them.
func (i *informants) close() {
	i.dialer.Stop()
	i.dialer.Join()
}
