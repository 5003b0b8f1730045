package campaign

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/load"
	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock"
)

// catalogue lists all scenarios, in the order in which they run. In a description, the text after "; " says how this
// project's lock copes with the faults, and is left out for external programs.
var catalogue = []entry{
	single(experiment.Kill, "nodes are killed with SIGKILL and restarted with their data"),
	single(experiment.KillWiped, "nodes are killed and restarted without data while locks are held; the restart guard quarantines them"),
	single(experiment.Shutdown, "nodes are shut down cleanly and restarted with their data"),
	single(experiment.ShutdownWiped, "nodes are shut down cleanly and restarted without data while locks are held"),
	single(experiment.Wipe, "running nodes lose their data to FLUSHALL; the restart guard quarantines them"),
	single(experiment.Pause, "nodes are paused, and handle the queued requests when they resume"),
	single(experiment.Disconnect, "nodes are disconnected from their network"),
	single(experiment.Cut, "network partition: requests and replies are held until the fault ends"),
	single(experiment.CutAsks, "one-way partition: requests are held until the fault ends, and replies pass"),
	single(experiment.CutReply, "one-way partition: requests pass, and replies are held until the fault ends"),
	single(experiment.Delay, "requests and replies are delayed by 40 to 80 ms each"),
	single(experiment.Lose, "the network loses 20% of the packets, which are retransmitted later"),
	single(experiment.Stall, "all messages are delayed until the fault ends"),
	single(experiment.Reset, "connections to nodes are reset"),
	single(experiment.DropReply, "nodes execute commands, but the replies are lost"),
	single(experiment.ClockStep, "node clocks jump by 100 ms; the lock's drift setting allows for that"),
	{
		name: "clock-jump", about: "one node's clock jumps forward by more than a TTL; the lock requires one node more than a majority, and detects the jump",
		kinds: []experiment.FaultKind{experiment.ClockStep}, faultGenerator: clockJumps, votes: majority + 1,
	},
	single(experiment.ClockRate, "node clocks run 0.9% fast; the lock allows for 1% of clock drift"),
	single(experiment.RefuseWrites, "nodes are out of memory and refuse writes"),
	single(experiment.KillByMemory, "the kernel's OOM killer kills nodes"),
	single(experiment.FullDisk, "nodes crash because their disks are full"),
	single(experiment.FlushScripts, "nodes lose their cached Lua scripts (SCRIPT FLUSH)"),
	single(experiment.KillConnections, "nodes close all connections (CLIENT KILL)"),
	single(experiment.MaxClients, "nodes close all connections and refuse new ones (maxclients)"),
	single(experiment.Sleep, "nodes block (DEBUG SLEEP)"),
	single(experiment.SlowCommand, "nodes run an endless script and reply with BUSY"),
	single(experiment.StopClient, "clients are paused (SIGSTOP) for longer than the TTL"),
	{
		name: "cut-holder", about: "the client that has just acquired a lock is cut off from all nodes for longer than the TTL, while the other clients reach them",
		kinds: []experiment.FaultKind{experiment.Cut}, faultGenerator: cutHolders, lockUse: useRenewed,
	},
	single(experiment.KillClient, "clients are killed with SIGKILL and replaced"),
	{
		name: "mixed", about: "faults of many kinds, one after the other",
		kinds: []experiment.FaultKind{experiment.KillWiped, experiment.ClockStep, experiment.StopClient, experiment.KillClient}, faultGenerator: mixed,
	},
	{
		name: "drift", about: "all node clocks run 0.9% fast, and locks are held until they expire; the lock allows for 1% of clock drift",
		kinds: []experiment.FaultKind{experiment.ClockRate}, faultGenerator: fastClocks, opts: longLeases(clock.DefaultRate), lockUse: useToEnd,
	},
	{
		name: "amnesia-guarded", about: "two of the three nodes that a client can reach restart at once without data; the restart guard quarantines them",
		kinds: []experiment.FaultKind{experiment.KillWiped}, faultGenerator: amnesia, opts: longLeases(clock.DefaultRate), shared: true,
		lockUse: useWhole,
	},
	ofGroup(experiment.Failover, "a replica that has missed a grant is promoted, and the primary is killed"),
	ofGroup(experiment.SplitBrain, "a replica is promoted while half of the clients keep using the old primary"),
	ofGroup(experiment.Failback, "a replica is promoted, and then all clients return to the old primary, which has missed the newer writes"),
	ofGroup(experiment.SlotMigration, "the locks' hash slot migrates to another Redis Cluster shard, half of its keys at a time"),
	sentinel(),

	{
		name: "amnesia", about: "two of the three nodes that a client can reach restart at once without data, and the restart guard is off",
		kinds: []experiment.FaultKind{experiment.KillWiped}, faultGenerator: amnesia, breaks: true, opts: longLeases(clock.DefaultRate), shared: true,
		lockUse: useWhole,
	},
	{
		name: "no-drift", about: "all node clocks run 0.9% fast, and the lock neither checks them nor allows for clock drift",
		kinds: []experiment.FaultKind{experiment.ClockRate}, faultGenerator: fastClocks, breaks: true, lockUse: useToEnd,
		open: experiment.Timeless(experiment.Redlock(longLeases(0)...)), // a lock that checks the clocks would notice
	},
	{
		name: "no-owner", about: "a release deletes the key without checking who holds the lock",
		kinds: []experiment.FaultKind{experiment.StopClient}, faultGenerator: lateReleases, breaks: true, open: openWithoutOwnerCheck, shared: true,
		lockUse: load.LockUse{Rest: 10 * time.Millisecond, Hold: ttl, Whole: 0.5, Watch: true},
	},
	plainURL(),
}

// useToEnd makes clients use each lease until its end, which shows whether a lease outlives its keys. useWhole makes
// them use each lease and then release it, which shows whether nodes remember it.
var (
	useToEnd = load.LockUse{Rest: 2 * time.Millisecond, Whole: 1, Abandon: 1, Watch: true}
	useWhole = load.LockUse{Rest: 20 * time.Millisecond, Whole: 1, Watch: true}
)

// useRenewed makes many leases outlast their TTL, so that they depend on renewals.
var useRenewed = load.LockUse{Wait: 0.5, Renew: 0.3, Whole: 0.1, Watch: true}

// longLeases returns options with an allowance for drift and with leases twice as long as in other scenarios, which
// doubles the effect of wrong clocks.
func longLeases(drift float64) []redlock.Option {
	return []redlock.Option{redlock.WithTTL(2 * ttl), redlock.WithMaxTTL(2 * ttl), redlock.WithDrift(drift, 0)}
}

// single returns the scenario for one kind of fault.
func single(kind experiment.FaultKind, about string) entry {
	return entry{name: string(kind), about: about, kinds: []experiment.FaultKind{kind}, faultGenerator: func(p Plan, s *experiment.Scenario) {
		d := newFaultGenerator(p, kind)
		for i, at := range d.times() {
			s.Schedule = append(s.Schedule, d.fault(kind, i, at))
		}
	}}
}

// A faultGenerator generates the random faults of one scenario.
type faultGenerator struct {
	*rand.Rand
	total time.Duration
	turn  int // next victim
}

func newFaultGenerator(p Plan, salt experiment.FaultKind) *faultGenerator {
	var number uint64
	for _, b := range []byte(salt) {
		number = number*31 + uint64(b)
	}
	return &faultGenerator{Rand: rand.New(rand.NewPCG(p.Seed, number)), total: p.For}
}

// times returns when the faults start. There are at least two.
func (d *faultGenerator) times() []time.Duration {
	var list []time.Duration
	rest := min(healthyTime, (d.total-2*faultTime)/3)
	for at := rest; at+faultTime <= d.total; at += faultTime + rest {
		list = append(list, at)
	}
	return list
}

// victims returns one of n victims for even i, and two for odd i. It goes through all of them in turn.
func (d *faultGenerator) victims(i, n int) []int {
	var list []int
	for range 1 + i%2 {
		list = append(list, d.turn%n)
		d.turn++
	}
	if d.IntN(3) == 0 {
		d.turn++ // so that the pairs vary
	}
	return list
}

const (
	// delayBy is the delay in each direction for Delay, to which up to as much jitter is added. Requests may or may not
	// be answered within the node timeout.
	delayBy = 40 * time.Millisecond
	// lostShare is the share of packets that Lose drops.
	lostShare = 0.2
)

// fault returns the i-th fault of a scenario.
func (d *faultGenerator) fault(kind experiment.FaultKind, i int, at time.Duration) experiment.Fault {
	f := experiment.Fault{Kind: kind, At: at, For: faultTime}
	switch kind {
	case experiment.StopClient, experiment.KillClient:
		f.Clients = d.victims(i, clients)
		return f
	case experiment.Kill, experiment.Shutdown, experiment.KillByMemory, experiment.FullDisk:
		f.For = downTime
	case experiment.KillWiped, experiment.ShutdownWiped:
		f.For = wipedDownTime
	case experiment.Delay:
		f.By = delayBy
	case experiment.Lose:
		f.Amount = lostShare
	case experiment.ClockRate:
		f.Amount = rate
	case experiment.ClockStep:
		f.By = step
		if i%4 >= 2 { // return to the correct time
			f.By = -step
		}
	}
	f.Nodes = d.victims(i, nodes)
	return f
}

// clockJumps makes the clock of one node after another step forward, so far that the node forgets every lock.
func clockJumps(p Plan, s *experiment.Scenario) {
	d := newFaultGenerator(p, "clock-jump")
	for _, at := range d.times() {
		s.Schedule = append(s.Schedule, experiment.Fault{Kind: experiment.ClockStep, At: at, Nodes: d.victims(0, nodes), By: ttl + ttl/2})
	}
}

// cutHolders cuts off one holder after the other. Only a holder that works for longer than its TTL can miss that its lock
// has expired, so the faults follow each other closely.
func cutHolders(_ Plan, s *experiment.Scenario) {
	s.Least.Contended = 1 // a lock stays with a client that is cut off until it expires
	for at := time.Second; at+faultTime <= s.For; at += faultTime + ttl/4 {
		s.Schedule = append(s.Schedule, experiment.Fault{Kind: experiment.Cut, On: experiment.Acquired, At: at, For: faultTime, Nodes: []int{0, 1, 2, 3, 4}})
	}
}

// mixedFaultKinds lists the faults of the scenario mixed.
var mixedFaultKinds = []experiment.FaultKind{
	experiment.Kill, experiment.StopClient, experiment.Pause, experiment.KillWiped, experiment.DropReply, experiment.Cut,
	experiment.RefuseWrites, experiment.ClockStep, experiment.KillClient, experiment.Disconnect, experiment.KillByMemory,
	experiment.SlowCommand, experiment.CutReply, experiment.FlushScripts, experiment.Reset, experiment.FullDisk,
	experiment.Lose,
}

const (
	// mixedFaultTime is how long most faults of the scenario mixed last, and mixedHealthy the time between two of them.
	mixedFaultTime, mixedHealthy = 1200 * time.Millisecond, 800 * time.Millisecond
)

// mixed plays the faults of mixedFaultKinds in turn, as many as there is time for.
func mixed(p Plan, s *experiment.Scenario) {
	d, kinds := newFaultGenerator(p, "mixed"), mixedFaultKinds
	if p.Servers > 0 { // with many servers, only a pause puts a program's lock at risk, and a single one may find no rival waiting
		kinds = slices.Concat(kinds[:4], []experiment.FaultKind{experiment.StopClient}, kinds[4:6], []experiment.FaultKind{experiment.StopClient}, kinds[6:])
	}
	for i, at := 0, mixedHealthy; at < d.total; i++ {
		kind := kinds[i%len(kinds)]
		if p.lacks(kind) {
			continue
		}
		f := d.fault(kind, i, at)
		f.For = min(f.For, mixedFaultTime)
		if kind == experiment.StopClient { // long enough for leases to end meanwhile
			f.For = faultTime
		}
		at += f.For + mixedHealthy
		if at <= d.total {
			s.Schedule = append(s.Schedule, f)
		}
	}
}

// amnesia makes two nodes lose their data when a client has acquired a lock. Each client reaches only three nodes:
// those two, and one that no other client reaches. So the result does not depend on which client acquires the lock
// first. Leases are long, so that the nodes return before the lease ends. There is only one fault per lease: more would
// restart the nodes again, and they would return too late.
func amnesia(_ Plan, s *experiment.Scenario) {
	s.Load.Clients, s.Load.TTL, s.Load.Locks = 3, 2*ttl, []string{"invoice:42"}
	s.Least.Acquired, s.Least.Contended = 2, 1
	for client, cut := range [][]int{{3, 4}, {2, 4}, {2, 3}} {
		s.Schedule = append(s.Schedule, experiment.Fault{Kind: experiment.Cut, Clients: []int{client}, Nodes: cut})
	}
	for at := time.Second; at < s.For-2*ttl; at += 5 * ttl {
		s.Schedule = append(s.Schedule, experiment.Fault{
			Kind: experiment.KillWiped, On: experiment.Acquired, At: at, For: time.Millisecond, Nodes: []int{0, 1},
		})
	}
}

// fastClocks makes the clocks of all nodes run almost as fast as the lock's default drift allows.
func fastClocks(_ Plan, s *experiment.Scenario) {
	s.Load.Clients, s.Load.TTL, s.Load.Locks = 2, 2*ttl, []string{"invoice:42"}
	s.Least.Contended = 1
	s.Schedule = experiment.Schedule{{Kind: experiment.ClockRate, Nodes: []int{0, 1, 2, 3, 4}, Amount: rate}}
}

// lateReleases pauses clients that hold a lease until it has ended and another client has acquired the lock.
func lateReleases(_ Plan, s *experiment.Scenario) {
	s.Load.Locks = []string{"invoice:42"}
	s.Least.Acquired = 3
	for at := time.Second; at < s.For-2*ttl; at += ttl {
		s.Schedule = append(s.Schedule, experiment.Fault{Kind: experiment.StopClient, On: experiment.Acquired, At: at, For: ttl * 5 / 4})
	}
}
