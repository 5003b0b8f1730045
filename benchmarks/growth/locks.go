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

// acquireAll returns leases on names, which nobody else has.
func (s *stage) acquireAll(l *redlock.Locker, names []string) []*redlock.Lease {
	leases := make([]*redlock.Lease, len(names))
	each(len(names), 256, func(i int) { leases[i] = must.Get(l.Acquire(s.ctx, names[i])) })
	return leases
}

// releaseAll releases leases at the same moment, and returns how many releases failed.
func (s *stage) releaseAll(leases []*redlock.Lease) int64 {
	return failures(len(leases), func(i int) error { return leases[i].Release(s.ctx) })
}

func waitForNames(s *stage, n int) {
	holder, waiter := s.locker(), s.locker()
	leases := s.acquireAll(holder, names(n))
	ctx, cancel := context.WithTimeout(s.ctx, 5*time.Minute)
	defer cancel()
	var notGot int64
	wait := meanwhile(func() {
		notGot = failures(n, func(i int) error {
			_, err := waiter.Acquire(ctx, leases[i].Name())
			return err
		})
	})
	s.await("all wait", func() bool { return waiter.Stats().Waiting == n })
	idle, failed := s.cpu(s.locks), int64(0)
	s.Time = took(func() {
		failed = s.releaseAll(leases)
		wait()
	})
	s.Note = fmt.Sprintf("waiting uses %.0f %% of a core for %d servers", 100*idle.Seconds()/s.window.Seconds(), lockNodes)
	lost, missed := holder.Stats().Lost, waiter.Stats().MissedNoQuorum
	s.want(lost+missed == 0 && failed == 0 && notGot == 0,
		"%d leases lost, %d attempts without a quorum, %d releases failed, %d names got", lost, missed, failed, int64(n)-notGot)
}

func takeTurns(s *stage, n int) {
	processes := make([]*redlock.Locker, n)
	for i := range processes {
		processes[i] = s.locker()
	}
	s.turns(s.locker(), processes, n)
}

func takeTurnsInside(s *stage, n int) {
	process := s.locker()
	s.turns(process, []*redlock.Locker{process}, n)
}

// turns measures how long it takes until n callers in some processes have had the lock once, after the first one has released it.
func (s *stage) turns(first *redlock.Locker, processes []*redlock.Locker, n int) {
	lease := must.Get(first.Acquire(s.ctx, "one"))
	wait := meanwhile(func() {
		each(n, n, func(i int) { must.Do(must.Get(processes[i%len(processes)].Acquire(s.ctx, "one")).Release(s.ctx)) })
	})
	s.await("all wait", func() bool {
		waiting := 0
		for _, l := range processes {
			waiting += l.Stats().Waiting
		}
		return waiting == n
	})
	s.pause(s.window / 10)
	s.Time = took(func() { must.Do(lease.Release(s.ctx)); wait() })
}

func releaseAtOnce(s *stage, n int) {
	leases := s.acquireAll(s.locker(), names(n))
	failed := int64(0)
	s.Time = took(func() { failed = s.releaseAll(leases) })
	s.want(failed == 0, "%d releases failed", failed)
}

func holdLeases(s *stage, n int) {
	l := s.locker()
	s.acquireAll(l, names(n))
	s.Time = s.cpu(s.locks)
	s.want(l.Stats().Lost == 0, "%d leases lost", l.Stats().Lost)
}

func useOnce(s *stage, n int) {
	server := own(s, redis.NewClient(&redis.Options{Addr: s.locks.Addrs()[0]}))
	l := s.locker(redlock.WithMaxTTL(10 * time.Minute))
	used := func() int64 {
		memory := must.Get(server.InfoMap(s.ctx, "memory").Result())["Memory"]
		bytes, err := strconv.ParseInt(memory["used_memory_dataset"], 10, 64)
		s.want(err == nil, "the server does not tell its memory")
		return bytes
	}
	before := used()
	each(n, 256, func(i int) { must.Do(must.Get(l.Acquire(s.ctx, fmt.Sprint("name-", i))).Release(s.ctx)) })
	s.Bytes = used() - before
}
