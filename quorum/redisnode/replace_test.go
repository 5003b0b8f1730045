package redisnode_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/auth"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// A movingName is a host name that a test points at one server or another. It counts the dials.
type movingName struct {
	addr  atomic.Value
	dials atomic.Int64
}

func (m *movingName) options(addr string) *redis.Options {
	m.addr.Store(addr)
	return &redis.Options{Addr: "primary:6379", Dialer: func(ctx context.Context, network, _ string) (net.Conn, error) {
		m.dials.Add(1)
		return new(net.Dialer).DialContext(ctx, network, m.addr.Load().(string))
	}}
}

// demotions maps each error code to the commands that make a server reject writes with that code. The commands leave the
// server's client connections open.
func demotions(primary string) map[string][][]any {
	host, port, _ := strings.Cut(primary, ":")
	return map[string][][]any{
		"READONLY":   {{"REPLICAOF", host, port}},
		"MASTERDOWN": {{"CONFIG", "SET", "replica-serve-stale-data", "no"}, {"REPLICAOF", host, port}},
		"NOREPLICAS": {{"CONFIG", "SET", "min-replicas-to-write", "1"}},
	}
}

func TestProveReconnect_FollowsHostNameToNewPrimary(t *testing.T) {
	t.Parallel()
	gone := quorumtest.RedisServer(t)
	testkit.Must(t, gone.Pause()) // a paused primary keeps its replicas from ever finishing their synchronization
	for code, commands := range demotions(gone.Addr()) {
		t.Run(code, func(t *testing.T) {
			servers := quorumtest.Fleet(t, 2)
			old, current := plainClient(t, &redis.Options{Addr: servers[0].Addr()}), plainClient(t, &redis.Options{Addr: servers[1].Addr()})
			var name movingName
			node := open(t, name.options(servers[0].Addr()))
			defer node.Announcements("key", "me", func(quorum.Announcement) {})()
			subscribed := func(c *redis.Client) bool { return len(c.PubSubChannels(t.Context(), "*").Val()) > 0 }
			testkit.Eventually(t, "the node has subscribed", func() bool { return subscribed(old) })
			wantVerdict(t, ask(t, node, patience, acquire("before")), quorum.Mine)

			for _, command := range commands {
				testkit.Must(t, old.Do(t.Context(), command...).Err())
			}
			name.addr.Store(servers[1].Addr())
			wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Failed)
			testkit.Eventually(t, "an acquire succeeds", func() bool { return ask(t, node, patience, withDeadline(acquire("key"))).Verdict == quorum.Mine })
			testkit.Eventually(t, "the subscription has moved", func() bool { return subscribed(current) })
		})
	}
}

func TestProveReconnect_BacksOffWhileServerRejectsWrites(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	testkit.Must(t, plainClient(t, &redis.Options{Addr: server.Addr()}).ConfigSet(t.Context(), "min-replicas-to-write", "1").Err())
	var name movingName
	node := open(t, name.options(server.Addr()))
	began := time.Now()
	for name.dials.Load() < 5 && time.Since(began) < time.Minute {
		wantError(t, ask(t, node, patience, acquire("key")), "NOREPLICAS", false, "")
	}
	if took := time.Since(began); took < 700*time.Millisecond || name.dials.Load() < 5 {
		t.Errorf("%d dials in %v, want 5 with backoffs of 100, 200 and 400 ms", name.dials.Load(), took)
	}
}

// After a minute without requests, the node reads the server's clock again before it sends the next request. If the server
// rejects the call that reads the clock, the requests queued behind that call fail with the server's error.
func TestClockRefresh_RejectionFailsQueuedRequests(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	admin := plainClient(t, &redis.Options{Addr: server.Addr()})
	testkit.Must(t, admin.Do(t.Context(), quorumtest.SetUser("locker", "on", ">s3cret", "~*", "+@all")...).Err())
	clk := clock.NewSkewed(clock.System())
	node, err := redisnode.New(&redis.Options{Addr: server.Addr(), Username: "locker", Password: "s3cret"}, clk)
	testkit.Must(t, err)
	defer node.Close()
	wantVerdict(t, ask(t, node, patience, acquire("before")), quorum.Mine)

	testkit.Must(t, admin.Do(t.Context(), "ACL", "SETUSER", "locker", "-eval", "-evalsha").Err())
	clk.Suspend(61 * time.Second)
	answer := ask(t, node, patience, acquire("key"))
	wantError(t, answer, "NOPERM", true, "evalsha")
	if !errors.Is(answer.Err, quorum.ErrUnsent) {
		t.Errorf("error %v does not say that the request was not sent", answer.Err)
	}
}

// echoingProvider is a streaming credentials provider. It sends the current credentials to each new listener at once, and
// sends every later change to all listeners.
type echoingProvider struct {
	mu        sync.Mutex
	user      string
	listeners map[auth.CredentialsListener]bool
}

func (p *echoingProvider) Subscribe(l auth.CredentialsListener) (auth.Credentials, auth.UnsubscribeFunc, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.listeners[l] = true
	l.OnNext(auth.NewBasicCredentials(p.user, "s3cret"))
	return auth.NewBasicCredentials(p.user, "s3cret"), func() error {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.listeners, l)
		return nil
	}, nil
}

func (p *echoingProvider) change(user string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.user = user
	for l := range p.listeners {
		l.OnNext(auth.NewBasicCredentials(user, "s3cret"))
	}
}

// When the credentials change, the old connection serves requests until the new connection is open. The old connection is
// then closed, even if requests keep arriving.
func TestCredentials_RotationDoesNotInterruptRequests(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	admin := plainClient(t, &redis.Options{Addr: server.Addr()})
	for _, user := range []string{"first", "second"} {
		testkit.Must(t, admin.Do(t.Context(), quorumtest.SetUser(user, "on", ">s3cret", "~*", "+@all")...).Err())
	}
	provider := &echoingProvider{user: "first", listeners: make(map[auth.CredentialsListener]bool)}
	var dials atomic.Int64
	slow := make(gate)
	node := open(t, &redis.Options{
		Addr: server.Addr(), StreamingCredentialsProvider: provider, DialTimeout: time.Minute,
		Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
			if dials.Add(1) > 1 {
				_ = slow.pass(ctx)
			}
			return new(net.Dialer).DialContext(ctx, network, addr)
		},
	})
	wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
	provider.change("first")
	wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
	if dials.Load() != 1 {
		t.Fatalf("%d dials although the credentials are the same", dials.Load())
	}

	provider.change("second")
	testkit.Eventually(t, "the node dials without a request", func() bool { return dials.Load() > 1 })
	wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
	var load sync.WaitGroup
	var done atomic.Bool
	for range 8 {
		load.Go(func() {
			for !done.Load() {
				if answer := ask(t, node, patience, acquire("key")); answer.Verdict != quorum.Mine {
					t.Errorf("during the change: %v", answer.Err)
					return
				}
			}
		})
	}
	defer load.Wait()
	defer done.Store(true)
	close(slow)
	testkit.Eventually(t, "the old connection is closed", func() bool { return !strings.Contains(admin.ClientList(t.Context()).Val(), "user=first") })
}

func TestRejectedLogin_LimitsReconnectRate(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	var name movingName
	opts := name.options(server.Addr())
	opts.Username, opts.Password = "locker", "s3cret"
	node := open(t, opts)
	const calls = 200
	for range calls {
		wantError(t, ask(t, node, patience, acquire("key")), "WRONGPASS", true, "")
	}
	if dials := name.dials.Load(); dials > calls/2 {
		t.Errorf("%d dials for %d calls, want at most half as many dials", dials, calls)
	}
	testkit.Must(t, plainClient(t, &redis.Options{Addr: server.Addr()}).Do(t.Context(), quorumtest.SetUser("locker", "on", ">s3cret", "~*", "+@all")...).Err())
	testkit.Eventually(t, "an acquire succeeds", func() bool { return ask(t, node, patience, acquire("key")).Verdict == quorum.Mine })
}

// Some NAT gateways silently drop connections after a timeout, so users set ConnMaxLifetime below that timeout. The node
// must not send a request on a connection that passed this age while it was idle.
func TestConnMaxLifetime_ExpiredIdleConnectionIsNotReused(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	var name movingName
	opts := name.options(server.Addr())
	opts.ConnMaxLifetime = 100 * time.Millisecond
	node := open(t, opts)
	wantVerdict(t, ask(t, node, patience, acquire("before")), quorum.Mine)
	other := quorumtest.RedisServer(t)
	name.addr.Store(other.Addr())
	<-time.After(2 * opts.ConnMaxLifetime)
	wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
	if plainClient(t, &redis.Options{Addr: other.Addr()}).Exists(t.Context(), "key").Val() != 1 {
		t.Error("the request was sent on the old connection")
	}
}
