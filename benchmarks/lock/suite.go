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

// An openSubject is a subject with its running servers and an open client.
type openSubject struct {
	Subject
	servers measure.Servers
	site    measure.Site
	client  Client
}

// with starts the servers and opens a client for each subject, calls do, and closes everything. Subjects that run on Redis
// share one set of servers.
func with[R any](ctx context.Context, nodes int, ttl time.Duration, subjects []Subject, do func([]openSubject) (R, error)) (none R, err error) {
	var (
		opened  []openSubject
		shared  measure.Servers
		started measure.Closers
	)
	defer func() { err = errors.Join(err, started.Close()) }()
	for _, subject := range subjects {
		e := openSubject{Subject: subject, servers: shared}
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
		opened = append(opened, e)
	}
	return do(opened)
}

// keys returns the number of keys on each server, or nothing if these are not Redis.
func (e openSubject) keys(ctx context.Context) ([]int64, error) {
	fleet, _ := e.servers.(*measure.Fleet)
	return fleet.Keys(ctx)
}
