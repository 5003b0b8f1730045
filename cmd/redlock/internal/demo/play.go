package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/servers"
	"github.com/quorumlock/quorumlock/chaos/sim"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/redlock"
)

const (
	demoLock  = "demo"
	NodeCount = 5
	workers   = 8
	demoTTL   = 2 * time.Second
)

// A demo is an experiment that is shown while it runs: workers compete for one lock while nodes fail. One more client,
// the observer, never acquires the lock.
type demo struct {
	total time.Duration
	seed  uint64
	plan  experiment.Schedule
	// out receives the live display.
	out io.Writer
	// stop cancels the demo.
	stop func()
	// kind is the kind of the nodes: KindServers or kindMemory.
	kind string
	// nodes holds the names of the nodes.
	nodes          []string
	longJobStarted atomic.Bool
	record

	observer statusLock
	// now is the time of the observer's latest poll, measured from the start of the demo.
	now time.Duration
	// status holds the result of the observer's latest poll, one entry per node.
	status []redlock.NodeStatus
}

const (
	KindServers = "redis-server"
	kindMemory  = "memory"
)

func newDemo(total time.Duration, seed uint64) *demo {
	plan := planFaults(total, rand.New(rand.NewPCG(seed, 0)))
	return &demo{total: total, seed: seed, plan: plan, out: io.Discard, kind: KindServers, record: newRecord(plan)}
}

// play plays the demo on redis-server processes, or in memory if that is asked for or redis-server is not installed.
func (d *demo) play(ctx context.Context, inMemory bool) (Report, error) {
	if !inMemory {
		p, err := d.playOn(ctx, servers.NewProcesses(d.seed))
		if !errors.Is(err, redisserver.ErrNoBinary) {
			return p, err
		}
		d.note(0, "redis-server is not on the PATH, so the nodes are in memory")
	}
	d.kind, d.nodes = kindMemory, nil
	for i := range NodeCount {
		d.nodes = append(d.nodes, fmt.Sprintf("memory-%d", i+1))
	}
	return d.playOn(ctx, sim.NewMemory(d.seed, sim.Network{}))
}

func (d *demo) playOn(ctx context.Context, cluster experiment.Cluster) (Report, error) {
	scenario := experiment.Scenario{
		Name: "demo", About: "workers compete for one lock while nodes fail",
		Nodes: NodeCount, For: d.total,
		Calm:     time.Nanosecond, // no extra fault-free period: the plan already ends with one
		Schedule: d.plan,
		Prepare:  d.openNodes,
		Load:     experiment.Load{Clients: workers + 1, Locks: []string{demoLock}, TTL: demoTTL, Open: d.openLock, Work: d.work},
		Holds:    []experiment.Invariant{judge.MutualExclusion, judge.TokensIncrease},
	}
	history, err := experiment.Play(ctx, scenario, cluster, experiment.Settings{Seed: d.seed, Spectator: d, SkipSearch: true})
	interrupted := ctx.Err() != nil
	if err != nil && (!interrupted || len(history) == 0) {
		return Report{}, cli.StartError(ctx, err)
	}
	return newReport(d, interrupted, judge.Judge(scenario, history).Verdicts), nil
}

// openNodes lets the new servers vote at once, without a quarantine. No client has used them, so they cannot have lost a
// lock.
func (d *demo) openNodes(ctx context.Context, nodes []*redis.Options) error {
	for _, node := range nodes {
		d.nodes = append(d.nodes, node.Addr)
	}
	locker, err := redlock.New(nodes, redlock.WithGuard(redlock.GuardTrustPersistence))
	if err != nil {
		return err
	}
	return errors.Join(locker.Bootstrap(ctx), locker.Close())
}

// A statusLock is a lock that can report its holder.
type statusLock interface {
	Status(ctx context.Context, name string) (redlock.Status, error)
}

// openLock opens a client's lock. It bypasses the harness's fault proxies: the demo injects no network faults, so a proxy
// would only add latency.
func (d *demo) openLock(m experiment.Member) (experiment.Lock, error) {
	for i := range m.Redis {
		m.Redis[i].Addr = d.nodes[i]
	}
	lock, err := experiment.Redlock(redlock.WithTTL(demoTTL), redlock.WithHolder(fmt.Sprintf("worker %d", m.Client+1)),
		redlock.WithGuard(redlock.GuardTrustPersistence))(m)
	if m.Client == workers {
		d.observer, _ = lock.(statusLock)
	}
	return lock, err
}

// work runs one client until ctx is canceled. The last client is the observer. Every other client is a worker, which
// repeatedly acquires the lock, does a job and releases the lock.
func (d *demo) work(ctx context.Context, c *experiment.Client) {
	if c.Number() == workers {
		d.watch(ctx, c)
		return
	}
	rng := rand.New(rand.NewPCG(d.seed, uint64(c.Number())+1))
	for c.Sleep(ctx, between(rng, 0, 20*time.Millisecond)) {
		held, err := c.Acquire(ctx, demoLock, experiment.Terms{TTL: demoTTL, Renew: true, Wait: true})
		if err == nil {
			d.job(ctx, c, held, between(rng, 3*time.Millisecond, 40*time.Millisecond))
		} else if ctx.Err() == nil {
			d.note(c.Now(), "worker %d failed to acquire the lock: %s", c.Number()+1, cli.Explain(err))
		}
	}
}

// job simulates the critical section, and then releases the lock. It returns early if the lease is lost or ctx is canceled.
func (d *demo) job(ctx context.Context, c *experiment.Client, held *experiment.Held, length time.Duration) {
	if at, planned := planLongJob(d.total); planned && c.Now() >= at && d.longJobStarted.CompareAndSwap(false, true) {
		length = longJob
		d.note(c.Now(), "worker %d starts a job of %v, long enough to need a renewal", c.Number()+1, length)
	}
	select {
	case <-time.After(length):
	case <-held.Context().Done():
	case <-ctx.Done():
	}
	// If the release fails, the lock expires with its TTL. A lost lease is already recorded through its own event.
	_ = held.Release(context.WithoutCancel(ctx))
}

// between returns a random duration in [low, high).
func between(rng *rand.Rand, low, high time.Duration) time.Duration {
	return low + time.Duration(rng.Int64N(int64(high-low)))
}

// The demo injects two faults. A stopped node is frozen: it accepts connections and requests but never replies. A killed
// node is later restarted with the data on its disk.
const (
	stopNode = experiment.Pause
	killNode = experiment.Kill
)

const (
	// cycle is the approximate duration of one round of faults.
	cycle = 15 * time.Second
	// longJob is longer than the renewal interval, a third of the TTL, so that the lease is renewed.
	longJob = 1500 * time.Millisecond
	// longJobRoom is the minimum length of a demo with a long job, as a multiple of longJob.
	longJobRoom = 8
)

// cyclesOf returns the number of rounds in a demo, and how long each takes.
func cyclesOf(total time.Duration) (cycles int, length time.Duration) {
	cycles = max(1, int((total+cycle/2)/cycle))
	return cycles, total / time.Duration(cycles)
}

// planFaults plans the faults for a demo of length total. In every cycle, one node is stopped and another one killed, for a
// while both are down, and in the end all are back. With five nodes, two failures are the most that the lock tolerates. The
// same random numbers give the same plan.
func planFaults(total time.Duration, rng *rand.Rand) (plan experiment.Schedule) {
	cycles, length := cyclesOf(total)
	for i := range cycles {
		at := func(share float64) time.Duration {
			share += 0.04 * (rng.Float64() - 0.5)
			return time.Duration((float64(i) + share) * float64(length))
		}
		add := func(kind experiment.FaultKind, node int, from, to time.Duration) {
			plan = append(plan, experiment.Fault{Kind: kind, Nodes: []int{node}, At: from, For: to - from})
		}
		stopped := rng.IntN(NodeCount)
		add(stopNode, stopped, at(0.20), at(0.56))
		add(killNode, (stopped+1+rng.IntN(NodeCount-1))%NodeCount, at(0.36), at(0.72))
	}
	return plan
}

// planLongJob returns when one worker keeps the lock for longJob, which is while two nodes are down. Short demos have
// no long job.
func planLongJob(total time.Duration) (at time.Duration, planned bool) {
	_, length := cyclesOf(total)
	return length * 42 / 100, total >= longJobRoom*longJob
}
