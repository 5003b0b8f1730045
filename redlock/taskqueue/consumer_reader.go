package taskqueue

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
)

// A reader reads new entries on a dedicated connection, so that CLIENT UNBLOCK can interrupt a blocking read.
//
// [Queue.Consume] calls the method wait, which borrows a connection from the client's pool. A [Consumer] calls the method
// read in a loop, which uses a private connection outside the pool, except in the cases that consumer_reader_shared.go
// describes.
type reader struct {
	client redis.UniversalClient
	member member
	// private is true if the reader opens its own connection, so that blocking reads do not occupy the client's pool.
	private bool
	// createsGroup is true if a read creates a missing group. A Consumer does that itself; see restoreGroup.
	createsGroup bool

	// sharedUntil is when to try a private connection again, after one has failed to open. opened is when conn was taken
	// from node. Only the reading goroutine uses these two fields.
	sharedUntil, opened time.Time

	mu sync.Mutex
	// server is the client for the Redis server that stored the stream when conn was opened. node is the client that conn
	// comes from: server itself, or a private client with the same options.
	server, node *redis.Client
	conn         *redis.Conn
	// id is the CLIENT ID of conn, or 0 if it is unknown.
	id int64
}

// maxBlock is the longest blocking read that the method wait sends. It bounds how long a canceled wait takes to return if
// CLIENT UNBLOCK is not permitted.
const maxBlock = time.Second

// wait returns the next entries, or none if no entry arrives within block. It returns at once when ctx is canceled. With a
// client that is not standalone, Sentinel, Cluster or Ring, wait reads through the client itself, and cannot interrupt a
// read.
func (r *reader) wait(ctx context.Context, count int64, block time.Duration) ([]redis.XMessage, error) {
	deadline := time.Now().Add(block)
	defer r.close()
	defer r.interruptOn(ctx, context.WithoutCancel(ctx))()
	var conn redisConn = r.client
	if server := nodeFor(ctx, r.client, r.member.stream); server != nil {
		conn, _ = r.connection(ctx, server) // if the connection is broken, the read returns the error
	}
	for {
		messages, err := r.readOn(ctx, conn, count, max(min(maxBlock, time.Until(deadline)), 0))
		if err != nil || len(messages) > 0 || !time.Now().Before(deadline) {
			return messages, err
		}
	}
}

// read returns new entries for a Consumer. It returns none if interrupt is called or no entry arrives within block. It
// always reads from the server to which the client sends the stream's other commands.
func (r *reader) read(ctx context.Context, count int64, block time.Duration) ([]redis.XMessage, error) {
	server := nodeFor(ctx, r.client, r.member.stream)
	if server != r.server {
		r.close()
	}
	if server == nil || isSentinelClient(server) || time.Now().Before(r.sharedUntil) {
		return r.readShared(ctx, server, count, block)
	}
	if needsUpkeep(server.Options()) {
		block = min(block, upkeepInterval)
		if time.Since(r.opened) >= upkeepInterval {
			r.returnConn()
		}
	}
	conn, err := r.connection(ctx, server)
	if err != nil {
		r.close()
		messages, err := r.readShared(ctx, server, count, 0)
		if err == nil { // the client's pool works although a private connection does not
			r.sharedUntil = time.Now().Add(privateRetryInterval)
		}
		return messages, err
	}
	if block > 0 {
		// Redis times a blocking read by its wall clock, so the read lasts longer if that clock is set back. Interrupt an
		// overdue read.
		defer time.AfterFunc(block+time.Second, func() { r.interrupt(ctx) }).Stop()
		defer r.abortIfMoved(ctx)()
	}
	node := r.node
	defer time.AfterFunc(block+deadAfter, func() { _ = node.Close() }).Stop()
	messages, err := r.readOn(ctx, conn, count, block)
	if isRedirect(err) { // the stream's slot is moving, and only the Cluster client follows redirects
		return r.readShared(ctx, server, count, block)
	}
	if err != nil {
		r.close()
	}
	return messages, err
}

// deadAfter is how long a read may be overdue before its private connection is closed. That is only needed on a connection without
// deadlines, so it is longer than the ten seconds after which go-redis gives up.
const deadAfter = 11 * time.Second

func isRedirect(err error) bool {
	return redis.HasErrorPrefix(err, "MOVED ") || redis.HasErrorPrefix(err, "ASK ")
}

// upkeepInterval is how often a private connection is returned to its pool if needsUpkeep reports true.
const upkeepInterval = time.Second

// needsUpkeep reports whether connections with these options have to log in again or be replaced from time to time. go-redis
// does either only while a connection is idle in its pool.
func needsUpkeep(opts *redis.Options) bool {
	return opts.StreamingCredentialsProvider != nil || opts.ConnMaxLifetime > 0
}

// movedCheckInterval is how often a waiting reader checks whether the stream has moved. The check needs no I/O.
const movedCheckInterval = 100 * time.Millisecond

// abortIfMoved starts a goroutine that closes the private connection if a Cluster or Ring client begins to route the stream
// to another server. stop ends the goroutine. The old server may hang, so CLIENT UNBLOCK cannot be relied on to end the
// read.
func (r *reader) abortIfMoved(ctx context.Context) (stop func()) {
	if !redisscript.IsSharded(r.client) {
		return func() {}
	}
	server, node := r.server, r.node
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		for clock.Sleep(ctx, movedCheckInterval) == nil {
			if now := nodeFor(ctx, r.client, r.member.stream); now != nil && now != server {
				_ = node.Close() // entries in a lost reply are recovered later; see fetcher.needsRecovery
				return
			}
		}
	})
	return func() {
		cancel()
		watching.Wait()
	}
}

// readOn reads new entries over conn, once. With block 0 it does not wait; otherwise it waits at least a millisecond.
func (r *reader) readOn(ctx context.Context, conn redisConn, count int64, block time.Duration) ([]redis.XMessage, error) {
	for created := false; ; created = true {
		messages, err := r.readGroup(ctx, conn, count, block)
		switch {
		case errors.Is(err, redis.Nil):
			return nil, nil
		case err == nil:
			return messages, nil
		case created || !r.createsGroup || !isNoGroup(err):
			return nil, commandError("read", r.member.stream, err)
		}
		if err := makeGroup(ctx, r.client, r.member); err != nil {
			return nil, err
		}
	}
}

func (r *reader) readGroup(ctx context.Context, conn redisConn, count int64, block time.Duration) ([]redis.XMessage, error) {
	if err := ctx.Err(); err != nil {
		return nil, redisscript.NotSent(err)
	}
	wait := time.Duration(-1) // do not wait
	if block > 0 {
		wait = max(block, time.Millisecond) // 0 would wait forever
	}
	// The pipeline is never executed. It only builds the command, with a read timeout that allows for the wait.
	cmd := noRetryRead{conn.Pipeline().XReadGroup(ctx, &redis.XReadGroupArgs{
		Group: r.member.group, Consumer: r.member.consumer, Streams: []string{r.member.stream, ">"}, Count: count, Block: wait,
	})}
	if redisscript.AvoidsDeadlines(r.client) {
		cmd = withoutReadTimeout(ctx, cmd)
	}
	_ = conn.Process(ctx, cmd) // cmd.Result returns the same error
	streams, err := cmd.Result()
	redisscript.NoteFailure(ctx, r.client, err)
	if err != nil || len(streams) == 0 {
		return nil, err
	}
	return streams[0].Messages, nil
}

// noRetryRead is a read that go-redis does not retry: if the first reply was lost, a second read would silently skip the
// entries in that reply.
type noRetryRead struct{ *redis.XStreamSliceCmd }

func (noRetryRead) NoRetry() bool { return true }

// withoutReadTimeout returns a copy of cmd for which go-redis sets no deadline of its own.
func withoutReadTimeout(ctx context.Context, cmd noRetryRead) noRetryRead {
	plain := redis.NewXStreamSliceCmd(ctx, cmd.Args()...)
	plain.SetFirstKeyPos(int8(len(cmd.Args()) - 2)) // the arguments end with the stream and its ID
	return noRetryRead{plain}
}

// A redisConn is a client, or a single connection of one.
type redisConn interface {
	Process(ctx context.Context, cmd redis.Cmder) error
	Pipeline() redis.Pipeliner
}

// connection returns the reader's connection to server, and opens it if necessary. It returns an error if the dial failed or
// the server did not reply.
func (r *reader) connection(ctx context.Context, server *redis.Client) (*redis.Conn, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.conn != nil {
		return r.conn, nil
	}
	if r.node == nil {
		r.server, r.node = server, server
		if r.private {
			r.node = redis.NewClient(privateOptions(server.Options()))
		}
	}
	r.conn, r.opened = r.node.Conn(), time.Now()
	id, err := r.conn.ClientID(ctx).Result()
	if r.id = id; isServerError(err) {
		return r.conn, nil // CLIENT ID was rejected, so reads cannot be interrupted and end by their timeout
	}
	return r.conn, err
}

// privateOptions returns the options for a private client with two connections: one for the blocking read, and one for
// CLIENT UNBLOCK. opts come from an existing client, which has already applied its defaults, so a timeout of 0 in opts means
// no timeout.
//
// It copies only the options that it needs, so that the client shares no cache or pipeline with the original one.
func privateOptions(opts *redis.Options) *redis.Options {
	own := redis.Options{
		Network: opts.Network, Addr: opts.Addr, NodeAddress: opts.NodeAddress, DB: opts.DB,
		Dialer: opts.Dialer, TLSConfig: opts.TLSConfig, Protocol: opts.Protocol, OnConnect: opts.OnConnect,
		Username: opts.Username, Password: opts.Password, AuthEmptyPassword: opts.AuthEmptyPassword,
		CredentialsProvider: opts.CredentialsProvider, CredentialsProviderContext: opts.CredentialsProviderContext,
		StreamingCredentialsProvider: opts.StreamingCredentialsProvider,
		ClientName:                   opts.ClientName, IdentitySuffix: opts.IdentitySuffix,
		DisableIdentity: opts.DisableIdentity || opts.DisableIndentity, //nolint:staticcheck // go-redis still honors the misspelled option
		DialTimeout:     opts.DialTimeout, ReadTimeout: opts.ReadTimeout, WriteTimeout: opts.WriteTimeout, PoolTimeout: opts.PoolTimeout,
		DialerRetries: opts.DialerRetries, DialerRetryTimeout: opts.DialerRetryTimeout, DialerRetryBackoff: opts.DialerRetryBackoff,
		ConnMaxIdleTime: opts.ConnMaxIdleTime, ConnMaxLifetime: opts.ConnMaxLifetime, ConnMaxLifetimeJitter: opts.ConnMaxLifetimeJitter,
		ConnMaxLifetimeReapInterval: opts.ConnMaxLifetimeReapInterval, PoolFIFO: opts.PoolFIFO,
		ReadBufferSize: opts.ReadBufferSize, WriteBufferSize: opts.WriteBufferSize, Limiter: opts.Limiter, OTelRecorder: opts.OTelRecorder,
	}
	if own.ReadTimeout <= 0 {
		own.ReadTimeout-- // restore the values that NewClient expects: -1 for no timeout, -2 for no deadline
	}
	if own.WriteTimeout <= 0 {
		own.WriteTimeout--
	}
	own.MaxRetries, own.ContextTimeoutEnabled = -1, true
	own.PoolSize, own.PipelinePoolSize = 2, -1
	own.MaintNotificationsConfig = &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
	return &own
}

// nodeFor returns the client of the server that has the key, or nil.
func nodeFor(ctx context.Context, client redis.UniversalClient, key string) *redis.Client {
	switch c := client.(type) {
	case *redis.Client:
		return c
	case *redis.ClusterClient:
		if node, err := c.MasterForKey(ctx, key); err == nil {
			return node
		}
	case *redis.Ring:
		if node, err := c.GetShardClientForKey(key); err == nil {
			return node
		}
	}
	return nil
}

// interruptInterval is how often CLIENT UNBLOCK is repeated, because the first one may reach the server before the read
// does.
const interruptInterval = 10 * time.Millisecond

// interruptOn interrupts blocking reads once ctx is canceled, and keeps doing so until stop is called. base is the context
// for the CLIENT UNBLOCK commands.
func (r *reader) interruptOn(ctx, base context.Context) (stop func()) {
	done, joined := make(chan struct{}), make(chan struct{})
	idle := context.AfterFunc(ctx, func() {
		defer close(joined)
		again := time.NewTicker(interruptInterval)
		defer again.Stop()
		for {
			r.interrupt(base)
			select {
			case <-done:
				return
			case <-again.C:
			}
		}
	})
	return func() { // wait, so that no CLIENT UNBLOCK is sent after the connection is back in the pool
		close(done)
		if !idle() {
			<-joined
		}
	}
}

// interrupt ends the current blocking read with CLIENT UNBLOCK. If the server does not reply to that command, a failover may
// have happened, and interrupt closes the connection if it is private. Entries in a lost reply are recovered later; see
// fetcher.needsRecovery.
func (r *reader) interrupt(ctx context.Context) {
	r.mu.Lock()
	node, id := r.node, r.id
	r.mu.Unlock()
	if node != nil && id != 0 {
		ctx, cancel := context.WithTimeout(ctx, stopTimeout)
		defer cancel()
		err := node.ClientUnblock(ctx, id).Err() // if the server rejects the command, the read ends by its timeout
		if r.private && err != nil && !isServerError(err) {
			_ = node.Close()
		}
	}
}

// returnConn returns the connection to its pool.
func (r *reader) returnConn() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.conn != nil {
		_ = r.conn.Close() // the error is ignored: no writes are pending
	}
	r.conn, r.id = nil, 0
}

// close returns the connection to the client's pool, or closes it if it is private.
func (r *reader) close() {
	r.returnConn()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.private && r.node != nil {
		_ = r.node.Close()
	}
	r.server, r.node = nil, nil
}
