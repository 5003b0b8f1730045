package lock

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// Redlock returns this project's lock on Redis servers. It uses the default settings except for opts, so renewal is on.
func Redlock(name, about string, opts ...redlock.Option) Subject {
	return ours{name: name, about: about, opts: opts}
}

// InMemory returns this project's lock on in-memory nodes that respond immediately. It shows the cost of the library
// itself, and of the maps in its nodes.
func InMemory(opts ...redlock.Option) Subject {
	return inMemory{ours{name: "redlock in memory", about: "the library on nodes in its own process: no network, no Redis", opts: opts}}
}

type ours struct {
	name, about string
	opts        []redlock.Option
}

func (s ours) Name() string  { return s.name }
func (s ours) About() string { return s.about }
func (ours) Fits(int) bool   { return true }

func (s ours) Open(ctx context.Context, site measure.Site) (Client, error) {
	return wrap(redlock.Open(ctx, measure.URLs(site.Addrs), s.options(site)...))
}

// OpenGroup implements [Replicated]. It ends the quarantine that the replica's first connection has started.
func (s ours) OpenGroup(ctx context.Context, site measure.Site) (Client, error) {
	l, err := redlock.Open(ctx, []string{"redis://" + site.Addrs[0] + "?replicas=1"}, s.options(site)...)
	if err != nil {
		return nil, err
	}
	if err := l.Bootstrap(ctx, redlock.Forced()); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return locker{l}, nil
}

func (s ours) options(site measure.Site) []redlock.Option {
	return append([]redlock.Option{redlock.WithTTL(site.TTL)}, s.opts...)
}

// inMemory is this project's lock without servers. Each client has its own nodes.
type inMemory struct{ ours }

func (inMemory) Host(_ context.Context, nodes int) (measure.Servers, error) {
	return noServers(nodes), nil
}

func (s inMemory) Open(_ context.Context, site measure.Site) (Client, error) {
	clk := clock.System()
	opts := append(s.options(site), redlock.WithClock(clk))
	return wrap(redlock.NewWithNodes(memnode.Cluster(len(site.Addrs), clk), opts...))
}

func wrap(l *redlock.Locker, err error) (Client, error) {
	if err != nil {
		return nil, err
	}
	return locker{l}, nil
}

type locker struct{ *redlock.Locker }

func (l locker) Acquire(ctx context.Context, name string) (Hold, error) {
	lease, err := l.Locker.Acquire(ctx, name)
	if err != nil {
		return nil, err
	}
	return lease, nil
}

// do is an operation that uses [redlock.Locker.Do].
func (l locker) do(ctx context.Context, name string, start time.Time) (acquired time.Duration, err error) {
	err = l.Do(ctx, name, func(context.Context, *redlock.Lease) error {
		acquired = time.Since(start)
		return nil
	})
	return acquired, err
}

// noServers stands in for the servers of that many in-memory nodes.
type noServers int

func (n noServers) Addrs() []string { return make([]string, n) }
func (noServers) Usage(context.Context) (measure.ServerUsage, error) {
	return measure.ServerUsage{}, nil
}
func (noServers) Close() error { return nil }
