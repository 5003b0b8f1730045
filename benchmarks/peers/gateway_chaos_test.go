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
	"github.com/quorumlock/quorumlock/redlock"
)

// TestLibrariesThroughFailingGateways judges what unchanged clients of lock libraries live through while lock servers and
// gateways are frozen, killed and started again, and replies are lost. Each client has a gateway of its own.
func TestLibrariesThroughFailingGateways(t *testing.T) {
	d, seed := 6*time.Second, uint64(1)
	if os.Getenv("REDLOCK_PROVE") != "" {
		d, seed = time.Minute, rand.Uint64N(1000)
	}
	for name, open := range map[string]func(*redis.Options) (experiment.Lock, error){"redsync": openWholeRedsync, "redis-py": openPython} {
		t.Run(name, func(t *testing.T) {
			const ttl = time.Second
			s := experiment.Scenario{
				Name: "libraries", About: "clients of " + name + " use gateways that fail, on servers that do",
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
			if !run(t, s, seed).OK() {
				t.Errorf("the locks do not hold, seed %d", seed)
			}
		})
	}
}

// gatewayMaxTTL leaves room for a lock that was extended.
const gatewayMaxTTL = 2 * time.Second

// throughGateway returns a function for [experiment.Load].Open. It opens a lock whose client knows only a gateway, which fails now
// and then.
func throughGateway(open func(*redis.Options) (experiment.Lock, error)) func(experiment.Member) (experiment.Lock, error) {
	return func(m experiment.Member) (experiment.Lock, error) {
		d, err := openDoor()
		if err != nil {
			return nil, err
		}
		g := &failingGateway{servers: m.Redis, door: d, end: make(chan struct{})}
		if err := g.start(); err != nil {
			return nil, err
		}
		proxy, err := faultproxy.Start(d.Addr().String(), uint64(m.Client))
		if err != nil {
			return nil, errors.Join(err, g.site.Close())
		}
		g.proxy = proxy
		lock, err := open(&redis.Options{Addr: proxy.Addr(), DB: 1})
		if err != nil {
			return nil, errors.Join(err, proxy.Close(), g.site.Close())
		}
		g.failing.Go(g.fail)
		return gatewayLock{lock, g}, nil
	}
}

// A failingGateway is killed and replaced, freezes, and loses replies and connections.
type failingGateway struct {
	servers []*redis.Options
	site    *site
	door    door
	proxy   *faultproxy.Proxy // between the client and the gateway
	failing sync.WaitGroup
	end     chan struct{}
}

func (g *failingGateway) start() (err error) {
	faultsAreNoNews := redlock.WithHooks(redlock.Hooks{NodeDown: func(redlock.NodeEvent) {}, NodeQuarantined: func(redlock.QuarantinedEvent) {}})
	g.site, err = serveGateway(g.door, g.servers, redlock.WithTTL(gatewayMaxTTL), redlock.WithMaxTTL(gatewayMaxTTL), faultsAreNoNews)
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
			_ = g.site.Close() // its locks stay
			if err := g.start(); err != nil {
				panic(err) // the settings have worked before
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

// A gatewayLock is a lock of a library, with the gateway behind it.
type gatewayLock struct {
	experiment.Lock
	g *failingGateway
}

// Close ends the client before its gateway.
func (l gatewayLock) Close() error {
	close(l.g.end)
	l.g.failing.Wait()
	return errors.Join(l.Lock.Close(), l.g.proxy.Close(), l.g.site.Close(), l.g.door.TCPListener.Close())
}

// Leases count for their whole expiry from before the call, because this machine may be too busy to read a reply in time. That
// clients can count from the reply on is tested in package gateway, in virtual time.

// openWholeRedsync opens redsync.
func openWholeRedsync(gateway *redis.Options) (experiment.Lock, error) {
	gateway.ContextTimeoutEnabled = true
	return wholeRedsync{&redsyncLock{newRedsync([]*redis.Options{gateway})}}, nil
}

type wholeRedsync struct{ *redsyncLock }

// Acquire returns a lease.
func (l wholeRedsync) Acquire(ctx context.Context, name string, terms experiment.Terms) (experiment.Lease, error) {
	return repeat(ctx, terms, 10*time.Millisecond, func() (experiment.Lease, error) {
		mutex := l.locks.NewMutex(name, redsync.WithExpiry(terms.TTL), redsync.WithTimeoutFactor(0.5))
		asked := time.Now()
		if err := mutex.TryLockContext(ctx); err != nil {
			return nil, err
		}
		refresh := func(ctx context.Context) (time.Time, error) {
			asked := time.Now()
			return asked.Add(terms.TTL), redsyncHold{mutex}.Extend(ctx)
		}
		return newTimed(asked.Add(terms.TTL), 2, refresh, redsyncHold{mutex}.Release), nil
	})
}

// pythonLock uses redis-py in a process of its own.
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
		return nil, errors.Join(fmt.Errorf("redis-py says %q: %w", line, err), l.Close())
	}
	return l, nil
}

// call calls a method of the lock with that number, and returns when that began.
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

// Acquire returns a lease.
func (l *pythonLock) Acquire(ctx context.Context, name string, terms experiment.Terms) (experiment.Lease, error) {
	return repeat(ctx, terms, 10*time.Millisecond, func() (experiment.Lease, error) {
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
		return newTimed(at.Add(terms.TTL), 2, refresh, release), nil
	})
}

// Close ends the process.
func (l *pythonLock) Close() error { return errors.Join(l.in.Close(), l.command.Wait()) }
