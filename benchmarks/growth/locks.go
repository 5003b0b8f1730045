package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/benchmarks/internal/must"
	"github.com/quorumlock/quorumlock/redlock"
)

// acquireAll acquires the named locks, which must be free.
func (f *fixture) acquireAll(l *redlock.Locker, names []string) []*redlock.Lease {
	leases := make([]*redlock.Lease, len(names))
	each(len(names), 256, func(i int) { leases[i] = must.Get(l.Acquire(f.ctx, names[i])) })
	return leases
}

// releaseAll releases leases at the same moment. Every release must succeed.
func (f *fixture) releaseAll(leases []*redlock.Lease) {
	err := tryAll(len(leases), func(i int) error { return leases[i].Release(f.ctx) })
	f.want(err == nil, "releasing: %v", err)
}

func waitForNames(f *fixture, n int) {
	holder, waiter := f.locker(), f.locker()
	leases := f.acquireAll(holder, names(n))
	ctx, cancel := context.WithTimeout(f.ctx, 5*time.Minute)
	defer cancel()
	var waitErr error
	wait := inBackground(func() {
		waitErr = tryAll(n, func(i int) error {
			_, err := waiter.Acquire(ctx, leases[i].Name())
			return err
		})
	})
	f.await("all wait", func() bool { return waiter.Stats().Waiting == n })
	idle := f.cpu(f.locks)
	f.Time = took(func() {
		f.releaseAll(leases)
		wait()
	})
	f.Note = fmt.Sprintf("waiting uses %.0f %% of a core for %d servers", 100*idle.Seconds()/f.window.Seconds(), lockNodes)
	lost, missed := holder.Stats().Lost, waiter.Stats().MissedNoQuorum
	f.want(waitErr == nil, "waiting: %v", waitErr)
	f.want(lost+missed == 0, "%d leases lost, %d attempts without a quorum", lost, missed)
}

func contendAcrossProcesses(f *fixture, n int) {
	processes := make([]*redlock.Locker, n)
	for i := range processes {
		processes[i] = f.locker()
	}
	f.measureHandovers(f.locker(), processes, n)
}

func contendInOneProcess(f *fixture, n int) {
	process := f.locker()
	f.measureHandovers(process, []*redlock.Locker{process}, n)
}

// measureHandovers makes n callers, spread over processes, wait for a lock that first holds. It measures the time from the
// release until every caller has held the lock once.
func (f *fixture) measureHandovers(first *redlock.Locker, processes []*redlock.Locker, n int) {
	lease := must.Get(first.Acquire(f.ctx, "one"))
	wait := inBackground(func() {
		each(n, n, func(i int) { must.Do(must.Get(processes[i%len(processes)].Acquire(f.ctx, "one")).Release(f.ctx)) })
	})
	f.await("all wait", func() bool {
		waiting := 0
		for _, l := range processes {
			waiting += l.Stats().Waiting
		}
		return waiting == n
	})
	f.pause(f.window / 10)
	f.Time = took(func() { must.Do(lease.Release(f.ctx)); wait() })
}

func releaseAtOnce(f *fixture, n int) {
	leases := f.acquireAll(f.locker(), names(n))
	f.Time = took(func() { f.releaseAll(leases) })
}

func holdLeases(f *fixture, n int) {
	l := f.locker()
	f.acquireAll(l, names(n))
	f.Time = f.cpu(f.locks)
	f.want(l.Stats().Lost == 0, "%d leases lost", l.Stats().Lost)
}

func useOnce(f *fixture, n int) {
	server := own(f, redis.NewClient(&redis.Options{Addr: f.locks.Addrs()[0]}))
	l := f.locker(redlock.WithMaxTTL(10 * time.Minute))
	used := func() int64 {
		memory := must.Get(server.InfoMap(f.ctx, "memory").Result())["Memory"]
		bytes, err := strconv.ParseInt(memory["used_memory_dataset"], 10, 64)
		f.want(err == nil, "the server does not tell its memory")
		return bytes
	}
	before := used()
	each(n, 256, func(i int) { must.Do(must.Get(l.Acquire(f.ctx, fmt.Sprint("name-", i))).Release(f.ctx)) })
	f.Bytes = used() - before
}
