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

// useOnce measures the token counters that names leave behind.
func useOnce(f *fixture, n int) {
	server := own(f, redis.NewClient(&redis.Options{Addr: f.locks.Addrs()[0]}))
	info := func(section, field string) int64 {
		return must.Get(strconv.ParseInt(must.Get(server.InfoMap(f.ctx, section).Result())[section][field], 10, 64))
	}
	// Connection buffers vary by more than the memory that 1,000 names use, so memory is read after the Locker has closed.
	memoryAfter := func(names []string) int64 {
		others := info("Clients", "connected_clients")
		l := f.locker()
		each(len(names), 256, func(i int) { must.Do(must.Get(l.Acquire(f.ctx, names[i])).Release(f.ctx)) })
		must.Do(l.Close())
		f.await("the Locker's connections are closed", func() bool { return info("Clients", "connected_clients") <= others })
		return info("Memory", "used_memory")
	}
	before := memoryAfter([]string{"loads the scripts"})
	elapsed := took(func() { f.Bytes = memoryAfter(names(n)) - before })
	f.want(f.short || elapsed < 2*redlock.DefaultMaxTTL, "the measurement took %v, so counters have expired meanwhile", elapsed)
	f.want(f.short || f.Bytes > 0, "the server's memory changed by %d bytes", f.Bytes)
}
