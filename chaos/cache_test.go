package chaos_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/load"
	"github.com/quorumlock/quorumlock/chaos/sim"
	"github.com/quorumlock/quorumlock/internal/sim/seeds"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// A cacheProperty is a scenario in which the real cache must satisfy the invariants, together with the settings of a naive
// cache that must violate them.
type cacheProperty struct {
	scenario func(seed uint64) experiment.Scenario
	own      []stampede.Option
	naive    func(*naiveCache)
	judges   []experiment.Invariant
}

const (
	cacheNodes = 6 // five lock nodes, and one for the values
	cacheTTL   = time.Second
)

// dataNode is the node that stores the values.
var dataNode = []int{cacheNodes - 1}

// herdScenario makes the callers of all clients request the same new key at the same time, repeatedly.
func herdScenario(clients, callers int, takes, most time.Duration, schedule ...experiment.Fault) experiment.Scenario {
	s := experiment.Scenario{
		Name: "herd", About: "a cold key, and all ask at once", Nodes: cacheNodes,
		For: 12 * time.Second, Calm: 2 * time.Second, Schedule: schedule,
		Least: experiment.Coverage{Loaded: 2, Served: 2 * clients},
	}
	s.Load.Clients, s.Load.TTL = clients, cacheTTL
	s.Load.Source.Takes, s.Load.Source.Most = takes, most
	s.Load.Work = load.Ask(load.CacheUse{Callers: callers, Every: max(2*most, 500*time.Millisecond)})
	return s
}

// changingScenario makes callers request a few keys whose values change.
func changingScenario(schedule ...experiment.Fault) experiment.Scenario {
	s := herdScenario(5, 3, time.Millisecond, 400*time.Millisecond, schedule...)
	s.Name, s.About = "changing", "values change while they are loaded"
	s.Load.Locks = []string{"user:1", "user:2"}
	s.Load.Work = load.Ask(load.CacheUse{Callers: 3, Rest: 60 * time.Millisecond, Changes: 0.1})
	s.Least = experiment.Coverage{Loaded: 20, Served: 100}
	return s
}

func forAnySeed(s experiment.Scenario) func(uint64) experiment.Scenario {
	return func(uint64) experiment.Scenario { return s }
}

// loaderPauses returns faults that repeatedly pause the next client that starts a load, for longer than its lock is valid.
func loaderPauses(every, lasting time.Duration) (all []experiment.Fault) {
	for at := every / 2; at < 10*time.Second; at += every {
		all = append(all, experiment.Fault{Kind: experiment.StopClient, On: experiment.LoadBegan, At: at, For: lasting})
	}
	return all
}

// cacheProperties are the properties C1 to C10 in development.md.
var cacheProperties = map[string]cacheProperty{
	"C1 one load per miss, however long it takes": {
		scenario: forAnySeed(herdScenario(10, 10, 10*time.Millisecond, 3*cacheTTL/2)),
		judges:   []experiment.Invariant{judge.LoadedOnce(time.Hour), judge.EveryLoadStored},
	},
	"C1 also while loaders are paused and a minority of lock nodes fails": {
		scenario: forAnySeed(herdScenario(10, 3, 10*time.Millisecond, 3*cacheTTL/2, append(loaderPauses(2*time.Second, 2*cacheTTL),
			experiment.Fault{Kind: experiment.Kill, At: time.Second, For: 3 * time.Second, Nodes: []int{0, 2}},
			experiment.Fault{Kind: experiment.KillWiped, At: 5 * time.Second, For: 2 * cacheTTL, Nodes: []int{1, 3}},
			experiment.Fault{Kind: experiment.Pause, At: 8 * time.Second, For: 2 * time.Second, Nodes: []int{2, 4}})...)),
		judges: []experiment.Invariant{judge.LoadedOnce(time.Hour)},
	},
	"C2 loads overlap only after a lock is lost": {
		scenario: forAnySeed(herdScenario(6, 2, 500*time.Millisecond, 2*cacheTTL, loaderPauses(1500*time.Millisecond, 3*cacheTTL/2)...)),
		judges:   []experiment.Invariant{judge.LoadsDoNotOverlap},
	},
	"C3 stale values are neither stored nor restored": {
		scenario: forAnySeed(changingScenario(loaderPauses(700*time.Millisecond, 3*cacheTTL/2)...)),
		judges:   []experiment.Invariant{judge.NoStaleValues(0)},
	},
	"C4 waiters are woken": {
		scenario: forAnySeed(herdScenario(10, 10, 20*time.Millisecond, 200*time.Millisecond)),
		judges:   []experiment.Invariant{judge.WaitersGetValues(10 * time.Millisecond)},
	},
	"C4 polling wakes waiters if notifications are lost": {
		scenario: forAnySeed(herdScenario(10, 10, 20*time.Millisecond, 900*time.Millisecond,
			experiment.Fault{Kind: experiment.LoseAnnouncements, Nodes: dataNode, Amount: 1})),
		naive:  func(n *naiveCache) { n.poll = cacheTTL }, // the naive cache does not know how long a load takes, so it waits for the lock's TTL
		judges: []experiment.Invariant{judge.WaitersGetValues(stampede.DefaultPollFallback*11/10 + 50*time.Millisecond)},
	},
	"C5 a dead loader is replaced within its lock's TTL": {
		scenario: forAnySeed(herdScenario(6, 3, 300*time.Millisecond, 600*time.Millisecond, loaderPauses(1500*time.Millisecond, 3*cacheTTL)...)),
		naive:    func(n *naiveCache) { n.lockTTL = 30 * time.Second }, // without renewal, the TTL must be longer than the slowest load
		judges:   []experiment.Invariant{judge.StoppedLoadersReplaced(cacheTTL + 250*time.Millisecond)},
	},
	"C6 a canceled call does not affect other callers": {
		scenario: func(uint64) experiment.Scenario {
			s := herdScenario(5, 5, 20*time.Millisecond, 200*time.Millisecond)
			s.Load.Work = load.Ask(load.CacheUse{Callers: 5, Every: 250 * time.Millisecond, Hurry: 0.3, Patience: 100 * time.Millisecond})
			return s
		},
		naive:  func(n *naiveCache) { n.collapse = true },
		judges: []experiment.Invariant{judge.CallsIndependent},
	},
	"C6 errors of a failing source are cached": {
		scenario: func(uint64) experiment.Scenario {
			s := changingScenario()
			s.Load.Source.Takes, s.Load.Source.Most = time.Millisecond, 30*time.Millisecond
			s.Load.Source.Fails, s.Load.Source.Panics = 0.7, 0.3
			s.Load.Work = load.Ask(load.CacheUse{Callers: 3, Rest: 20 * time.Millisecond})
			s.Least = experiment.Coverage{Loaded: 10, Served: 100}
			return s
		},
		own:    []stampede.Option{stampede.WithErrorTTL(time.Second), stampede.WithTTL(200 * time.Millisecond)},
		naive:  func(n *naiveCache) { n.ttl = 200 * time.Millisecond },
		judges: []experiment.Invariant{judge.FailedLoadsSpaced(900 * time.Millisecond), judge.CallsIndependent},
	},
	"C7 hits need no lock": {
		scenario: func(uint64) experiment.Scenario {
			s := herdScenario(5, 2, 20*time.Millisecond, 50*time.Millisecond,
				experiment.Fault{Kind: experiment.Kill, At: time.Second, For: 10 * time.Second, Nodes: []int{0, 1, 2, 3, 4}})
			s.Load.Locks = []string{"hot"}
			s.Load.Work = load.Ask(load.CacheUse{Callers: 2, Rest: 20 * time.Millisecond})
			s.Least = experiment.Coverage{Loaded: 1, Served: 1000}
			return s
		},
		naive:  func(n *naiveCache) { n.lockFirst = true },
		judges: []experiment.Invariant{judge.LoadedOnce(time.Hour), judge.StoredKeysNeverBlock(5 * time.Millisecond), judge.OperationsBounded(cacheNodes, 5, cacheTTL/3)},
	},
	"C8 callers do not wait while a stale value exists": {
		scenario: func(uint64) experiment.Scenario {
			s := herdScenario(5, 2, 200*time.Millisecond, 300*time.Millisecond)
			s.Load.Locks = []string{"hot"}
			s.Load.Work = load.Ask(load.CacheUse{Callers: 2, Rest: 20 * time.Millisecond})
			s.Least = experiment.Coverage{Loaded: 5, Served: 1000}
			return s
		},
		own:    []stampede.Option{stampede.WithTTL(500 * time.Millisecond), stampede.WithStale(5 * time.Second), stampede.WithEarlyRefresh(0)},
		naive:  func(n *naiveCache) { n.ttl = 500 * time.Millisecond },
		judges: []experiment.Invariant{judge.StoredKeysNeverBlock(5 * time.Millisecond)},
	},
	"C9 every key expires": {
		scenario: forAnySeed(herdScenario(6, 2, 100*time.Millisecond, 300*time.Millisecond, loaderPauses(1500*time.Millisecond, 2*cacheTTL)...)),
		naive:    func(n *naiveCache) { n.twoSteps = true },
		judges:   []experiment.Invariant{judge.EveryKeyExpires(time.Hour)},
	},
	"C10 a stampede of 10 clients sends few commands to the lock nodes": {
		scenario: forAnySeed(herdScenario(10, 10, 400*time.Millisecond, 500*time.Millisecond)),
		judges:   []experiment.Invariant{judge.OperationsBounded(cacheNodes, 10, cacheTTL/3)},
	},
	"C10 a stampede of 50 clients sends few commands to the lock nodes": {
		scenario: forAnySeed(herdScenario(50, 2, 400*time.Millisecond, 500*time.Millisecond)),
		judges:   []experiment.Invariant{judge.OperationsBounded(cacheNodes, 50, cacheTTL/3)},
	},
}

// The real cache must satisfy each property, and the naive cache must violate the same invariants in the same scenario.
func TestSimulatedCache_KeepsInvariantsThatNaiveCacheViolates(t *testing.T) {
	skipUnderRace(t)
	playCaches(t, 2)
}

// This test checks the properties of the cache with 20 seeds instead of 2.
func TestProveCache_SatisfiesProperties(t *testing.T) {
	testkit.SkipUnlessFullRun(t)
	playCaches(t, 20)
}

func playCaches(t *testing.T, seedCount int) {
	t.Helper()
	redisSimulator := simulators[1]
	for name, row := range cacheProperties {
		t.Run(strings.ReplaceAll(name, " ", "-"), func(t *testing.T) {
			loads, calls, broken := 0, 0, 0
			all := seeds.Selected(t, seedCount)
			for _, seed := range all {
				s := row.scenario(seed)
				s.Holds = row.judges
				s.Load.Cache = experiment.Stampede(row.own...)
				r, _ := redisSimulator.play(t, seed, s, sim.Network{})
				loads, calls = loads+r.Covered.Loaded, calls+r.Covered.Served
				if !r.OK() {
					t.Errorf("seed %d:\n%s", seed, textOf(t, r))
				}
				s.Load.Cache = naive(row.naive)
				r, _ = redisSimulator.play(t, seed, s, sim.Network{})
				for _, v := range r.Verdicts {
					broken += v.Total
				}
			}
			t.Logf("%d seeds: %d loads for %d calls; the naive cache has %d violations", len(all), loads, calls, broken)
			if broken == 0 {
				t.Error("the naive cache has no violation either, so the scenario proves nothing")
			}
		})
	}
}

// A loader can lose its lock after the source has delivered the value but before the loader returns. The cache then discards
// the value, so LoadedOnce must not count the next load of the key as a duplicate.
func TestSimulatedCache_ReloadAfterDiscardedValueIsNoDuplicate(t *testing.T) {
	skipUnderRace(t)
	s := herdScenario(3, 1, 10*time.Millisecond, 3*cacheTTL/2, loaderPauses(2*time.Second, 2*cacheTTL)...)
	s.Holds = []experiment.Invariant{judge.LoadedOnce(time.Hour)}
	s.Load.Cache = func(m experiment.Member) (experiment.Cache, error) {
		cache, err := experiment.Stampede()(m)
		return lateLoads{cache}, err
	}
	if r, _ := simulators[1].play(t, 1, s, sim.Network{}); !r.OK() {
		t.Error(textOf(t, r))
	}
}

// lateLoads is a cache whose loaders return 1 ms after they have fetched the value.
type lateLoads struct{ experiment.Cache }

func (c lateLoads) Get(ctx context.Context, key string, loader experiment.CacheLoader) (string, error) {
	return c.Cache.Get(ctx, key, func(ctx context.Context, token uint64) (string, error) {
		defer time.Sleep(time.Millisecond)
		return loader(ctx, token)
	})
}

func textOf(t *testing.T, r judge.Report) string {
	t.Helper()
	var text strings.Builder
	if err := r.WriteText(&text); err != nil {
		t.Fatal(err)
	}
	return text.String()
}
