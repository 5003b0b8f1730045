//go:build linux

package peers

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/load"
	"github.com/quorumlock/quorumlock/chaos/servers"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// Unmodified redsync and redis-py clients must keep the lock's invariants while lock servers and gateways are paused,
// killed and restarted, and replies are lost. Each client has its own gateway.
func TestGateway_OtherLibrariesKeepInvariantsUnderFaults(t *testing.T) {
	d, seed := 6*time.Second, uint64(1)
	if testkit.FullRun() {
		d, seed = time.Minute, rand.Uint64N(1000)
	}
	for name, open := range map[string]func(*redis.Options) (experiment.Lock, error){"redsync": openGatewayRedsync, "redis-py": openPython} {
		t.Run(name, func(t *testing.T) {
			const ttl = time.Second
			s := experiment.Scenario{
				Name: "libraries", About: "clients of " + name + " use gateways while both the gateways and the lock servers fail",
				Nodes: 3, For: d, Quarantine: 2 * ttl, Apart: ttl / 4,
				Load: experiment.Load{
					Clients: 4, Locks: []string{"a", "b"}, TTL: ttl, Open: throughGateway(open),
					Work: load.Contend(load.LockUse{Wait: 0.5, Hurry: 0.1, Whole: 0.2, Extend: 0.2, Abandon: 0.05, Watch: true}),
				},
				Prepare: func(ctx context.Context, servers []*redis.Options) error {
					locker, err := redlock.New(servers, redlock.WithTTL(gatewayMaxTTL), redlock.WithMaxTTL(gatewayMaxTTL))
					if err != nil {
						return err
					}
					return errors.Join(locker.Bootstrap(ctx), locker.Close())
				},
				Least: experiment.Coverage{Acquired: int(d / time.Second), Contended: 1},
			}
			s.Schedule = servers.ProcessFaults(seed, s)
			s.Holds = slices.DeleteFunc(
				judge.Default(judge.Bounds{Nodes: s.Nodes, Lifetime: gatewayMaxTTL, Late: 3 * time.Second, Idle: 10 * time.Second}),
				func(i experiment.Invariant) bool { return i.Name == judge.OnlyOwnersChangeKeys.Name }) // real servers do not report changes of keys
			if !runScenario(t, s, seed).OK() {
				t.Errorf("the report has violations, want none (seed %d)", seed)
			}
		})
	}
}

// gatewayMaxTTL is twice the clients' TTL, so that an extended lock stays within the limit.
const gatewayMaxTTL = 2 * time.Second

// throughGateway returns a function for [experiment.Load].Open. That function starts a gateway that fails at random times,
// and opens a lock whose client connects only to that gateway.
func throughGateway(open func(*redis.Options) (experiment.Lock, error)) func(experiment.Member) (experiment.Lock, error) {
	return func(m experiment.Member) (experiment.Lock, error) {
		d, err := newSharedListener()
		if err != nil {
			return nil, err
		}
		g := &failingGateway{servers: m.Redis, listener: d, end: make(chan struct{})}
		if err := g.start(); err != nil {
			return nil, err
		}
		proxy, err := faultproxy.Start(d.Addr().String(), uint64(m.Client))
		if err != nil {
			return nil, errors.Join(err, g.running.Close())
		}
		g.proxy = proxy
		lock, err := open(&redis.Options{Addr: proxy.Addr(), DB: 1})
		if err != nil {
			return nil, errors.Join(err, proxy.Close(), g.running.Close())
		}
		g.failing.Go(g.fail)
		return gatewayLock{lock, g}, nil
	}
}

// A failingGateway is a gateway that, at random times, is killed and replaced, stalls, or loses replies and connections.
type failingGateway struct {
	servers  []*redis.Options
	running  *runningGateway
	listener sharedListener
	proxy    *faultproxy.Proxy // between the client and the gateway
	failing  sync.WaitGroup
	end      chan struct{}
}

func (g *failingGateway) start() (err error) {
	silenceWarnings := redlock.WithHooks(redlock.Hooks{NodeDown: func(redlock.NodeEvent) {}, NodeQuarantined: func(redlock.QuarantinedEvent) {}})
	g.running, err = serveGateway(g.listener, g.servers, redlock.WithTTL(gatewayMaxTTL), redlock.WithMaxTTL(gatewayMaxTTL), silenceWarnings)
	return err
}

func (g *failingGateway) fail() {
	for {
		select {
		case <-time.After(100*time.Millisecond + rand.N(time.Second)):
		case <-g.end:
			return
		}
		switch rand.N(5) {
		case 0:
			_ = g.running.Close() // its locks remain on the servers
			if err := g.start(); err != nil {
				panic(err) // cannot happen: the first gateway started with the same settings
			}
		case 1:
			g.proxy.Stall(faultproxy.Both, rand.N(1500*time.Millisecond))
		case 2:
			g.proxy.Reset()
		default:
			g.proxy.DropReply(1, nil, faultproxy.ThenReset)
		}
	}
}

// A gatewayLock is another library's lock together with the gateway that it connects to.
type gatewayLock struct {
	experiment.Lock
	g *failingGateway
}

// Close stops injecting faults, and closes the client before its gateway.
func (l gatewayLock) Close() error {
	close(l.g.end)
	l.g.failing.Wait()
	return errors.Join(l.Lock.Close(), l.g.proxy.Close(), l.g.running.Close(), l.g.listener.TCPListener.Close())
}

// The adapters below measure a lease's TTL from before the request, because a busy machine may read the reply late. Package
// gateway tests, in virtual time, that clients may also measure the TTL from the reply.

// openGatewayRedsync opens redsync with the gateway as its only server.
func openGatewayRedsync(gateway *redis.Options) (experiment.Lock, error) {
	gateway.ContextTimeoutEnabled = true
	return gatewayRedsync{&redsyncLock{newRedsync([]*redis.Options{gateway})}}, nil
}

type gatewayRedsync struct{ *redsyncLock }

// Acquire returns a lease that is valid for the full TTL, measured from before the request.
func (l gatewayRedsync) Acquire(ctx context.Context, name string, terms experiment.Terms) (experiment.Lease, error) {
	return retry(ctx, terms, 10*time.Millisecond, func() (experiment.Lease, error) {
		mutex := l.locks.NewMutex(name, redsync.WithExpiry(terms.TTL), redsync.WithTimeoutFactor(0.5))
		asked := time.Now()
		if err := mutex.TryLockContext(ctx); err != nil {
			return nil, err
		}
		refresh := func(ctx context.Context) (time.Time, error) {
			asked := time.Now()
			return asked.Add(terms.TTL), redsyncHold{mutex}.Extend(ctx)
		}
		return newTimedLease(asked.Add(terms.TTL), 2, refresh, redsyncHold{mutex}.Release), nil
	})
}

// A pythonLock drives redis-py's lock in a Python child process.
type pythonLock struct {
	command *exec.Cmd
	in      io.WriteCloser
	mu      sync.Mutex // one call at a time
	out     *bufio.Reader
	locks   atomic.Int64
}

func openPython(gateway *redis.Options) (experiment.Lock, error) {
	l := &pythonLock{command: exec.CommandContext(context.Background(), "/usr/bin/python3", "testdata/redis_py.py", gateway.Addr)}
	l.command.Stderr = os.Stderr
	in, err1 := l.command.StdinPipe()
	out, err2 := l.command.StdoutPipe()
	if err := errors.Join(err1, err2, l.command.Start()); err != nil {
		return nil, err
	}
	l.in, l.out = in, bufio.NewReader(out)
	if line, err := l.out.ReadString('\n'); line != "ready\n" { // Python may take seconds to start
		return nil, errors.Join(fmt.Errorf("the redis-py process printed %q, want ready: %w", line, err), l.Close())
	}
	return l, nil
}

// call invokes a method of the numbered redis-py lock object, and returns the time just before the request.
func (l *pythonLock) call(method string, number int, name string, ttl time.Duration) (asked time.Time, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	asked = time.Now()
	if _, err := fmt.Fprintln(l.in, method, number, name, ttl.Seconds()); err != nil {
		return asked, err
	}
	reply, err := l.out.ReadString('\n')
	if err == nil && reply != "done\n" {
		err = errors.New(reply)
	}
	return asked, err
}

// Acquire returns a lease that is valid for the full TTL, measured from before the request.
func (l *pythonLock) Acquire(ctx context.Context, name string, terms experiment.Terms) (experiment.Lease, error) {
	return retry(ctx, terms, 10*time.Millisecond, func() (experiment.Lease, error) {
		number := int(l.locks.Add(1))
		at, err := l.call("acquire", number, name, terms.TTL)
		if err != nil {
			return nil, err
		}
		refresh := func(context.Context) (time.Time, error) {
			at, err := l.call("reacquire", number, name, terms.TTL)
			return at.Add(terms.TTL), err
		}
		release := func(context.Context) error { _, err := l.call("release", number, name, 0); return err }
		return newTimedLease(at.Add(terms.TTL), 2, refresh, release), nil
	})
}

// Close closes the input of the Python process, and waits for it to exit.
func (l *pythonLock) Close() error { return errors.Join(l.in.Close(), l.command.Wait()) }
