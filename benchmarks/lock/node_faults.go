package lock

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
)

// Operations are what a caller does with a lock, in this order.
var Operations = []string{"acquire", "extend", "release"}

// Faults names the faults that [Suite.Sick] injects into one node: it is paused (SIGSTOP), killed, or slow to respond.
var Faults = []string{"stopped", "killed", "slow"}

// SlowBy is the additional response time of a slow node.
const SlowBy = 50 * time.Millisecond

// A SickPlan configures the measurement of latency during a node fault. The node works normally for Healthy, is faulty for
// Sick, and works again for Healed. Meanwhile, each of Callers starts a cycle of acquire, extend and release every Pace.
type SickPlan struct {
	Nodes   int           `json:"nodes"`
	Callers int           `json:"callers"`
	Pace    time.Duration `json:"pace_ns"`
	Healthy time.Duration `json:"healthy_ns"`
	Sick    time.Duration `json:"sick_ns"`
	Healed  time.Duration `json:"healed_ns"`
}

// A SickRun contains the measurements of one subject while one of its nodes is faulty for some time.
type SickRun struct {
	Subject  string       `json:"subject"`
	Fault    string       `json:"fault"`
	Nodes    int          `json:"nodes"`
	Callers  int          `json:"callers"`
	Healthy  float64      `json:"healthy_seconds"`
	Sick     float64      `json:"sick_seconds"`
	Healed   float64      `json:"healed_seconds"`
	Rounds   []SickRound  `json:"rounds"`
	Timeline []SickBucket `json:"timeline"` // of all rounds
}

// A SickRound is the result of one round. Operations that overlap with the fault count as Sick.
type SickRound struct {
	Healthy  map[string]measure.Distribution `json:"healthy"` // by operation
	Sick     map[string]measure.Distribution `json:"sick"`
	Failures int                             `json:"failures"`
}

// A SickBucket summarizes the operations of one kind that started within a tenth of a second.
type SickBucket struct {
	Operation string         `json:"operation"`
	At        float64        `json:"at_seconds"` // its middle, from the start
	Count     int64          `json:"count"`
	P50       measure.Micros `json:"p50_us"`
	P99       measure.Micros `json:"p99_us"`
	Max       measure.Micros `json:"max_us"`
}

// Ratio returns the p99 of an operation with a faulty node, divided by the p99 with healthy nodes. It is the median
// over all rounds, or 0 if no such operation ran during the fault, because all callers waited for another one.
func (r SickRun) Ratio(operation string) float64 {
	var ratios []float64
	for _, round := range r.Rounds {
		healthy, faulty := round.Healthy[operation], round.Sick[operation]
		if healthy.Count > 0 && faulty.Count > 0 {
			ratios = append(ratios, float64(faulty.P99)/float64(healthy.P99))
		}
	}
	return measure.MedianOf(ratios)
}

// Sick measures the latency of every lock that runs on Redis while one node is faulty, for each of [Faults].
func (s *Suite) Sick(ctx context.Context, plan SickPlan) ([]SickRun, error) {
	round := func(fault string, subject Subject) (samples, error) {
		return s.nodeFaultRound(ctx, plan, subject, fault)
	}
	subjects := slices.DeleteFunc(s.fitting(plan.Nodes), func(one Subject) bool { return measure.Is[LoadOnly](one) || measure.Is[Hoster](one) })
	return measure.Compare(Faults, "a node %s", subjects, s.Rounds, round, func(fault string, subject Subject, rounds []samples) SickRun {
		r := SickRun{
			Subject: subject.Name(), Fault: fault, Nodes: plan.Nodes, Callers: plan.Callers,
			Healthy: plan.Healthy.Seconds(), Sick: plan.Sick.Seconds(), Healed: plan.Healed.Seconds(),
			Rounds: measure.Mapped(rounds, plan.summarize), Timeline: slices.Concat(rounds...).timeline(),
		}
		s.Tell("%s, one of %d nodes %s: p99 of acquire, extend, release %.2f, %.2f, %.2f times that without the fault", r.Subject,
			r.Nodes, fault, r.Ratio("acquire"), r.Ratio("extend"), r.Ratio("release"))
		return r
	})
}

// nodeFaultRound runs callers on new servers, one of which fails.
func (s *Suite) nodeFaultRound(ctx context.Context, plan SickPlan, subject Subject, fault string) (seen samples, err error) {
	fleet, err := measure.StartFleet(ctx, plan.Nodes)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, fleet.Close()) }()
	node, err := newFaultyNode(fault, fleet)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, node.Close()) }()
	client, err := subject.Open(ctx, measure.Site{Addrs: node.addrs, TTL: s.TTL})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	prefix := "benchmark:sick:" + subject.Name() + ":"
	cycles(ctx, client, prefix, plan, plan.Healthy/4) // warm-up

	recovered := make(chan error, 1)
	go func() { recovered <- node.injectFault(ctx, plan) }()
	seen = cycles(ctx, client, prefix, plan, plan.Healthy+plan.Sick+plan.Healed)
	return seen, <-recovered
}

// A faultyNode is the node into which the fault is injected. Clients reach a slow node through a proxy.
type faultyNode struct {
	measure.Closers
	fault  string
	server *redisserver.Server
	proxy  *faultproxy.Proxy
	addrs  []string // of all nodes, for clients
}

// faultyIndex selects a node that is neither the first nor the last one that a subject contacts.
const faultyIndex = 1

// newFaultyNode prepares a fault.
func newFaultyNode(fault string, fleet *measure.Fleet) (n *faultyNode, err error) {
	n = &faultyNode{fault: fault, server: fleet.Server(faultyIndex), addrs: fleet.Addrs()}
	if fault == "slow" {
		if n.proxy, err = faultproxy.Start(n.server.Addr(), 1); err != nil {
			return nil, err
		}
		n.Add(n.proxy.Close)
		n.addrs[faultyIndex] = n.proxy.Addr()
	}
	return n, nil
}

// injectFault starts the fault at its planned time, checks it halfway through, and ends it.
func (n *faultyNode) injectFault(ctx context.Context, plan SickPlan) error {
	end := time.Now().Add(plan.Healthy + plan.Sick)
	last := func() error {
		time.Sleep(plan.Sick / 2)
		err := n.check()
		time.Sleep(time.Until(end))
		return err
	}
	time.Sleep(plan.Healthy)
	switch n.fault {
	case "stopped":
		return errors.Join(n.server.Pause(), last(), n.server.Resume())
	case "killed":
		return errors.Join(n.server.Kill(), last(), n.server.Restart(ctx))
	}
	n.proxy.Delay(faultproxy.ToClient, SlowBy, 0)
	defer n.proxy.Heal()
	return last()
}

// check returns an error if the fault did not take effect.
func (n *faultyNode) check() error {
	took, err := ping(n.addrs[faultyIndex])
	shows := err != nil
	if n.fault == "slow" {
		shows = took >= SlowBy // on a busy machine, the ping may even time out
	}
	if !shows {
		return fmt.Errorf("the fault did not take effect: a PING took %v, with error %v", took, err) //nolint:errorlint // it may be nil
	}
	return nil
}

// ping sends a PING. It waits for a slow server, but not for a dead one.
func ping(addr string) (took time.Duration, err error) {
	start := time.Now()
	conn, err := net.DialTimeout("tcp", addr, 4*SlowBy)
	if err == nil {
		defer conn.Close() //nolint:errcheck // errors do not matter
		_ = conn.SetDeadline(start.Add(4 * SlowBy))
		_, _ = fmt.Fprint(conn, "*1\r\n$4\r\nPING\r\n")
		_, err = conn.Read(make([]byte, 1))
	}
	return time.Since(start), err
}

// cycles makes every caller start a cycle once per pace, or as soon as the previous cycle has ended.
func cycles(ctx context.Context, client Client, prefix string, plan SickPlan, d time.Duration) samples {
	start := time.Now()
	return slices.Concat(measure.Together(plan.Callers, func(caller int) (seen samples) {
		due := start.Add(plan.Pace * time.Duration(caller) / time.Duration(plan.Callers))
		for time.Since(start) < d && ctx.Err() == nil {
			time.Sleep(time.Until(due))
			seen = append(seen, cycle(ctx, client, prefix+strconv.Itoa(caller), start)...)
			due = due.Add(max(plan.Pace, time.Since(due)))
		}
		return seen
	})...)
}

// cycle acquires, extends and releases a lock once. Failed operations are recorded, too, because the caller had to wait
// for them.
func cycle(ctx context.Context, client Client, name string, start time.Time) (seen samples) {
	var hold Hold
	steps := []func() error{
		func() (err error) { hold, err = client.Acquire(ctx, name); return err },
		func() error { return hold.Extend(ctx) },
		func() error { return hold.Release(ctx) },
	}
	for operation, step := range steps {
		from := time.Since(start)
		err := step()
		seen = append(seen, sample{operation: operation, from: from, to: time.Since(start), failed: err != nil})
		if hold == nil {
			break
		}
	}
	return seen
}

// A sample is one operation. Times are relative to the start.
type sample struct {
	operation int // index in Operations
	from, to  time.Duration
	failed    bool
}

type samples []sample

// times returns how long the chosen samples of an operation took.
func (s samples) times(operation int, chosen func(sample) bool) measure.Distribution {
	h := measure.NewHistogram()
	for _, one := range s {
		if one.operation == operation && chosen(one) {
			h.Note(one.to - one.from)
		}
	}
	return h.Summary()
}

// summarize splits the samples of one round into those before and those during the fault.
func (p SickPlan) summarize(s samples) SickRound {
	round := SickRound{Healthy: make(map[string]measure.Distribution), Sick: make(map[string]measure.Distribution)}
	begin, end := p.Healthy, p.Healthy+p.Sick
	for i, operation := range Operations {
		round.Healthy[operation] = s.times(i, func(one sample) bool { return one.to <= begin })
		round.Sick[operation] = s.times(i, func(one sample) bool { return one.to > begin && one.from < end })
	}
	round.Failures = len(measure.Where(s, func(one sample) bool { return one.failed }))
	return round
}

// bucket is the resolution of a timeline.
const bucket = 100 * time.Millisecond

// timeline summarizes the samples in steps of bucket. It has none for times when nothing started, as all callers were waiting.
func (s samples) timeline() []SickBucket {
	end := time.Duration(0)
	for _, one := range s {
		end = max(end, one.from)
	}
	var line []SickBucket
	for operation, name := range Operations {
		for from := time.Duration(0); from <= end; from += bucket {
			d := s.times(operation, func(one sample) bool { return one.from >= from && one.from < from+bucket })
			if d.Count > 0 {
				line = append(line, SickBucket{Operation: name, At: (from + bucket/2).Seconds(), Count: d.Count, P50: d.P50, P99: d.P99, Max: d.Max})
			}
		}
	}
	return line
}
