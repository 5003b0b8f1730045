package peers

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"os/exec"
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
)

// kinds are the locks that run in the same scenarios.
var kinds = []struct {
	name string
	open func(experiment.Member) (experiment.Lock, error)
}{
	{"redlock", experiment.Redlock()},
	{"redsync", openBusy},
	{"redsync one by one", openSingle},
}

// openBusy opens redsync with clients that are also used for other requests, as in a real service. So there are always
// idle connections, and an unlock does not have to wait for a new one.
func openBusy(m experiment.Member) (experiment.Lock, error) {
	lock, err := RedsyncLock(m)
	if err != nil {
		return nil, err
	}
	return busy{lock.(*redsyncLock)}, nil
}

type busy struct{ *redsyncLock }

// Acquire first makes other requests.
func (b busy) Acquire(ctx context.Context, name string, terms experiment.Terms) (experiment.Lease, error) {
	brief, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	var work sync.WaitGroup
	for _, c := range b.clients {
		work.Go(func() { spread(brief, c) })
	}
	work.Wait()
	return b.redsyncLock.Acquire(ctx, name, terms)
}

// spread opens connections until a dozen are idle.
func spread(ctx context.Context, c *redis.Client) {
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

// openSingle is a control for openBusy. Each try is a separate call, and so has its own owner value. Violations that
// only occur with openBusy are caused by tries of one call that share a value.
func openSingle(m experiment.Member) (experiment.Lock, error) {
	lock, err := openBusy(m)
	return single{lock}, err
}

type single struct{ experiment.Lock }

// Acquire pauses between two tries for as long as redsync does.
func (s single) Acquire(ctx context.Context, name string, terms experiment.Terms) (experiment.Lease, error) {
	once := terms
	once.Wait = false
	return repeat(ctx, terms, 50*time.Millisecond+rand.N(200*time.Millisecond), func() (experiment.Lease, error) {
		return s.Lock.Acquire(ctx, name, once)
	})
}

// repeat tries to acquire a lock once or, with terms.Wait, again and again until ctx ends.
func repeat(ctx context.Context, terms experiment.Terms, pause time.Duration, try func() (experiment.Lease, error)) (experiment.Lease, error) {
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

// waitForAll waits for all locks at the same time, like a service with several tasks. So it uses several connections, and a
// later request on one can overtake an earlier one on another.
func waitForAll(ctx context.Context, c *experiment.Client) {
	var all sync.WaitGroup
	for _, name := range c.Load().Locks {
		all.Go(func() {
			for c.Sleep(ctx, rand.N(20*time.Millisecond)) {
				visit(ctx, c, name)
			}
		})
	}
	all.Wait()
}

// visit holds the lock for up to half its TTL.
func visit(ctx context.Context, c *experiment.Client, name string) {
	ttl := c.Load().TTL
	asking, cancel := context.WithTimeout(ctx, 2*ttl)
	held, err := c.Acquire(asking, name, experiment.Terms{TTL: ttl, Wait: true})
	cancel()
	if err != nil {
		return
	}
	const looks = 10
	for hold, look := rand.N(ttl/2), 0; look < looks && c.Sleep(ctx, hold/looks) && held.Observe(); look++ {
	}
	releasing, cancel := context.WithTimeout(context.WithoutCancel(ctx), ttl)
	defer cancel()
	_ = held.Release(releasing) // the history has the result
}

// lateRequests returns a scenario in which the requests of one client are delayed from time to time. They take longer
// than a try, and arrive after the client has tried again.
func lateRequests(d time.Duration) experiment.Scenario {
	s := contention("late-requests", "what one client sends within a moment arrives late, after its next try", d)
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
	s := contention("mixed", "real servers die, stand still and are cut off, a minority at a time, and clients stand still", d)
	s.Schedule = servers.ProcessFaults(seed, s)
	return s
}

// run runs the scenario on real servers and logs the report.
func run(t *testing.T, s experiment.Scenario, seed uint64) judge.Report {
	t.Helper()
	if _, err := exec.LookPath("redis-server"); err != nil && os.Getenv("CI") != "true" {
		t.Skipf("this test needs redis-server: %v", err)
	}
	report, _, err := chaos.Run(t.Context(), s, servers.NewProcesses(seed), experiment.Settings{Seed: seed})
	must(t, err)
	var text bytes.Buffer
	must(t, report.WriteText(&text))
	t.Logf("\n%s", text.String())
	return report
}

// Without faults, every lock must work. Otherwise the adapter is wrong, and not the library.
func TestAdaptersWithoutFaults(t *testing.T) {
	for _, kind := range kinds {
		t.Run(kind.name, func(t *testing.T) {
			s := contention("calm", "nothing goes wrong", 3*time.Second)
			s.Load.Open, s.Calm = kind.open, time.Second
			s.Load.Work = load.Contend(load.LockUse{Wait: 0.5, Hold: 100 * time.Millisecond})
			if !run(t, s, 1).OK() {
				t.Error("the lock does not hold")
			}
		})
	}
}

// A lease of another library ends its context exactly once, whether it is released or expires.
func TestLeasesOfOtherLibraries(t *testing.T) {
	for name, tc := range map[string]struct {
		open           func(experiment.Member) (experiment.Lock, error)
		servers, votes int
	}{
		"redsync": {RedsyncLock, 5, 3}, "redislock": {RedislockLock, 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			var m experiment.Member
			if _, err := tc.open(m); err == nil {
				t.Error("it opened without a server")
			}
			for _, server := range quorumtest.LockNodes(t, tc.servers) {
				m.Redis = append(m.Redis, &redis.Options{Addr: server.Addr()})
			}
			lock, err := tc.open(m)
			must(t, err)
			t.Cleanup(func() { lock.Close() })
			terms := experiment.Terms{TTL: time.Minute}
			lease, err := lock.Acquire(t.Context(), "job", terms)
			must(t, err)
			if lease.Remaining() <= 0 || lease.Votes() != tc.votes || lease.Context().Err() != nil {
				t.Errorf("remaining %v, votes %d, context %v", lease.Remaining(), lease.Votes(), lease.Context().Err())
			}
			if _, err := lock.Acquire(t.Context(), "job", terms); err == nil {
				t.Error("it is acquired twice")
			}
			if err := errors.Join(lease.Extend(t.Context()), lease.Release(t.Context())); err != nil {
				t.Error(err)
			}
			if lease.Remaining() != 0 || lease.Votes() != 0 || lease.Context().Err() == nil || !errors.Is(lease.Extend(t.Context()), errUnlocked) {
				t.Errorf("after release: remaining %v, votes %d, context %v", lease.Remaining(), lease.Votes(), lease.Context().Err())
			}
			next, err := lock.Acquire(t.Context(), "job", experiment.Terms{TTL: 200 * time.Millisecond, Wait: true})
			must(t, err)
			<-next.Context().Done()
			if err := next.Extend(t.Context()); next.Remaining() != 0 || !errors.Is(err, errExpired) {
				t.Errorf("after its end: remaining %v, Extend: %v", next.Remaining(), err)
			}
			_ = next.Release(t.Context()) // the keys may or may not have expired already
		})
	}
}

// TestProveRedsyncUnderChaos runs redsync and this project's lock in the same scenarios. It logs the violations of
// redsync, and fails if this project's lock violates anything.
func TestProveRedsyncUnderChaos(t *testing.T) {
	if os.Getenv("REDLOCK_PROVE") == "" {
		t.Skip("takes 7 minutes: make prove")
	}
	const seed, d = 42, time.Minute
	for _, s := range []experiment.Scenario{lateRequests(d), mixedFaults(seed, d)} {
		for _, kind := range kinds {
			t.Run(s.Name+"/"+kind.name, func(t *testing.T) {
				s.Load.Open = kind.open
				report := run(t, s, seed)
				for _, v := range report.Verdicts {
					if v.Total > 0 {
						t.Logf("%s: %s was broken %d times in %d acquisitions", kind.name, v.Invariant, v.Total, report.Covered.Acquired)
					}
				}
				if kind.name == "redlock" && !report.OK() {
					t.Error("this project's lock does not hold")
				}
			})
		}
	}
}
