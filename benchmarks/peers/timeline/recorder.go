package main

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/internal/timeline"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/clock"
)

// A recorder runs the clients of both libraries, and collects their events and those of the servers.
type recorder struct {
	target target
	start  time.Time
	mu     sync.Mutex
	timeline.Recording
}

// A role says when a client asks for the lock, and how long it works unless it loses the lock.
type role struct {
	client string
	ready  <-chan struct{}
	work   time.Duration
}

// record runs fault, and for each role one client of each library.
func record(ctx context.Context, to target, fault func(*recorder) error, roles ...role) (timeline.Recording, error) {
	if err := bootstrap(ctx, to); err != nil {
		return timeline.Recording{}, err
	}
	r := &recorder{target: to, Recording: timeline.Recording{Machine: measure.ThisMachine(ctx), TTL: ttl.Seconds()}, start: time.Now()}
	actors := []func() error{func() error { return fault(r) }}
	for library, do := range map[string]withLock{timeline.Redsync: withRedsync, timeline.Quorumlock: withQuorumlock} {
		for _, role := range roles {
			actors = append(actors, func() error { return r.runClient(ctx, library, do, role) })
		}
	}
	err := errors.Join(measure.Together(len(actors), func(i int) error { return actors[i]() })...)
	return r.Recording, errors.Join(err, ctx.Err())
}

func (r *recorder) note(library, client string, kind timeline.Kind) {
	r.mu.Lock()
	defer r.mu.Unlock()
	at := math.Round(time.Since(r.start).Seconds()*1000) / 1000
	r.Events = append(r.Events, timeline.Event{At: at, Library: library, Client: client, Kind: kind})
}

// runClient acquires the lock once.
func (r *recorder) runClient(ctx context.Context, library string, do withLock, role role) error {
	select {
	case <-role.ready:
	case <-ctx.Done():
		return nil // record reports it
	}
	r.note(library, role.client, timeline.Waiting)
	return do(ctx, r.target, func(held context.Context) {
		r.note(library, role.client, timeline.Acquired)
		if sleep(held, role.work) {
			r.note(library, role.client, timeline.Released)
		} else {
			r.note(library, role.client, timeline.Lost)
		}
	})
}

// sleep waits for d, and reports whether ctx lasted that long.
func sleep(ctx context.Context, d time.Duration) bool { return clock.Sleep(ctx, d) == nil }
