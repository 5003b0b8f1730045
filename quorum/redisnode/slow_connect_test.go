package redisnode_test

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A gate blocks one step of connection setup until the channel is closed.
type gate chan struct{}

func (g gate) pass(ctx context.Context) error {
	select {
	case <-g:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// slowSteps has one entry for each step of connection setup. The key is the step's name in error messages. The value returns
// options under which that step blocks until the gate is closed.
func slowSteps(t *testing.T) map[string]func(gate) *redis.Options {
	t.Helper()
	server := quorumtest.TLSServer(t)
	held := func(g gate, upstream string) string {
		return quorumtest.SlowRelay(t, upstream, func(ctx context.Context) { _ = g.pass(ctx) })
	}
	return map[string]func(gate) *redis.Options{
		"the Dialer": func(g gate) *redis.Options {
			return &redis.Options{Addr: server.Addr(), Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
				if err := g.pass(ctx); err != nil {
					return nil, err
				}
				return new(net.Dialer).DialContext(ctx, network, addr)
			}}
		},
		"the name lookup": func(g gate) *redis.Options {
			// The resolver reaches no name server. The Dialer falls back to an address when the lookup has failed.
			resolver := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
				return nil, errors.Join(g.pass(t.Context()), errors.New("no name server"))
			}}
			return &redis.Options{Addr: "redis.invalid:1", Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
				_, _ = (&net.Dialer{Resolver: resolver}).DialContext(ctx, network, addr)
				if ctx.Err() != nil {
					return nil, ctx.Err()
				}
				return new(net.Dialer).DialContext(ctx, network, server.Addr())
			}}
		},
		// The handshake runs inside the default Dialer, which go-redis fills in.
		"the TLS handshake": func(g gate) *redis.Options {
			return initialised(t, &redis.Options{Addr: held(g, server.TLSAddr), TLSConfig: &tls.Config{RootCAs: server.Roots}})
		},
		"getting the credentials": func(g gate) *redis.Options {
			return &redis.Options{Addr: server.Addr(), CredentialsProviderContext: func(ctx context.Context) (string, string, error) {
				return "", "", g.pass(ctx)
			}}
		},
		"the first request to Redis": func(g gate) *redis.Options { return &redis.Options{Addr: held(g, server.Addr())} },
		"OnConnect": func(g gate) *redis.Options {
			return &redis.Options{Addr: server.Addr(), OnConnect: func(ctx context.Context, _ *redis.Conn) error { return g.pass(ctx) }}
		},
	}
}

func TestConnect_ErrorNamesSlowStepWhileConnectingContinues(t *testing.T) {
	t.Parallel()
	for step, options := range slowSteps(t) {
		t.Run(step, func(t *testing.T) {
			g := make(gate)
			opts := options(g)
			opts.DialTimeout = time.Minute
			node := open(t, opts)
			var err error
			testkit.Eventually(t, "an error names the step", func() bool {
				err = ask(t, node, 20*time.Millisecond, acquire("slow")).Err
				return strings.Contains(err.Error(), step+" has not finished")
			})
			if !strings.Contains(err.Error(), "DialTimeout is 1m0s") || strings.Contains(err.Error(), "redis://") {
				t.Errorf("error %q, want the limit in it, and no advice about TLS", err)
			}
			close(g)
			wantVerdict(t, ask(t, node, patience, acquire("slow")), quorum.Mine)
		})
	}
}

func TestProveDialTimeout_ErrorNamesSlowStep(t *testing.T) {
	t.Parallel()
	steps := slowSteps(t)
	for _, step := range []string{"the Dialer", "the name lookup", "the TLS handshake"} {
		t.Run(step, func(t *testing.T) {
			t.Parallel()
			opts := steps[step](make(gate))
			opts.DialTimeout = time.Second
			wantError(t, ask(t, open(t, opts), patience, acquire("slow")), "", false, step+" did not finish within the DialTimeout of 1s")
		})
	}
}

// Each dial takes 5.5s, which is longer than any request's timeout. While a dial is pending, the node starts extra dials,
// whose time limit is also shorter than 5.5s. Only the first dial gets the full DialTimeout, so the node must let that dial
// finish.
func TestProveDial_SlowDialSucceedsIfDialTimeoutAllowsIt(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	node := open(t, &redis.Options{Addr: server.Addr(), DialTimeout: time.Minute, Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
		select {
		case <-time.After(5500 * time.Millisecond):
		case <-ctx.Done():
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}})
	testkit.Eventually(t, "an acquire succeeds", func() bool { return ask(t, node, 200*time.Millisecond, acquire("key")).Verdict == quorum.Mine })
}

// Dials that hang for their long DialTimeout do not keep the node from connecting once the network is back.
func TestProveDial_HangingDialsDoNotBlockNewOnes(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	var dials, running, most atomic.Int64
	node := open(t, &redis.Options{Addr: server.Addr(), DialTimeout: time.Hour, Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
		most.Store(max(most.Load(), running.Add(1)))
		defer running.Add(-1)
		if dials.Add(1) <= 6 {
			<-ctx.Done()
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}})
	testkit.Eventually(t, "an acquire succeeds", func() bool { return ask(t, node, 200*time.Millisecond, acquire("key")).Verdict == quorum.Mine })
	testkit.Eventually(t, "the other dials have ended", func() bool { return running.Load() == 0 })
	if most.Load() > 5 {
		t.Errorf("%d dials ran at once, want at most 4 and one that was just canceled", most.Load())
	}
}

func TestDial_OpensConnectionInAdvance(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	var dials atomic.Int64
	node := open(t, &redis.Options{Addr: server.Addr(), DialTimeout: time.Minute, Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
		if dials.Add(1) > 1 {
			return nil, errors.New("a second dial")
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}})
	testkit.Must(t, node.Dial(t.Context()))
	wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
	if _, is := errors.AsType[*quorum.NodeError](node.Dial(t.Context())); !is {
		t.Error("a failed Dial returns no NodeError")
	}
}
