package bench

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock"
)

// A handOffMeter measures how fast one lock passes between clients.
type handOffMeter struct {
	name string
	// gap has one sample per hand-over: the time from one client's release to another client's acquisition.
	gap      *latencyRecorder
	failures failureCounter
	last     atomic.Pointer[releaseRecord]
}

// A releaseRecord says which client last began to release the lock, and when.
type releaseRecord struct {
	client int
	at     time.Time
}

// handOff measures clients with separate connections that compete for one lock.
func (b *bench) handOff(ctx context.Context, clients int) (result *handOffResult, err error) {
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
	r := &handOffMeter{name: b.prefix + "hand-off", gap: newLatencyRecorder()}
	perSecond := b.run(ctx, fmt.Sprintf("%d clients, one lock", clients), clients, r.gap, func(ctx context.Context, client int) {
		r.cycle(ctx, lockers[client], client)
	})
	for _, locker := range lockers {
		b.noteUnavailable(locker)
	}
	return &handOffResult{
		Clients: clients, PerSecond: perSecond, HandOvers: r.gap.summary().Count,
		Failures: r.failures.count.Load(), Failure: r.failures.first, Gap: r.gap.summary(),
	}, nil
}

const (
	holdTime       = 2 * time.Millisecond // how long a client holds the lock: long enough for the other clients to queue up
	yieldTime      = 2 * time.Millisecond // the sleep after a release, so that the same client does not reacquire at once
	releaseTimeout = time.Second          // limits a release, which may outlast the measurement
)

// cycle acquires and releases the lock once.
func (r *handOffMeter) cycle(ctx context.Context, locker *redlock.Locker, client int) {
	lease, err := locker.Acquire(ctx, r.name)
	if err != nil {
		r.failures.addUnlessDone(ctx, err)
		return
	}
	r.recordAcquire(client, time.Now())
	_ = clock.Sleep(ctx, holdTime)
	r.recordRelease(client)
	end, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	if err := lease.Release(end); err != nil {
		r.failures.add(ctx, err)
	}
	_ = clock.Sleep(ctx, yieldTime)
}

// recordAcquire records that a client has acquired the lock. It counts as a hand-over if the previous holder was another
// client.
func (r *handOffMeter) recordAcquire(client int, at time.Time) {
	if last := r.last.Load(); last != nil && last.client != client {
		r.gap.record(at.Sub(last.at))
	}
}

func (r *handOffMeter) recordRelease(client int) { r.last.Store(&releaseRecord{client, time.Now()}) }
