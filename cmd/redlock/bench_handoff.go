package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// A relay measures how fast one lock passes between clients.
type relay struct {
	name     string
	gap      *histogram // one for each hand-over
	failures failures
	last     atomic.Pointer[departure]
}

// A departure is when a client began to release the lock.
type departure struct {
	client int
	at     time.Time
}

// handOff measures clients with separate connections that compete for one lock.
func (b *bench) handOff(ctx context.Context, clients int) (result *benchHandOff, err error) {
	lockers := make([]*redlock.Locker, 0, clients)
	defer func() {
		for _, locker := range lockers {
			err = errors.Join(err, locker.Close())
		}
	}()
	for range clients {
		locker, err := b.open(ctx)
		if err != nil {
			return nil, err
		}
		lockers = append(lockers, locker)
	}
	r := &relay{name: b.prefix + "hand-off", gap: newHistogram()}
	perSecond := b.run(ctx, fmt.Sprintf("%d clients, one lock", clients), clients, r.gap, func(ctx context.Context, client int) {
		r.turn(ctx, lockers[client], client)
	})
	return &benchHandOff{
		Clients: clients, PerSecond: perSecond, HandOvers: r.gap.figures().Count,
		Failures: r.failures.count.Load(), Failure: r.failures.first, Gap: r.gap.figures(),
	}, nil
}

const (
	holdTime       = 2 * time.Millisecond // long enough for others to wait
	pauseTime      = 2 * time.Millisecond // so that the same client does not get the lock again at once
	releaseTimeout = time.Second          // for releases after the end of the measurement
)

// turn acquires and releases the lock once.
func (r *relay) turn(ctx context.Context, locker *redlock.Locker, client int) {
	lease, err := locker.Acquire(ctx, r.name)
	if err != nil {
		r.failures.failed(ctx, err)
		return
	}
	r.took(client, time.Now())
	pause(ctx, holdTime)
	r.leaves(client)
	end, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	if err := lease.Release(end); err != nil {
		r.failures.unreleased(ctx, err)
	}
	pause(ctx, pauseTime)
}

// took records that a client has acquired the lock. It counts as a hand-over if another client had it before.
func (r *relay) took(client int, at time.Time) {
	if last := r.last.Load(); last != nil && last.client != client {
		r.gap.record(at.Sub(last.at))
	}
}

func (r *relay) leaves(client int) { r.last.Store(&departure{client, time.Now()}) }
