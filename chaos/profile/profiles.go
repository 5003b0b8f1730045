package profile

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/load"
	"github.com/quorumlock/quorumlock/chaos/sim"
	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/sim/rng"
	"github.com/quorumlock/quorumlock/redlock"
)

// A Profile generates random scenarios that a lock must survive. They all respect Redlock's assumptions: nodes that
// lose data stay down until every lease that they granted has expired, unless the restart guard is on, and clocks
// drift and step no more than the lock is configured for. The only exception is one node's clock in the profile
// clocks.
type Profile struct {
	_ struct{}

	// Name is short. About says what the profile tests.
	Name, About string
	// Network is the network for which its scenarios are designed.
	Network sim.Network
	// Scenario generates a scenario. The same seed generates the same scenario.
	Scenario func(seed uint64) experiment.Scenario
}

// Profiles returns all profiles. Each finds bugs that the others do not.
func Profiles() []Profile {
	quick := sim.Network{Least: 50 * time.Microsecond, Most: 500 * time.Microsecond}
	profiles := []Profile{
		{
			Name: "random", About: "faults of all kinds at any time", Scenario: randomScenario,
			Network: sim.Network{Least: 50 * time.Microsecond, Most: time.Millisecond, TailShare: 0.02, Tail: 150 * time.Millisecond},
		},
		{
			Name: "edge", About: "node clocks as fast as the lock tolerates, slow replies, leases used until their end, eager rivals", Scenario: edgeScenario,
			Network: sim.Network{Least: 10 * time.Microsecond, Most: 100 * time.Microsecond},
		},
		{Name: "reactive", About: "a fault at the moment when a client acquires, extends or releases", Scenario: reactiveScenario, Network: quick},
		{
			Name: "litter", About: "abandoned attempts, and leftover keys that would block others for a long time", Scenario: litterScenario,
			Network: sim.Network{Least: 50 * time.Microsecond, Most: 2 * time.Millisecond, TailShare: 0.05, Tail: 100 * time.Millisecond},
		},
		{
			Name: "waiting", About: "calls that wait while nodes fail one after another, announcements are lost and other callers give up",
			Scenario: waitingScenario, Network: quick,
		},
		{
			Name: "rush", About: "callers that want the same free lock at the same moment, also while one node after another is down",
			Scenario: rushScenario, Network: quick,
		},
		{Name: "forgetful", About: "nodes that lose data at any time and return at once, with the restart guard on", Scenario: forgetfulScenario, Network: quick},
		{Name: "takeover", About: "clients that resume and recover leases, while nodes restart with stale keys", Scenario: takeoverScenario, Network: quick},
		{Name: "clocks", About: "one node's clock steps or runs too fast while leases are held", Scenario: clocksScenario, Network: quick},
		{Name: "several", About: "overlapping sets of locks, each acquired with one call, while nodes fail", Scenario: severalScenario, Network: quick},
		{Name: "permits", About: "locks that several clients may hold at once, while nodes and clients fail", Scenario: permitsScenario, Network: quick},
		{Name: "shared", About: "readers and writers, while nodes and clients fail or lose data", Scenario: sharedScenario, Network: quick},
	}
	for i, p := range profiles {
		profiles[i].Scenario = func(seed uint64) experiment.Scenario {
			s := withAnswerChecks(p.Scenario(seed), p)
			if seed%4 == 0 {
				s.Load.Locks = longNames(s.Load.Locks)
			}
			return s
		}
	}
	return profiles
}

const (
	// drawnFor is the duration of the faults in generated scenarios. Calm is added to it.
	drawnFor = 10 * time.Second
	// drawnStep is the largest step of a node's clock in generated scenarios. The lock is configured for it.
	drawnStep = 100 * time.Millisecond
	// drawnLate is how late a client may learn of an event, in addition to the drift of its clock over a TTL.
	drawnLate = 5 * time.Millisecond
	// recoveryShare is the time within which a free lock must be acquired once all faults are over, as a share of the
	// TTL. It is more than one because a request that was on its way when its client gave up can leave a key on a
	// node for a whole TTL.
	recoveryShare = 1.25
)

// scenarioDraws separates the random numbers of scenarios from all others of a run.
const scenarioDraws = 2

// A draft is a scenario that is being generated.
type draft struct {
	rng.Rand
	experiment.Scenario
	late time.Duration // added to drawnLate
}

func newDraft(name, about string, seed, profile uint64) *draft {
	d := &draft{Rand: rng.New(seed, profile, scenarioDraws)}
	d.Name, d.About = name, about
	d.Nodes = []int{3, 5, 5}[d.Pick(3)]
	d.For = drawnFor
	d.Load.Clients = 3 + d.Pick(3)
	d.Load.Locks = []string{"invoice:42", "report"}[:1+d.Pick(2)]
	d.Load.TTL = []time.Duration{300 * time.Millisecond, 500 * time.Millisecond, time.Second, 2 * time.Second}[d.Pick(4)]
	return d
}

// finish sets the load and the invariants, which depend on the values drawn before.
func (d *draft) finish(manner load.LockUse, step time.Duration) experiment.Scenario {
	manner.Register, manner.HomeFirst, manner.Job = experiment.Fenced, 0.3, 0.3
	d.Load.Work = load.Contend(manner)
	d.Load.Open = experiment.Redlock(redlock.WithDrift(clock.DefaultRate, step))
	d.Holds = append(judge.Default(d.bounds(step)), judge.WritesFenced)
	if d.Load.TTL >= time.Second { // with a shorter TTL, a slow network can prevent all renewals in time
		d.Holds = append(d.Holds, judge.RenewedLeasesKept)
	}
	d.Least = experiment.Coverage{Acquired: 5, Contended: 1, Numbered: 5}
	return d.Scenario
}

// bounds returns the limits for a scenario in which nodes' clocks step by up to step.
func (d *draft) bounds(step time.Duration) judge.Bounds {
	return judge.Bounds{
		Nodes:    d.Nodes,
		Lifetime: d.Load.TTL + step,
		Idle:     time.Duration(recoveryShare * float64(d.Load.TTL)),
		TTL:      d.Load.TTL,
		Margin:   d.Load.TTL/50 + 2*time.Millisecond + step,
		Answer:   nodeDeadline(d.Load.TTL, d.Nodes),
		Late:     drawnLate + d.Load.TTL/100 + d.late,
	}
}

// nodeDeadline returns how long one of that many nodes may take to reply. The formula is repeated here, so that a bug in
// the lock's own formula does not change the test.
func nodeDeadline(ttl time.Duration, nodes int) time.Duration {
	share := ttl / 20
	if nodes == 1 {
		share = ttl / 4
	}
	return min(max(share, 50*time.Millisecond), time.Second)
}

// usualFaults are the kinds of faults that can occur at any time, and KillWiped.
var usualFaults = []experiment.FaultKind{
	experiment.Kill, experiment.KillWiped, experiment.Pause, experiment.Delay, experiment.SlowReply,
	experiment.Stall, experiment.CutAsks, experiment.CutReply, experiment.Cut, experiment.Reset, experiment.DropReply,
	experiment.Duplicate,
	experiment.StopClient, experiment.SuspendClient, experiment.LoseAnnouncements, experiment.CutSubscriber,
}

func randomScenario(seed uint64) experiment.Scenario {
	d := newDraft("random", "faults of all kinds at any time", seed, 1)
	for range 8 + d.Pick(8) {
		d.Schedule = append(d.Schedule, d.anyFault())
	}
	d.driftClocks()
	d.stepClocks()
	return d.finish(load.LockUse{Wait: 0.3, Hurry: 0.15, Renew: 0.1, Whole: 0.1, Extend: 0.1, Abandon: 0.05, Calls: 1 + d.Pick(2)}, drawnStep)
}

// anyFault returns a random fault of the usual kinds.
func (d *draft) anyFault() experiment.Fault {
	f := d.fault(usualFaults, 3*d.Load.TTL/2)
	if f.Kind == experiment.KillWiped {
		d.stayDownForTTL(&f)
	}
	return f
}

// fault returns a random fault of one of the kinds, with a duration of at most longest.
func (d *draft) fault(of []experiment.FaultKind, longest time.Duration) experiment.Fault {
	f := experiment.Fault{
		Kind: of[d.Pick(len(of))],
		At:   d.UpTo(d.For * 9 / 10),
		For:  d.Between(20*time.Millisecond, longest),
	}
	d.drawVictims(&f)
	return f
}

// drawVictims chooses the victims and the strength of a fault.
func (d *draft) drawVictims(f *experiment.Fault) {
	switch f.Kind.Target() {
	case experiment.TargetNodes:
		f.Nodes = d.someNodes()
	case experiment.TargetLinks:
		f.Nodes = d.someNodes()
		if d.Share(0.7) {
			f.Clients = []int{d.Pick(d.Load.Clients)}
		}
	case experiment.TargetClients:
		f.Clients = []int{d.Pick(d.Load.Clients)}
	}
	switch f.Kind {
	case experiment.LoseAnnouncements:
		f.Amount = []float64{0.3, 1}[d.Pick(2)]
	case experiment.Delay, experiment.SlowReply:
		f.By = d.Between(time.Millisecond, 60*time.Millisecond)
	case experiment.Duplicate:
		f.By = d.Between(time.Millisecond, d.Load.TTL/2)
	}
}

// stayDownForTTL makes a node that loses its data stay down until every lease that it granted has expired.
func (d *draft) stayDownForTTL(f *experiment.Fault) {
	f.For = d.Load.TTL + d.UpTo(d.Load.TTL/2)
	f.At = d.UpTo(d.For - f.For)
}

// someNodes returns a random minority of the nodes or, in a quarter of the cases, any number.
func (d *draft) someNodes() []int {
	most := (d.Nodes - 1) / 2
	if d.Share(0.25) {
		most = d.Nodes
	}
	return d.Some(1+d.Pick(most), d.Nodes)
}

// driftClocks gives each clock its own rate. Any two differ by less than the configured drift.
func (d *draft) driftClocks() {
	rate := func() float64 { return 1 + (d.Float()*2-1)*0.0049 }
	for node := range d.Nodes {
		d.Schedule = append(d.Schedule, experiment.Fault{Kind: experiment.ClockRate, Nodes: []int{node}, Amount: rate()})
	}
	for client := range d.Load.Clients {
		d.Schedule = append(d.Schedule, experiment.Fault{Kind: experiment.ClientRate, Clients: []int{client}, Amount: rate()})
	}
}

// stepClocks makes each node's clock step, at most once in two TTLs, so that no lease sees two steps.
func (d *draft) stepClocks() {
	for node := range d.Nodes {
		for at := d.UpTo(2 * d.Load.TTL); at < d.For; at += d.Between(2*d.Load.TTL, 6*d.Load.TTL) {
			d.Schedule = append(d.Schedule, experiment.Fault{
				Kind: experiment.ClockStep, Nodes: []int{node}, At: at, By: d.Between(-drawnStep, drawnStep),
			})
		}
	}
}

// maxSlowReply is the maximum delay of replies in edge scenarios. Up to as much jitter is added.
const maxSlowReply = 20 * time.Millisecond

func edgeScenario(seed uint64) experiment.Scenario {
	d := newDraft("edge", "every clock, reply and holder at the bound of what is allowed", seed, 2)
	d.Load.Clients = 3
	d.Load.Locks = d.Load.Locks[:1]
	// A client that waits asks the lock's home node before the others. Its lease may end later than first reported
	// when more nodes than necessary have replied, by up to the time that the home node took.
	d.late = 2 * maxSlowReply
	for node := range d.Nodes {
		// This is the highest rate at which a node keeps a key for as long as the lock assumes. The formula is
		// repeated here, so that a bug in the lock's own formula does not change the test.
		believed := float64(d.Load.TTL)*(1-clock.DefaultRate) - float64(clock.Granularity)
		d.Schedule = append(d.Schedule, experiment.Fault{
			Kind: experiment.ClockRate, Nodes: []int{node}, Amount: float64(d.Load.TTL) / believed,
		})
	}
	for client := range d.Load.Clients {
		slow := d.Nodes // the first client gets all replies late, the others get most of them in time
		if client > 0 {
			slow = d.Pick((d.Nodes + 1) / 2)
		}
		for _, node := range d.Some(slow, d.Nodes) {
			d.Schedule = append(d.Schedule, experiment.Fault{
				Kind: experiment.SlowReply, Clients: []int{client}, Nodes: []int{node}, By: d.Between(time.Millisecond, maxSlowReply),
			})
		}
	}
	for range d.Pick(5) {
		d.Schedule = append(d.Schedule, d.anyFault())
	}
	s := d.finish(load.LockUse{
		Rest: 4 * time.Millisecond, Hold: d.Load.TTL / 20,
		Renew: 0.03, Whole: 0.4, Extend: 0.2, Abandon: 0.5, Hurry: 0.05, Wait: 0.05,
	}, 0)
	if d.Share(0.5) { // otherwise clients would notice clocks beyond the drift
		s.Load.Open = experiment.Timeless(s.Load.Open)
	}
	return s
}

func reactiveScenario(seed uint64) experiment.Scenario {
	d := newDraft("reactive", "a fault at the moment at which something is done", seed, 3)
	causes := []experiment.Kind{
		experiment.AcquireInvoked, experiment.Acquired, experiment.Acquired, experiment.Acquired,
		experiment.ExtendInvoked, experiment.Extended, experiment.ReleaseInvoked,
	}
	for range 12 + d.Pick(8) {
		f := d.anyFault()
		if f.Kind != experiment.KillWiped { // it must not start at any time, see stayDownForTTL
			f.On = causes[d.Pick(len(causes))]
		}
		if f.Kind.Target() != experiment.TargetNodes && d.Share(0.8) {
			f.Clients = nil // the client that triggers it
			f.For = d.Between(5*time.Millisecond, f.For)
		}
		d.Schedule = append(d.Schedule, f)
	}
	return d.finish(load.LockUse{
		Rest: 30 * time.Millisecond, Wait: 0.2, Hurry: 0.05, Renew: 0.1, Whole: 0.15, Extend: 0.15, Abandon: 0.05,
	}, 0)
}

// faultsWithoutLeftovers are the usual faults without those that may legitimately leave keys behind.
var faultsWithoutLeftovers = slices.DeleteFunc(slices.Clone(usualFaults), func(kind experiment.FaultKind) bool {
	return kind == experiment.KillWiped || kind == experiment.Duplicate
})

// litterScenario generates scenarios with long TTLs, to find keys that attempts or leases leave behind: at the end,
// when nodes have been healthy for much less than a TTL, or because they block a lock. Nodes do not lose data and the
// network does not repeat requests, because the lock does not clean up after those.
func litterScenario(seed uint64) experiment.Scenario {
	d := newDraft("litter", "nothing is left behind, long before its TTL", seed, 4)
	d.Load.TTL = 10 * time.Second
	d.Calm = 3 * time.Second
	for range 10 + d.Pick(10) {
		f := d.fault(faultsWithoutLeftovers, time.Second)
		if d.Share(0.3) {
			f.On = []experiment.Kind{experiment.AcquireInvoked, experiment.ReleaseInvoked}[d.Pick(2)]
		}
		d.Schedule = append(d.Schedule, f)
	}
	s := d.finish(load.LockUse{Rest: 50 * time.Millisecond, Hold: 50 * time.Millisecond, Wait: 0.3, Hurry: 0.4, Calls: 1 + d.Pick(2)}, 0)
	b := d.bounds(0)
	b.Idle, b.Late = 2*time.Second, drawnLate
	s.Holds = append(judge.Default(b), judge.WritesFenced)
	return s
}

// withAnswerChecks adds the invariants of calls that try once.
func withAnswerChecks(s experiment.Scenario, p Profile) experiment.Scenario {
	a := judge.Answering{
		Nodes: s.Nodes, Votes: s.Nodes/2 + 1,
		// After a single slow answer, a client may ask one node alone for 30ms.
		Limit:   35*time.Millisecond + 20*p.Network.Most + 3*p.Network.Tail,
		Timeout: nodeDeadline(s.Load.TTL, s.Nodes), Margin: clockError(s), Recovery: recovery,
	}
	a.Late = p.Network.Tail > a.Timeout
	switch p.Name {
	case "shared": // a reader may be refused because of a waiting writer, which the nodes' records do not show
		return s
	case "clocks":
		a.Votes++ // in half of the scenarios
	case "forgetful", "takeover":
		a.Recovery += longQuarantine
	}
	for _, f := range s.Schedule {
		if f.Kind == experiment.SlowReply && f.For == 0 { // for the whole run: this is how far away the node is
			a.Limit = max(a.Limit, 10*time.Millisecond+4*f.By) // the home node refuses, perhaps wrongly, and then all nodes are asked
		}
	}
	s.Holds = append(slices.Clip(s.Holds), judge.TrueAnswers(a), judge.PromptAnswers(a))
	return s
}

// longNames returns names that are as long as those of some users.
func longNames(names []string) []string {
	long := make([]string, len(names))
	for i, name := range names {
		long[i] = name + strings.Repeat("/tenant", 30)
	}
	return long
}

// recovery is how long a client may take to ask a node again that did not answer.
const recovery = 1500 * time.Millisecond

// clockError returns by how much the expiry of a key may differ from what its node says, because of the faults of clocks.
func clockError(s experiment.Scenario) time.Duration {
	var step, drift time.Duration
	for _, f := range s.Schedule {
		switch f.Kind {
		case experiment.ClockStep:
			step = max(step, f.By.Abs())
		case experiment.ClockRate:
			drift = max(drift, time.Duration(math.Abs(f.Amount-1)*float64(s.Load.TTL)))
		}
	}
	return step + drift + 2*time.Millisecond
}
