package campaign

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/internal/wait"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/load"
	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// A Plan configures how scenarios are generated. Zero fields have the defaults given below.
type Plan struct {
	_ struct{}

	// For is how long each scenario injects faults, at least [Shortest]. Default: 30s.
	For time.Duration
	// Seed determines the victims and the random choices of the clients.
	Seed uint64
	// Open opens the lock, except in scenarios that break it on purpose. Set it to test another library. Default: this
	// project's lock.
	Open func(experiment.Member) (experiment.Lock, error)
	// Servers is the number of servers that the lock uses if the clients are external programs ([servers.NewPrograms]). For
	// such a lock only mutual exclusion can be checked, and only in the scenarios that test no special feature of this
	// project's lock. Default: 0, the clients are opened by Open.
	Servers int
	// Makes reports whether the cluster supports a kind of fault. Scenarios with unsupported faults are left out.
	// Default: all are supported.
	Makes func(experiment.FaultKind) bool
}

// Shortest is the minimum of [Plan].For. It leaves time for one fault with one victim and one with two.
const Shortest = 9 * time.Second

const (
	nodes    = 5
	clients  = 4
	ttl      = 2 * time.Second
	majority = nodes/2 + 1
	// faultTime is how long most faults last, and healthyTime the time between two faults. Nodes are down for downTime
	// if they restart with their data. If they lose it, they are down only for wipedDownTime, so that they return while
	// leases are still valid.
	faultTime, healthyTime  = 3 * time.Second, 3 * time.Second
	downTime, wipedDownTime = 1500 * time.Millisecond, 100 * time.Millisecond
	// minHealthyTime is the minimum time between two faults, in case that servers take long to restart.
	minHealthyTime = time.Second
	// step is the largest step of a node's clock within one TTL, and rate the rate of a fast clock, which is within the
	// lock's default drift of 1 %.
	step = 100 * time.Millisecond
	rate = 1.009
	// late is how late a client may notice an event on a busy machine.
	late = 2 * time.Second
	// bootstrapLimit is how long a bootstrap is repeated while it fails.
	bootstrapLimit = 30 * time.Second
)

// quarantine returns how long a node does not vote after a restart, according to [redlock.GuardPolicy], plus the time until a
// client checks it again.
func quarantine(maxTTL time.Duration) time.Duration {
	return maxTTL + maxTTL/100 + step + 2*time.Millisecond + 1500*time.Millisecond
}

func (p Plan) orDefault() Plan {
	p.For = cmp.Or(p.For, 30*time.Second)
	return p
}

// lacks reports whether the cluster does not support a kind of fault.
func (p Plan) lacks(kind experiment.FaultKind) bool { return p.Makes != nil && !p.Makes(kind) }

// Validate returns an error if the plan is invalid.
func (p Plan) Validate() error {
	if p = p.orDefault(); p.For < Shortest {
		return fmt.Errorf("campaign: %v per scenario is too short: want at least %v", p.For, Shortest)
	}
	return nil
}

// An entry describes one scenario of the catalogue.
type entry struct {
	name, about    string
	kinds          []experiment.FaultKind // faults that the cluster must support
	faultGenerator func(p Plan, s *experiment.Scenario)
	// opts and votes configure this project's lock, if they differ from the usual ones. open replaces the lock.
	opts    []redlock.Option
	votes   int
	open    func(experiment.Member) (experiment.Lock, error)
	lockUse load.LockUse
	ttl     time.Duration // if it differs from the usual one
	breaks  bool          // breaks an assumption or the lock on purpose, without the restart guard unless plain is set
	plain   bool          // the lock is not told that its node is a group
	shared  bool          // clients use no uncontended locks
}

// defaultLockUse is the default behaviour of the clients, which includes everything.
var defaultLockUse = load.LockUse{Wait: 0.5, Hurry: 0.1, Renew: 0.15, Whole: 0.15, Extend: 0.1, Abandon: 0.03, Watch: true}

// ErrUnknown is returned for a scenario that is not in the catalogue.
var ErrUnknown = errors.New("campaign: no such scenario")

// Scenarios returns the scenarios in which the lock must hold, except those that the cluster does not support. For
// another lock than this project's (Open or Servers), it leaves out [Plan.Groups]: few locks claim to survive a failover,
// and Sentinel and Redis Cluster need another kind of client.
func (p Plan) Scenarios() []experiment.Scenario {
	otherLock := p.Open != nil || p.Servers > 0
	return p.selected(func(e entry) bool { return !e.breaks && (!otherLock || !e.isGroup()) })
}

// Groups returns the scenarios in which the lock must hold on a primary with replicas, or on a Redis Cluster. Each has one
// node, whatever Servers is. See [experiment.Topology].
func (p Plan) Groups() []experiment.Scenario {
	return p.selected(func(e entry) bool { return !e.breaks && e.isGroup() })
}

// Broken returns the scenarios that break the lock or an assumption on purpose, which the checks must detect.
func (p Plan) Broken() []experiment.Scenario {
	return p.selected(func(e entry) bool { return e.breaks })
}

// Omitted returns the names of the scenarios that the cluster does not support.
func (p Plan) Omitted() []string { return namesOf(p.omits) }

func (p Plan) omits(e entry) bool { return slices.ContainsFunc(e.kinds, p.lacks) }

// Named returns the scenario with that name. It returns [ErrUnknown] if there is none, and [experiment.ErrUnsupported] if the
// cluster does not support its faults.
func (p Plan) Named(name string) (experiment.Scenario, error) {
	if list := p.selected(func(e entry) bool { return e.name == name }); len(list) > 0 {
		return list[0], nil
	}
	if slices.Contains(p.Omitted(), name) {
		others := namesOf(func(e entry) bool { return !p.omits(e) })
		return experiment.Scenario{}, fmt.Errorf("campaign: scenario %q: %w; the supported scenarios are %q", name, experiment.ErrUnsupported, others)
	}
	return experiment.Scenario{}, fmt.Errorf("%w: %q; the scenarios are %q", ErrUnknown, name, Names())
}

// Names returns the names of all scenarios.
func Names() []string { return namesOf(func(entry) bool { return true }) }

func namesOf(wanted func(entry) bool) (names []string) {
	for _, e := range catalogue {
		if wanted(e) {
			names = append(names, e.name)
		}
	}
	return names
}

func (p Plan) selected(wanted func(entry) bool) (list []experiment.Scenario) {
	for _, e := range catalogue {
		ownLock := e.breaks || e.opts != nil || e.votes > 0 // it is about this project's lock, and so not for programs
		if wanted(e) && !p.omits(e) && (p.Servers <= 0 || !ownLock) {
			list = append(list, e.scenario(p.orDefault()))
		}
	}
	return list
}

// Loads returns the loads of all scenarios by name, for [servers.RunClient]. open is [Plan].Open; nil selects this
// project's lock.
func Loads(open func(experiment.Member) (experiment.Lock, error)) map[string]experiment.Load {
	loads := make(map[string]experiment.Load)
	for _, e := range catalogue {
		loads[e.name] = e.load(open)
	}
	return loads
}

func (e entry) load(open func(experiment.Member) (experiment.Lock, error)) experiment.Load {
	switch {
	case e.open != nil:
		open = e.open
	case open == nil || e.breaks:
		open = experiment.Redlock(e.options()...)
	}
	if e.plain {
		open = withoutTopology(open)
	}
	lockUse := cmp.Or(e.lockUse, defaultLockUse)
	does := work(lockUse)
	if e.shared {
		does = load.Contend(lockUse)
	}
	return experiment.Load{Clients: clients, Locks: []string{"invoice:42", "report"}, TTL: e.leaseTTL(), Open: open, Work: does}
}

func (e entry) leaseTTL() time.Duration { return cmp.Or(e.ttl, ttl) }

// options returns the options of this project's lock, which are the same for all clients. By default, there is only one
// TTL, and the nodes' clocks may step.
func (e entry) options() []redlock.Option {
	opts := e.opts
	if opts == nil {
		opts = []redlock.Option{redlock.WithTTL(e.leaseTTL()), redlock.WithMaxTTL(e.leaseTTL()), redlock.WithDrift(clock.DefaultRate, step)}
	}
	if e.votes > 0 {
		opts = append(slices.Clip(opts), redlock.WithVotes(e.votes))
	}
	policy := redlock.GuardDefault
	if e.breaks && !e.plain {
		policy = redlock.GuardOff
	}
	return append(slices.Clip(opts), redlock.WithGuard(policy))
}

// bootstrap ends the quarantine of the new servers before the first client starts. It is not repeated after a restart.
// An external program may use this project's lock, and any other lock ignores the record that bootstrap leaves.
func (e entry) bootstrap(ctx context.Context, servers []*redis.Options) error {
	locker, err := newQuietLocker(e.lockTopology(), servers, append(e.options(), redlock.WithEvenNodes()))
	if err != nil {
		return err
	}
	// Bootstrap gives the servers one second, which a busy machine can exceed.
	err = wait.Until(ctx, bootstrapLimit, func(ctx context.Context) error { return locker.Bootstrap(ctx, redlock.Forced()) })
	return errors.Join(err, locker.Close())
}

// newQuietLocker returns a Locker that logs no warnings about its deployment. They would be about the harness's temporary servers,
// and read like findings.
func newQuietLocker(topology experiment.Topology, servers []*redis.Options, opts []redlock.Option) (*redlock.Locker, error) {
	var addrs []string
	for _, server := range servers {
		addrs = append(addrs, server.Addr)
	}
	var list []quorum.Node
	for _, url := range topology.URLs(addrs) {
		endpoint, err := redisnode.ParseEndpoint(url)
		if err != nil {
			return nil, err
		}
		node, err := endpoint.NewNode(clock.System()) // it does no I/O, so an unused node needs no Close
		if err != nil {
			return nil, err
		}
		list = append(list, node)
	}
	locker, err := redlock.NewWithNodes(list, opts...)
	for _, node := range list {
		node.(*redisnode.Node).OnWarning(nil)
	}
	return locker, err
}

// guaranteedFaults returns the first third of the faults, for which there is enough time even if servers take long to restart.
func guaranteedFaults(s experiment.Schedule) experiment.Schedule { return s[:(len(s)+2)/3] }

// scenario generates the scenario of the entry.
func (e entry) scenario(p Plan) experiment.Scenario {
	s := experiment.Scenario{
		Name: e.name, About: e.about, Nodes: nodes, Load: e.load(p.Open), For: p.For, Apart: minHealthyTime, Quarantine: quarantine(e.leaseTTL()),
		Least: experiment.Coverage{
			Acquired: clients * int(p.For/time.Second), Contended: int(p.For / e.leaseTTL()),
			Faults: make(map[experiment.FaultKind]int),
		},
	}
	if p.Open == nil {
		s.Prepare = e.bootstrap
	}
	e.faultGenerator(p, &s)
	for _, f := range guaranteedFaults(s.Schedule) {
		s.Least.Faults[f.Kind] = 1
	}
	switch {
	case p.Servers > 0:
		forPrograms(&s, p.Servers)
	case e.breaks:
		s.Holds = []experiment.Invariant{judge.WellFormed}
		s.Breaks = []experiment.Invariant{judge.MutualExclusion}
		s.Least.Contended, s.Calm = 1, ttl // no check needs leftover keys to expire first
	default:
		s.Holds = e.invariants(s)
	}
	if e.isGroup() && p.Servers <= 0 {
		s.Holds = append(s.Holds, grantedAgain)
	}
	return s
}

// invariants returns what must hold in a scenario that respects the lock's assumptions.
func (e entry) invariants(s experiment.Scenario) []experiment.Invariant {
	longest := s.Load.TTL
	holds := slices.DeleteFunc(
		judge.Default(judge.Bounds{Nodes: s.Nodes, Votes: e.votes, Lifetime: longest + step, Late: late, Idle: 2*longest + late}),
		func(i experiment.Invariant) bool { return i.Name == judge.OnlyOwnersChangeKeys.Name }) // real servers do not report changes of keys
	return append(holds, faultsMet)
}
