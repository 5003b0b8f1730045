package gateway_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/auth"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway"
	"github.com/quorumlock/quorumlock/redlock/stampede"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// This file tests every kind of connection that the library opens with every way to log in and to dial. It is here
// because the gateway is the one package that imports all the others. The command's tests cover the logins of URLs.

const loginPassword = "s3cret"

// A loginServer is a Redis server that requires authentication.
type loginServer struct {
	*quorumtest.SecureServer
	socket string
	admin  *redis.Client
	tokens rotatingTokens
}

func newLoginServer(t *testing.T) *loginServer {
	t.Helper()
	s := &loginServer{socket: filepath.Join(t.TempDir(), "s"), tokens: rotatingTokens{user: "first"}}
	s.SecureServer = quorumtest.TLSServer(t, redisserver.WithConfig("--unixsocket", s.socket, "--tls-auth-clients", "yes"))
	s.admin = redis.NewClient(&redis.Options{Addr: s.Addr(), Password: loginPassword})
	t.Cleanup(func() { _ = s.admin.Close() })
	setup := redis.NewClient(&redis.Options{Addr: s.Addr()})
	defer setup.Close()
	for _, user := range []string{"first", "second", "default"} {
		testkit.Must(t, setup.Do(t.Context(), quorumtest.SetUser(user, "on", ">"+loginPassword, "~*", "&*", "+@all")...).Err())
	}
	return s
}

// rotatingTokens is a provider of credentials that change, in each of the forms that go-redis has.
type rotatingTokens struct {
	mu        sync.Mutex
	user      string
	listeners sync.Map
}

func (r *rotatingTokens) current() (user, password string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.user, loginPassword
}

func (r *rotatingTokens) Subscribe(l auth.CredentialsListener) (auth.Credentials, auth.UnsubscribeFunc, error) {
	r.listeners.Store(l, nil)
	return auth.NewBasicCredentials(r.current()), func() error { r.listeners.Delete(l); return nil }, nil
}

func (r *rotatingTokens) rotate() {
	r.mu.Lock()
	r.user = "second"
	r.mu.Unlock()
	for l := range r.listeners.Range {
		l.(auth.CredentialsListener).OnNext(auth.NewBasicCredentials(r.current()))
	}
}

// contextTokens is a streaming credentials provider that supports only SubscribeWithContext, not Subscribe.
type contextTokens struct{ tokens *rotatingTokens }

func (contextTokens) Subscribe(auth.CredentialsListener) (auth.Credentials, auth.UnsubscribeFunc, error) {
	return nil, nil, errors.New("call SubscribeWithContext")
}

func (c contextTokens) SubscribeWithContext(_ context.Context, l auth.CredentialsListener) (auth.Credentials, auth.UnsubscribeFunc, error) {
	return c.tokens.Subscribe(l)
}

// A tunnel connects to one fixed server, ignoring the requested address. It can be used as a Dialer or as a DialHook.
type tunnel struct {
	to    string
	delay time.Duration
}

func (d tunnel) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	select {
	case <-time.After(d.delay):
	case <-ctx.Done():
	}
	return new(net.Dialer).DialContext(ctx, "tcp", d.to)
}

func (d tunnel) DialHook(redis.DialHook) redis.DialHook             { return d.dial }
func (tunnel) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }
func (tunnel) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

// A loginMethod is one way to connect and authenticate. Its set function adds that to options that contain only the server's
// non-TLS address.
type loginMethod struct {
	set func(s *loginServer, o *redis.Options)
	// rotates is true if the credentials can change. pushes is true if the provider also sends new credentials to open
	// connections.
	rotates, pushes bool
	// dialHook is true if only a hook of the data client can dial. A Locker takes options, which have no hooks.
	dialHook bool
}

func loginMethods() map[string]loginMethod {
	type (
		server  = loginServer
		options = redis.Options
	)
	return map[string]loginMethod{
		"password":             {set: func(_ *server, o *options) { o.Password = loginPassword }},
		"user, RESP2 and DB 3": {set: func(_ *server, o *options) { o.Username, o.Password, o.Protocol, o.DB = "first", loginPassword, 2, 3 }},
		"Unix socket":          {set: func(s *server, o *options) { o.Addr, o.Password = s.socket, loginPassword }},
		"client certificate": {set: func(s *server, o *options) {
			o.Addr, o.Password, o.TLSConfig = s.TLSAddr, loginPassword, &tls.Config{RootCAs: s.Roots, Certificates: []tls.Certificate{s.Certificate}}
		}},
		"slow Dialer": {set: func(s *server, o *options) {
			o.Addr, o.Password, o.Dialer = "tunnel", loginPassword, tunnel{s.Addr(), 1200 * time.Millisecond}.dial
		}},
		"DialHook": {dialHook: true, set: func(_ *server, o *options) { o.Password = loginPassword }},
		"OnConnect": {rotates: true, set: func(s *server, o *options) {
			o.OnConnect = func(ctx context.Context, cn *redis.Conn) error {
				user, password := s.tokens.current()
				return cn.AuthACL(ctx, user, password).Err()
			}
		}},
		"CredentialsProvider": {rotates: true, set: func(s *server, o *options) { o.CredentialsProvider = s.tokens.current }},
		"CredentialsProviderContext": {rotates: true, set: func(s *server, o *options) {
			o.CredentialsProviderContext = func(context.Context) (string, string, error) {
				user, password := s.tokens.current()
				return user, password, nil
			}
		}},
		"StreamingCredentialsProvider": {rotates: true, pushes: true, set: func(s *server, o *options) { o.StreamingCredentialsProvider = &s.tokens }},
		"StreamingCredentialsProvider with a context, RESP2": {rotates: true, pushes: true, set: func(s *server, o *options) {
			o.StreamingCredentialsProvider, o.Protocol = contextTokens{&s.tokens}, 2
		}},
	}
}

// A loginEnv is a client application that uses one login method. A single server is both its lock node and its data server.
type loginEnv struct {
	*loginServer
	t       *testing.T
	options *redis.Options // taken from an existing client
	data    *redis.Client
}

func (e *loginEnv) locker() *redlock.Locker {
	l, err := redlock.New([]*redis.Options{e.options}, redlock.WithGuard(redlock.GuardOff))
	testkit.Must(e.t, err)
	e.t.Cleanup(func() { _ = l.Close() })
	return l
}

// connections returns the lines of CLIENT LIST that contain all words.
func (e *loginEnv) connections(words ...string) (lines []string) {
	for line := range strings.Lines(e.admin.ClientList(e.t.Context()).Val()) {
		matches := true
		for _, word := range words {
			matches = matches && strings.Contains(line, word)
		}
		if matches {
			lines = append(lines, line)
		}
	}
	return lines
}

// background runs work until the test ends.
func (e *loginEnv) background(work func(context.Context)) {
	var running sync.WaitGroup
	running.Go(func() { work(e.t.Context()) })
	e.t.Cleanup(running.Wait)
}

// A connectionType opens one kind of connection and keeps it open. works reports whether it does its job now.
type connectionType struct {
	open func(e *loginEnv) (works func() bool)
	// listed identifies the connection in CLIENT LIST. It is empty for connections that are not kept open.
	listed string
}

func connectionTypes() map[string]connectionType {
	return map[string]connectionType{
		"lock": {listed: "cmd=eval", open: func(e *loginEnv) func() bool {
			l := e.locker()
			return func() bool {
				return l.TryDo(e.t.Context(), "job", func(context.Context, *redlock.Lease) error { return nil }, redlock.WithTTL(time.Second)) == nil
			}
		}},
		"lock subscription": {listed: "flags=P", open: func(e *loginEnv) func() bool {
			l := e.locker()
			testkit.Must(e.t, e.data.Set(e.t.Context(), "job", "somebody", time.Hour).Err())
			e.background(func(ctx context.Context) { _, _ = l.Acquire(ctx, "job") })
			return func() bool { return len(e.admin.PubSubChannels(e.t.Context(), "redlock:*").Val()) > 0 }
		}},
		"operator's tools": {open: func(e *loginEnv) func() bool {
			l := e.locker()
			return func() bool {
				report, err := l.Check(e.t.Context(), redlock.WithCheckTime(0))
				return err == nil && report.Nodes[0].Version != "" && report.Worst() < redlock.Fault
			}
		}},
		"queue reader":       {listed: "flags=b", open: openQueueReader},
		"cache subscription": {listed: "flags=P", open: openCacheSubscription},
		"gateway":            {open: openGateway},
	}
}

func openQueueReader(e *loginEnv) func() bool {
	done := make(chan string, 100)
	consumer, err := taskqueue.NewConsumer(e.data, "mail", func(_ context.Context, task taskqueue.Task[string]) error {
		done <- task.ID
		return nil
	}, taskqueue.WithHooks(taskqueue.Hooks{Error: func(taskqueue.ErrorEvent) {}}))
	testkit.Must(e.t, err)
	producer, err := taskqueue.NewProducer[string](e.data, "mail")
	testkit.Must(e.t, err)
	e.background(func(ctx context.Context) { _ = consumer.Run(ctx) })
	var last string
	return func() bool {
		if last == "" && len(e.connections("flags=b")) > 0 {
			published, _ := producer.Publish(e.t.Context(), "hello") // on failure, the next poll publishes again
			last = published.ID
		}
		if len(done) == 0 || <-done != last {
			return false
		}
		last = ""
		return true
	}
}

func openCacheSubscription(e *loginEnv) func() bool {
	// The locks are in memory, so that the only subscription is that of the cache.
	locks := (&fleet{TB: e.t, clock: clock.System()}).withNodes()
	newCache := func() *stampede.Cache[string] {
		c, err := stampede.New[string](e.data, locks.locker(), stampede.WithLoadTimeout(time.Hour),
			stampede.WithHooks(stampede.Hooks{Error: func(stampede.ErrorEvent) {}}))
		testkit.Must(e.t, err)
		e.t.Cleanup(func() { _ = c.Close() })
		return c
	}
	load := func(ctx context.Context, _ *stampede.Load) (string, error) { <-ctx.Done(); return "", ctx.Err() }
	for _, c := range []*stampede.Cache[string]{newCache(), newCache()} { // one loads, and the other waits
		e.background(func(ctx context.Context) { _, _ = c.GetOrLoad(ctx, "k", load) })
	}
	return func() bool { return len(e.admin.PubSubChannels(e.t.Context(), "rl:*").Val()) > 0 }
}

func openGateway(e *loginEnv) func() bool {
	g, err := gateway.New(e.locker(), e.data)
	testkit.Must(e.t, err)
	listener, err := new(net.ListenConfig).Listen(e.t.Context(), "tcp", "127.0.0.1:0")
	testkit.Must(e.t, err)
	e.background(func(context.Context) { _ = g.Serve(listener) })
	c := redis.NewClient(&redis.Options{Addr: listener.Addr().String()})
	e.t.Cleanup(func() { _, _ = c.Close(), g.Close() })
	return func() bool {
		do(c, "TASK.CONSUME workers one tasks 1 10") // a blocking read uses a dedicated connection
		do(c, "TASK.PUBLISH tasks hello")
		return do(c, "LOCK.ACQUIRE job one 5000") == "1" && strings.Contains(do(c, "TASK.CONSUME workers one tasks 1 10"), "hello")
	}
}

func TestProveRedisAuthentication_EveryMethodWorksForEveryConnectionType(t *testing.T) {
	t.Parallel()
	for login, method := range loginMethods() {
		for kind, connection := range connectionTypes() {
			t.Run(fmt.Sprintf("%s/%s", login, kind), func(t *testing.T) {
				t.Parallel()
				e := newLoginEnv(t, method)
				works := connection.open(e)
				testkit.Eventually(t, "the connection works", works)
				if !method.rotates {
					return
				}
				e.tokens.rotate()
				if method.pushes && connection.listed != "" {
					testkit.Eventually(t, "the open connection has the new login", func() bool {
						return works() && len(e.connections(connection.listed, "user=second")) > 0
					})
				}
				testkit.Must(t, e.admin.Do(t.Context(), "ACL", "DELUSER", "first").Err()) // also closes the user's connections
				testkit.Eventually(t, "the connection works without the old user", works)
			})
		}
	}
}

func newLoginEnv(t *testing.T, method loginMethod) *loginEnv {
	t.Helper()
	e := &loginEnv{loginServer: newLoginServer(t), t: t}
	opts := &redis.Options{Addr: e.Addr()}
	method.set(e.loginServer, opts)
	plain := redis.NewClient(opts)
	e.options, e.data = plain.Options(), plain
	if method.dialHook {
		e.data = redis.NewClient(&redis.Options{Addr: filepath.Join(t.TempDir(), "none"), Password: loginPassword, DialerRetries: 1})
		e.data.AddHook(tunnel{to: e.Addr()})
	}
	t.Cleanup(func() { _, _ = plain.Close(), e.data.Close() })
	testkit.Must(t, e.data.Ping(t.Context()).Err())
	return e
}
