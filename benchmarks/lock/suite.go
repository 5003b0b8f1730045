package lock

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// A Suite measures locks.
type Suite struct {
	Subjects []Subject
	Rounds   int
	TTL      time.Duration // of locks that are not held for long
	Tell     func(format string, args ...any)
}

// fitting returns the subjects that support that number of nodes.
func (s *Suite) fitting(nodes int) []Subject {
	return measure.Where(s.Subjects, func(subject Subject) bool { return subject.Fits(nodes) })
}

// An entrant is a subject with its servers and a client.
type entrant struct {
	Subject
	servers measure.Servers
	site    measure.Site
	client  Client
}

// with starts the servers for some subjects, which share those that are Redis, opens a client for each, and closes all of it
// after do.
func with[R any](ctx context.Context, nodes int, ttl time.Duration, subjects []Subject, do func([]entrant) (R, error)) (none R, err error) {
	var (
		entrants []entrant
		shared   measure.Servers
		started  measure.Closers
	)
	defer func() { err = errors.Join(err, started.Close()) }()
	for _, subject := range subjects {
		e := entrant{Subject: subject, servers: shared}
		hosts := measure.Is[Hoster](subject)
		if hosts || shared == nil {
			if e.servers, err = measure.Serve(ctx, subject, nodes); err != nil {
				return none, fmt.Errorf("servers of %s: %w", subject.Name(), err)
			}
			started.Add(e.servers.Close)
		}
		if !hosts {
			shared = e.servers
		}
		e.site = measure.Site{Addrs: e.servers.Addrs(), TTL: ttl}
		if e.client, err = subject.Open(ctx, e.site); err != nil {
			return none, fmt.Errorf("opening %s: %w", subject.Name(), err)
		}
		started.Add(e.client.Close)
		entrants = append(entrants, e)
	}
	return do(entrants)
}

// keys returns the number of keys on each server, or nothing if these are not Redis.
func (e entrant) keys(ctx context.Context) ([]int64, error) {
	fleet, _ := e.servers.(*measure.Fleet)
	return fleet.Keys(ctx)
}
