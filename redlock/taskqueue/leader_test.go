//go:build unix

package taskqueue_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/process"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// lockNodes are lock nodes in memory, to which each elector of a test has its own connections.
type lockNodes struct {
	t     testing.TB
	clock clock.Clock
	nodes []*memnode.Node
}

func newLockNodes(t testing.TB) *lockNodes {
	t.Helper()
	c := &lockNodes{t: t, clock: clock.Process()}
	for i := range 3 {
		c.nodes = append(c.nodes, memnode.New(fmt.Sprintf("mem-%d", i+1), c.clock))
	}
	return c
}

// elector returns an elector that campaigns again right after it has resigned.
func (c *lockNodes) elector(opts ...leader.Option) *leader.Elector {
	c.t.Helper()
	nodes := make([]quorum.Node, len(c.nodes))
	for i, node := range c.nodes {
		nodes[i] = node.Connect()
	}
	l, err := redlock.NewWithNodes(nodes, redlock.WithClock(c.clock), redlock.WithTTL(time.Second))
	testkit.Must(c.t, err)
	c.t.Cleanup(func() { _ = l.Close() })
	e, err := leader.New(l, "mail", append(opts, leader.WithBackoff(time.Millisecond, time.Second))...)
	testkit.Must(c.t, err)
	c.t.Cleanup(func() { _ = e.Close() })
	return e
}

// Every write of a Maintainer needs the leader's fencing token. If the elector issues no tokens, winning an election would
// be useless, so Run returns a ConfigError immediately instead of campaigning forever.
func TestMaintainer_RunRejectsElectorWithoutFencingTokens(t *testing.T) {
	t.Parallel()
	elector := newLockNodes(t).elector(leader.WithLease(redlock.WithoutToken()))
	m, err := taskqueue.NewMaintainer(newClient(t), "mail", elector)
	testkit.Must(t, err)
	var config *taskqueue.ConfigError
	if err := m.Run(t.Context()); !errors.As(err, &config) || !strings.Contains(err.Error(), "WithoutToken") {
		t.Errorf("Run: %v, want a *ConfigError that names the option", err)
	}
}

// newMaintained starts a testbed whose workers run Maintainers and elect one leader. The election uses three separate lock
// nodes.
func newMaintained(t *testing.T, spec workerSpec) *testbed {
	t.Helper()
	for _, server := range quorumtest.LockNodes(t, 3) {
		spec.Locks = append(spec.Locks, server.Addr())
	}
	return newTestbed(t, 3, spec)
}

// Each tick of a schedule adds exactly one task, while successive leaders are alternately killed and made to resign. This is
// guarantee Q7 in chaos/development.md.
func TestProveCron_AddsEachTickOnceAcrossLeaderChanges(t *testing.T) {
	t.Parallel()
	const every = 100 * time.Millisecond
	reign, ticks := scaled(4, 20), scaled(8, 1_000)
	p := newMaintained(t, workerSpec{Cron: every})
	awaitTicks := func(n int) {
		testkit.Eventually(t, "the schedule has added more tasks", func() bool { return p.client.XLen(t.Context(), tasksKey).Val() >= int64(n) })
	}
	resignations, token := 0, uint64(0)
	for n, kill := reign, true; n <= ticks; n, kill = n+reign, !kill {
		awaitTicks(n)
		sl, newest := p.leader(token)
		token = newest
		if kill {
			p.do(sl, (*process.Process).Kill)
		} else {
			p.resign(sl)
			resignations++
		}
	}
	p.leader(token)
	awaitTicks(ticks + reign)
	p.end()
	added, deaths := checkTicks(t, p.client, every.Milliseconds()), p.totals(0).deaths
	t.Logf("%d ticks added, each once; leaders killed %d times, and resigned %d times", added, deaths, resignations)
	if want := ticks / reign; deaths+resignations != want {
		t.Errorf("leaders were killed %d times, and resigned %d times, want %d in all", deaths, resignations, want)
	}
}

// A leader whose process was suspended until another one took over can no longer change the queue. The test checks every
// command that the server runs, using MONITOR. This is guarantee L2 in chaos/development.md.
func TestProveMaintainer_SuspendedLeaderCannotWrite(t *testing.T) {
	t.Parallel()
	p := newMaintained(t, workerSpec{})
	m := newMonitor(t, p.data.Addr())
	rounds := scaled(4, 100)
	token := uint64(0)
	for range rounds {
		sl, newest := p.leader(token)
		token = newest
		p.do(sl, (*process.Process).Suspend)
		publish(t, p.client, "p", taskqueue.Delay(time.Millisecond))
		testkit.Eventually(t, "another process leads", func() bool { return stats(t, p.client).Token > token })
		p.do(sl, (*process.Process).Resume)
		testkit.Eventually(t, "the server has rejected the old leader", func() bool { return p.find(lineStale, token) != nil })
	}
	testkit.Eventually(t, "all delayed tasks are moved", func() bool { return stats(t, p.client).Delayed == 0 })
	terms, writes, accepted := m.verdict(t, p.client)
	t.Logf("%d leaders paused: %d terms, %d writes; stale maintenance tried %d times, accepted %d", rounds, terms, writes, p.totals(0).refused, accepted)
	// The first leader may have been elected before the monitor started, and may not have written since. The monitor may
	// therefore see one term fewer than there were leaders.
	if accepted != 0 || terms < rounds {
		t.Errorf("%d stale writes accepted in %d terms; want 0 in at least %d", accepted, terms, rounds)
	}
}

// A consumer and a Maintainer of an empty queue together cause at most five commands per second.
func TestProveIdleQueue_SendsFewCommands(t *testing.T) {
	t.Parallel()
	c, lockNodes := newClient(t), newLockNodes(t)
	m, err := taskqueue.NewMaintainer(c, queue, lockNodes.elector())
	testkit.Must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = m.Run(ctx) })
	t.Cleanup(running.Wait)
	t.Cleanup(cancel)
	start(t, c, doNothing, taskqueue.WithReclaim(taskqueue.DefaultReclaim))
	testkit.Eventually(t, "the consumer and the leader have started", func() bool {
		s := stats(t, c)
		return s.Token > 0 && len(s.Groups) == 1
	})
	commands := func() (n int64) {
		_, err := fmt.Sscan(c.InfoMap(t.Context(), "stats").Val()["Stats"]["total_commands_processed"], &n)
		testkit.Must(t, err)
		return n
	}
	took := time.Duration(scaled(1, 60)) * time.Second
	before := commands()
	<-time.After(took)
	rate := float64(commands()-before-1) / took.Seconds()
	t.Logf("an idle consumer with a leader asks %.2f commands a second, those within scripts included", rate)
	if testkit.FullRun() && rate > 5 {
		t.Errorf("%.2f commands a second, want at most 5", rate)
	}
}

// Staging and production have separate data servers but share the lock servers. Their Maintainers therefore compete in one
// election, and only one environment gets a leader. The Maintainer of the other environment logs advice to use
// WithNamespace.
func TestProveMaintainer_WarnsIfLeaderUsesAnotherDataServer(t *testing.T) {
	locks, lines := newLockNodes(t), noticetest.Capture(t)
	var running sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	t.Cleanup(func() {
		stop()
		running.Wait()
	})
	run := func(c *redis.Client) {
		m, err := taskqueue.NewMaintainer(c, queue, locks.elector(), taskqueue.WithHousekeeping(taskqueue.MinTick))
		testkit.Must(t, err)
		running.Go(func() { _ = m.Run(ctx) })
	}
	staging, production := newClient(t), newClient(t)
	run(staging)
	testkit.Eventually(t, "staging has a leader", func() bool { return stats(t, staging).Token > 0 })
	run(staging) // a second candidate on the same data server must not warn
	<-time.After(5 * time.Second)
	if lines.String() != "" {
		t.Errorf("with only one environment the log is %q, want it empty", lines.String())
	}
	run(production)
	testkit.Eventually(t, "the problem is logged", func() bool { return strings.Contains(lines.String(), "WithNamespace") })
}
