package experiment

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
)

// A Scenario describes one experiment: the nodes, what clients do, which faults occur, and what must hold.
type Scenario struct {
	_ struct{}

	// Name is short, and is used in file names. About describes the experiment in a sentence.
	Name, About string
	// Nodes is the number of nodes.
	Nodes int
	// Topology says which servers make up each node. Default: [Independent], one server.
	Topology Topology
	// Prepare prepares the nodes before the first client starts, for instance with [redlock.Locker.Bootstrap]. Only
	// clusters of real servers call it, with options that bypass the fault proxies. Default: nothing.
	Prepare func(ctx context.Context, servers []*redis.Options) error
	// Load is what the clients do.
	Load Load
	// Schedule lists the faults.
	Schedule Schedule
	// Apart is the minimum time between the end of one fault and the start of the next. A fault is postponed until
	// all earlier ones have ended and Apart has passed, however long a real server takes to recover. Faults for which
	// no time is left are skipped. A reactive fault waits only until the earlier ones with the same On have ended.
	// Default: 0, each fault starts at its own time.
	Apart time.Duration
	// Quarantine is added to Apart after a fault that restarts nodes, makes them lose data, or moves them to another
	// server. The restart guard ignores the votes of such nodes for a while, so another fault could leave too few votes.
	// Default: 0.
	Quarantine time.Duration
	// For is how long faults may last. After that, all nodes are healthy and the load continues for Calm.
	For time.Duration
	// Calm is how long the load continues on healthy nodes. Default: three times the load's TTL, so that all keys
	// left behind by faults have expired before the nodes are searched for leftovers.
	Calm time.Duration
	// Holds are the invariants that the run's history must satisfy. Breaks are the invariants that the history must
	// violate: use them in scenarios that break an assumption on purpose, to show that the checks detect it.
	Holds, Breaks []Invariant
	// Least is the minimum coverage. A run that falls short of it fails.
	Least Coverage
}

// A Load describes the clients of a run and what they do.
type Load struct {
	_ struct{}

	// Clients is the number of clients. Each has its own connections and its own clock.
	Clients int
	// Locks are the names of the locks for which the clients compete. Default: "job".
	Locks []string
	// TTL is the TTL of the leases. Default: 2s.
	TTL time.Duration
	// Open opens a client's lock. Default: [Redlock] without options. To test another library, return an adapter for
	// it.
	Open func(Member) (Lock, error)
	// Cache opens a client's cache. If it is set, the run tests a cache instead of a lock: Open is ignored, the last
	// node stores the values, and the other nodes are the cache's lock nodes. It requires a cluster with Redis
	// servers, see [Member].Redis.
	Cache func(Member) (Cache, error)
	// Source is the data source behind the caches.
	Source Source
	// Work is what a client does until ctx ends. Default: load.Contend with the zero LockUse, or load.Ask with the zero
	// CacheUse if Cache is set.
	Work func(ctx context.Context, client *Client)
}

// Coverage counts what a run has done. It shows whether a run without violations means anything.
type Coverage struct {
	// Acquired counts leases. Contended counts the leases whose lock another client wanted or held at the same time.
	Acquired  int `json:"acquired"`
	Contended int `json:"contended"`
	// HandedOver counts leases that replaced another lease on a node directly, without a release in between.
	HandedOver int `json:"handed_over"`
	// Numbered counts leases with a fencing token. TokenRaised counts those whose token took another round trip,
	// because the nodes' counters differed. Fenced counts writes that a register refused because of their token.
	Numbered    int `json:"numbered"`
	TokenRaised int `json:"token_raised"`
	Fenced      int `json:"fenced"`
	// Loaded counts loads by caches. Served counts calls that got a value from a cache.
	Loaded int `json:"loaded,omitempty"`
	Served int `json:"served,omitempty"`
	// Faults counts the faults that took effect, by kind.
	Faults map[FaultKind]int `json:"faults"`
}

// Short lists the counts that are below the required minimum, one sentence each. It returns nil if all are reached.
func (c Coverage) Short(least Coverage) []string {
	var missing []string
	need := func(what string, got, want int) {
		if got < want {
			missing = append(missing, fmt.Sprintf("%s: %d, want at least %d", what, got, want))
		}
	}
	need("acquired", c.Acquired, least.Acquired)
	need("contended", c.Contended, least.Contended)
	need("handed over", c.HandedOver, least.HandedOver)
	need("numbered", c.Numbered, least.Numbered)
	need("token raised", c.TokenRaised, least.TokenRaised)
	need("fenced", c.Fenced, least.Fenced)
	need("loaded", c.Loaded, least.Loaded)
	need("served", c.Served, least.Served)
	for _, kind := range slices.Sorted(maps.Keys(least.Faults)) {
		need("fault "+string(kind), c.Faults[kind], least.Faults[kind])
	}
	return missing
}

// defaultTTL is the default of [Load].TTL.
const defaultTTL = 2 * time.Second

// withDefaults returns the scenario with all defaults filled in.
func (s Scenario) withDefaults() Scenario {
	s.Load = s.Load.WithDefaults()
	s.Calm = cmp.Or(s.Calm, 3*s.Load.TTL)
	return s
}

// WithDefaults returns the load with all defaults filled in, except for Work.
func (l Load) WithDefaults() Load {
	if len(l.Locks) == 0 {
		l.Locks = []string{"job"}
	}
	l.TTL = cmp.Or(l.TTL, defaultTTL)
	if l.Open == nil {
		l.Open = Redlock()
	}
	return l
}

// Servers returns the number of Redis servers that make up the nodes.
func (s Scenario) Servers() int { return s.Nodes * s.Topology.ServersPerNode() }

// IsSentinel reports whether a server, numbered from 0 to [Scenario.Servers]-1, is a Sentinel. The Sentinels come last.
func (s Scenario) IsSentinel(server int) bool {
	return s.Topology == Sentinel && server >= s.Nodes*monitoredServers
}

// Without returns the scenario without faults of the given kinds, for a cluster that does not support them.
func (s Scenario) Without(kinds ...FaultKind) Scenario {
	s.Schedule = slices.DeleteFunc(slices.Clone(s.Schedule), func(f Fault) bool { return slices.Contains(kinds, f.Kind) })
	return s
}

// Validate returns an error that lists all mistakes in the scenario. chaos.Run calls it.
func (s Scenario) Validate() error {
	var faults []error
	rule := func(broken bool, format string, args ...any) {
		if broken {
			faults = append(faults, fmt.Errorf(format, args...))
		}
	}
	rule(s.Name == "", "it has no name")
	rule(s.Nodes < 1, "%d nodes: want at least one", s.Nodes)
	rule(!slices.Contains([]Topology{Independent, Replicated, Sharded, Sentinel}, s.Topology),
		"unknown topology %q: want none, %q, %q or %q", s.Topology, Replicated, Sharded, Sentinel)
	rule(s.Topology != Independent && s.Load.Cache != nil, "a cache cannot be tested on the topology %q: want none", s.Topology)
	rule(s.Load.Clients < 1, "%d clients: want at least one", s.Load.Clients)
	rule(s.Load.Work == nil, "its load has no Work")
	rule(s.Load.TTL < 0, "TTL %v is negative", s.Load.TTL)
	rule(s.For <= 0, "it lasts %v: want a positive duration", s.For)
	rule(s.Apart < 0 || s.Quarantine < 0, "faults %v apart, and %v after restarts", s.Apart, s.Quarantine)
	rule(s.Calm < 0, "calm of %v is negative", s.Calm)
	rule(len(s.Holds)+len(s.Breaks) == 0, "it has nothing to judge by: name what holds, see judge.Default")
	for i, f := range s.Schedule {
		if err := cmp.Or(f.validate(s.Nodes, s.Load.Clients), s.Topology.validateKind(f.Kind)); err != nil {
			faults = append(faults, fmt.Errorf("fault %d (%s): %w", i, f.Kind, err))
		}
	}
	if err := errors.Join(faults...); err != nil {
		return fmt.Errorf("chaos: scenario %q: %w", s.Name, err)
	}
	return nil
}
