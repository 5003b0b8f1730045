package peers

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos"
	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/load"
	"github.com/quorumlock/quorumlock/chaos/servers"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// lockKinds are the locks that the chaos scenarios compare.
var lockKinds = []struct {
	name string
	open func(experiment.Member) (experiment.Lock, error)
}{
	{"redlock", experiment.Redlock()},
	{"redsync", openBusyRedsync},
	{"redsync with one try per call", openSingleTry},
}

// openBusyRedsync opens redsync with clients that are also used for other requests, as in a real service. So there are always
// idle connections, and an unlock does not have to wait for a new one.
func openBusyRedsync(m experiment.Member) (experiment.Lock, error) {
	lock, err := RedsyncLock(m)
	if err != nil {
		return nil, err
	}
	return busyRedsync{lock.(*redsyncLock)}, nil
}

type busyRedsync struct{ *redsyncLock }

// Acquire first fills the pool of each client with idle connections, as the other requests of a service would.
func (b busyRedsync) Acquire(ctx context.Context, name string, terms experiment.Terms) (experiment.Lease, error) {
	brief, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	var work sync.WaitGroup
	for _, c := range b.clients {
		work.Go(func() { fillPool(brief, c) })
	}
	work.Wait()
	return b.redsyncLock.Acquire(ctx, name, terms)
}

// fillPool opens connections until the client has 12 idle ones.
func fillPool(ctx context.Context, c *redis.Client) {
	const connections = 12
	var used []*redis.Conn
	for range connections - int(c.PoolStats().IdleConns) {
		used = append(used, c.Conn())
		used[len(used)-1].Ping(ctx) // opens a connection, which is in use until Close
	}
	for _, conn := range used {
		conn.Close()
	}
}

// openSingleTry is the control experiment for openBusyRedsync. Each try is a separate call, and so has its own owner value.
// Violations that occur only with openBusyRedsync are therefore caused by tries that share an owner value.
func openSingleTry(m experiment.Member) (experiment.Lock, error) {
	lock, err := openBusyRedsync(m)
	return singleTry{lock}, err
}

type singleTry struct{ experiment.Lock }

// Acquire pauses between two tries for as long as redsync does.
func (s singleTry) Acquire(ctx context.Context, name string, terms experiment.Terms) (experiment.Lease, error) {
	once := terms
	once.Wait = false
	return retry(ctx, terms, 50*time.Millisecond+rand.N(200*time.Millisecond), func() (experiment.Lease, error) {
		return s.Lock.Acquire(ctx, name, once)
	})
}

// retry calls try once or, with terms.Wait, until it succeeds or ctx is canceled.
func retry(ctx context.Context, terms experiment.Terms, pause time.Duration, try func() (experiment.Lease, error)) (experiment.Lease, error) {
	for {
		lease, err := try()
		if err == nil || !terms.Wait || ctx.Err() != nil {
			return lease, err
		}
		time.Sleep(pause)
	}
}

// contention returns a scenario in which clients wait for locks.
func contention(name, about string, d time.Duration) experiment.Scenario {
	return experiment.Scenario{
		Name: name, About: about,
		Nodes: 5,
		Load: experiment.Load{
			Clients: 4, Locks: []string{"a", "b", "c", "d", "e", "f"}, TTL: 2 * time.Second, Work: waitForAll,
		},
		For: d,
		Holds: slices.DeleteFunc(judge.Default(judge.Bounds{Nodes: 5, Lifetime: 2 * time.Second, Late: 2 * time.Second}),
			func(i experiment.Invariant) bool { return i.Name == judge.OnlyOwnersChangeKeys.Name }), // real servers do not report changes of keys
		Least: experiment.Coverage{Acquired: 1},
	}
}

// waitForAll competes for all locks concurrently, like a service with several tasks. The client therefore uses several
// connections, and a later request on one connection can overtake an earlier request on another.
func waitForAll(ctx context.Context, c *experiment.Client) {
	var all sync.WaitGroup
	for _, name := range c.Load().Locks {
		all.Go(func() {
			for c.Sleep(ctx, rand.N(20*time.Millisecond)) {
				holdOnce(ctx, c, name)
			}
		})
	}
	all.Wait()
}

// holdOnce acquires the lock, holds it for up to half its TTL while checking that the lease is valid, and releases it.
func holdOnce(ctx context.Context, c *experiment.Client, name string) {
	ttl := c.Load().TTL
	asking, cancel := context.WithTimeout(ctx, 2*ttl)
	held, err := c.Acquire(asking, name, experiment.Terms{TTL: ttl, Wait: true})
	cancel()
	if err != nil {
		return
	}
	const checks = 10
	for hold, check := rand.N(ttl/2), 0; check < checks && c.Sleep(ctx, hold/checks) && held.Observe(); check++ {
	}
	releasing, cancel := context.WithTimeout(context.WithoutCancel(ctx), ttl)
	defer cancel()
	_ = held.Release(releasing) // the result is recorded in the history that the checker reads
}

// lateRequests returns a scenario that periodically delays the requests of one client. The delay exceeds the timeout of
// a try, so the requests arrive after the client has already retried.
func lateRequests(d time.Duration) experiment.Scenario {
	s := contention("a burst of one client's requests is delayed until after its next try", "what one client sends within a moment arrives late, after its next try", d)
	ttl := s.Load.TTL
	for at, i := ttl/2, 0; at < d; at, i = at+ttl/2, i+1 {
		s.Schedule = append(s.Schedule, experiment.Fault{
			Kind: experiment.Delay, At: at, For: ttl / 10, By: ttl / 4,
			Nodes: []int{0, 1, 2, 3, 4}, Clients: []int{i % s.Load.Clients},
		})
	}
	return s
}

// mixedFaults returns a scenario with all kinds of faults.
func mixedFaults(seed uint64, d time.Duration) experiment.Scenario {
	s := contention("a minority of real servers at a time is killed, paused or partitioned, and clients are paused", "real servers die, stand still and are cut off, a minority at a time, and clients stand still", d)
	s.Schedule = servers.ProcessFaults(seed, s)
	return s
}

// runScenario runs the scenario on real servers and logs the report.
func runScenario(t *testing.T, s experiment.Scenario, seed uint64) judge.Report {
	t.Helper()
	testkit.NeedProgram(t, "redis-server")
	report, _, err := chaos.Run(t.Context(), s, servers.NewProcesses(seed), experiment.Settings{Seed: seed})
	testkit.Must(t, err)
	var text bytes.Buffer
	testkit.Must(t, report.WriteText(&text))
	t.Logf("\n%s", text.String())
	return report
}

// Without faults, every lock must satisfy all invariants. A violation here is a bug in our adapter, not in the library.
func TestChaosAdapters_KeepInvariantsWithoutFaults(t *testing.T) {
	for _, kind := range lockKinds {
		t.Run(kind.name, func(t *testing.T) {
			s := contention("calm", "no faults are injected", 3*time.Second)
			s.Load.Open, s.Calm = kind.open, time.Second
			s.Load.Work = load.Contend(load.LockUse{Wait: 0.5, Hold: 100 * time.Millisecond})
			if !runScenario(t, s, 1).OK() {
				t.Error("the report has violations, want none without faults")
			}
		})
	}
}

// The adapters present the locks of redsync and redislock as leases. A lease's context is canceled when the lease is
// released or expires, and Extend then reports which of the two happened.
func TestChaosAdapters_CancelLeaseOnReleaseOrExpiry(t *testing.T) {
	for name, tc := range map[string]struct {
		open           func(experiment.Member) (experiment.Lock, error)
		servers, votes int
	}{
		"redsync": {RedsyncLock, 5, 3}, "redislock": {RedislockLock, 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			var m experiment.Member
			if _, err := tc.open(m); err == nil {
				t.Error("opening the lock without servers succeeded, want an error")
			}
			for _, server := range quorumtest.LockNodes(t, tc.servers) {
				m.Redis = append(m.Redis, &redis.Options{Addr: server.Addr()})
			}
			lock, err := tc.open(m)
			testkit.Must(t, err)
			t.Cleanup(func() { lock.Close() })
			terms := experiment.Terms{TTL: time.Minute}
			lease, err := lock.Acquire(t.Context(), "job", terms)
			testkit.Must(t, err)
			if lease.Remaining() <= 0 || lease.Votes() != tc.votes || lease.Context().Err() != nil {
				t.Errorf("new lease: remaining %v, votes %d, context error %v; want a valid lease with a majority of the votes", lease.Remaining(), lease.Votes(), lease.Context().Err())
			}
			if _, err := lock.Acquire(t.Context(), "job", terms); err == nil {
				t.Error("Acquire() of a held lock succeeded, want an error")
			}
			if err := errors.Join(lease.Extend(t.Context()), lease.Release(t.Context())); err != nil {
				t.Error(err)
			}
			if lease.Remaining() != 0 || lease.Votes() != 0 || lease.Context().Err() == nil || !errors.Is(lease.Extend(t.Context()), errUnlocked) {
				t.Errorf("after release: remaining %v, votes %d, context error %v; want 0, 0, a canceled context, and errUnlocked from Extend", lease.Remaining(), lease.Votes(), lease.Context().Err())
			}
			next, err := lock.Acquire(t.Context(), "job", experiment.Terms{TTL: 200 * time.Millisecond, Wait: true})
			testkit.Must(t, err)
			<-next.Context().Done()
			if err := next.Extend(t.Context()); next.Remaining() != 0 || !errors.Is(err, errExpired) {
				t.Errorf("after expiry: remaining %v, Extend() = %v; want 0 and errExpired", next.Remaining(), err)
			}
			_ = next.Release(t.Context()) // the keys may or may not have expired already
		})
	}
}

// redsync and this project's lock run in the same fault scenarios, which takes about 7 minutes. Violations by redsync
// are only logged. Any violation by this project's lock fails the test.
func TestProveChaos_RedlockKeepsInvariantsAndRedsyncIsCompared(t *testing.T) {
	testkit.SkipUnlessFullRun(t)
	const seed, d = 42, time.Minute
	for _, s := range []experiment.Scenario{lateRequests(d), mixedFaults(seed, d)} {
		for _, kind := range lockKinds {
			t.Run(s.Name+"/"+kind.name, func(t *testing.T) {
				s.Load.Open = kind.open
				report := runScenario(t, s, seed)
				for _, v := range report.Verdicts {
					if v.Total > 0 {
						t.Logf("%s: %s was violated %d times in %d acquisitions", kind.name, v.Invariant, v.Total, report.Covered.Acquired)
					}
				}
				if kind.name == "redlock" && !report.OK() {
					t.Error("this project's lock violated an invariant, want no violations")
				}
			})
		}
	}
}
