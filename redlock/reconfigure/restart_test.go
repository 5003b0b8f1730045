package reconfigure_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/reconfigure"
)

// saving makes a server save its data when it stops.
var saving = redisserver.WithConfig("--save", "3600", "1")

// newSavingFleet starts n servers that vote, have stored this MaxTTL, and save their data when they stop.
func newSavingFleet(t *testing.T, n int, maxTTL time.Duration, opts ...redisserver.Option) []*redisserver.Server {
	t.Helper()
	servers := quorumtest.Fleet(t, n, append(opts, saving)...)
	l, err := redlock.New(optionsOf(servers...), redlock.WithEvenNodes(), redlock.WithTTL(maxTTL), redlock.WithMaxTTL(maxTTL))
	testkit.Must(t, err)
	defer l.Close()
	testkit.Must(t, l.Bootstrap(t.Context()))
	return servers
}

// starts returns a function that restarts the server once it has stopped, as a supervisor does.
func starts(server *redisserver.Server) func(context.Context) error {
	return func(ctx context.Context) error {
		for server.Alive() {
			select {
			case <-time.After(time.Millisecond):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return server.Restart(context.WithoutCancel(ctx)) // ctx is canceled as soon as the node replies, which must not kill the server
	}
}

// Clients hold locks and take new ones while all servers are restarted, one after another.
func TestProveRestart_RollingRestartDoesNotDisturbClients(t *testing.T) {
	if !testkit.FullRun() { // a full run measures time
		t.Parallel()
	}
	const clients = 8
	const ttl = redlock.DefaultTTL
	rounds, longest := 1, ttl-time.Second // longest is the longest allowed time without a grant; it is less than a quarantine
	if testkit.FullRun() {
		rounds, longest = 3, time.Second
	}
	servers := newSavingFleet(t, 3, ttl)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var all sync.WaitGroup
	var inside, taken atomic.Int64
	var pause grants
	for i := range clients {
		l, err := redlock.New(optionsOf(servers...), redlock.WithMaxTTL(ttl))
		testkit.Must(t, err)
		t.Cleanup(func() { _ = l.Close() })
		held, err := l.Acquire(ctx, fmt.Sprint("held by ", i))
		testkit.Must(t, err)
		all.Go(func() {
			for last := uint64(0); ctx.Err() == nil; taken.Add(1) {
				lease, err := l.Acquire(ctx, "job")
				if err != nil {
					if ctx.Err() == nil {
						t.Errorf("client %d: Acquire: %v", i, err)
					}
					break
				}
				pause.add(time.Now())
				if inside.Add(1) > 1 || lease.Token() <= last {
					t.Errorf("client %d overlaps another holder, or got token %d after token %d", i, lease.Token(), last)
				}
				last = lease.Token()
				inside.Add(-1)
				if err := lease.Release(context.WithoutCancel(ctx)); err != nil {
					t.Errorf("client %d cannot release: %v", i, err)
				}
			}
			if err := held.Release(context.WithoutCancel(ctx)); err != nil {
				t.Errorf("client %d has lost the lock that it held throughout: %v", i, err)
			}
		})
	}
	began := time.Now()
	for i := range rounds * len(servers) {
		node := i % len(servers)
		err := reconfigure.Restart(ctx, reconfigure.Restarting{Nodes: optionsOf(servers...), Node: node, Start: starts(servers[node])})
		if err != nil {
			t.Error(err)
			break
		}
	}
	took := time.Since(began)
	stop()
	all.Wait()
	t.Logf("%d restarts in %v: %d clients took %d locks, with %v between two of them at most",
		rounds*len(servers), took.Round(time.Second), clients, taken.Load(), pause.longest.Round(time.Millisecond))
	if pause.longest > longest {
		t.Errorf("no client acquired the lock for %v", pause.longest)
	}
}

// grants measures the longest time between two grants.
type grants struct {
	mu      sync.Mutex
	last    time.Time
	longest time.Duration
}

func (g *grants) add(now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.last.IsZero() {
		g.longest = max(g.longest, now.Sub(g.last))
	}
	g.last = now
}

func TestRestart_RefusesToBreakQuorumUnlessOutageIsAllowed(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		nodes   int
		disrupt func(t *testing.T, servers []*redisserver.Server)
		why     string
	}{
		"a fleet of one": {nodes: 1, why: "quarantine of 500ms after it, because the remaining 0 of 1 nodes are not a majority: to accept that pause, pass --force"},
		"a fleet of two": {nodes: 2, why: "1 of 2 nodes are not a majority"},
		"another node is down": {3, func(t *testing.T, servers []*redisserver.Server) {
			testkit.Must(t, servers[1].Kill())
		}, "refused"},
		"another node is in quarantine": {3, func(t *testing.T, servers []*redisserver.Server) {
			testkit.Must(t, servers[1].Kill())
			testkit.Must(t, servers[1].Restart(t.Context()))
		}, "in quarantine"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			servers := newSavingFleet(t, tc.nodes, maxTTL)
			if tc.disrupt != nil {
				tc.disrupt(t, servers)
			}
			s := reconfigure.Restarting{Nodes: optionsOf(servers...), Start: starts(servers[0])}
			if err := reconfigure.Restart(t.Context(), s); err == nil || !strings.Contains(err.Error(), tc.why) {
				t.Errorf("Restart = %v, want %q", err, tc.why)
			}
			pid := servers[0].PID()
			if !servers[0].Alive() {
				t.Fatal("the node was stopped")
			}
			s.Outage = true
			testkit.Must(t, reconfigure.Restart(t.Context(), s))
			if servers[0].PID() == pid {
				t.Error("with Outage the node was not restarted")
			}
		})
	}
}

// No client is running, so Restart has to open the node itself. The node may come back without the stored MaxTTL.
func TestRestart_WaitsForWholeQuarantine(t *testing.T) {
	t.Parallel()
	const maxTTL = 5 * time.Second
	for name, losesData := range map[string]bool{"with its data": false, "without its data": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			servers := newSavingFleet(t, 1, maxTTL)
			client := plainClient(t, servers[0])
			folder, err := client.ConfigGet(t.Context(), "dir").Result()
			testkit.Must(t, err)
			var stopped time.Time
			s := reconfigure.Restarting{Nodes: optionsOf(servers...), Outage: true, Patience: maxTTL - time.Second}
			s.Start = func(ctx context.Context) error {
				testkit.Eventually(t, "the server has exited", func() bool { return !servers[0].Alive() })
				if stopped = time.Now(); losesData {
					testkit.Must(t, os.Remove(filepath.Join(folder["dir"], "dump.rdb")))
				}
				return starts(servers[0])(ctx)
			}
			var events []reconfigure.RestartEvent
			s.Progress = func(e reconfigure.RestartEvent) {
				if events = append(events, e); e.Votes && time.Since(stopped) < maxTTL {
					t.Errorf("the node votes after %v, want at least %v", time.Since(stopped), maxTTL)
				}
			}
			testkit.Must(t, reconfigure.Restart(t.Context(), s))
			if len(events) != 3 || !events[0].Stopped || !events[1].Quarantine || events[1].Left <= 0 || events[1].Reason == nil || !events[2].Votes {
				t.Errorf("events = %+v, want Stopped, Quarantine and Votes, in that order", events)
			}
			if !isOpen(t, servers[0]) {
				t.Error("the node is not open")
			}
		})
	}
}

// The nodes have no MaxTTL, and look unused.
func TestRestart_OpensNoNodeThatHasLostItsData(t *testing.T) {
	t.Parallel()
	servers := newSavingFleet(t, 3, time.Minute)
	for _, server := range servers {
		testkit.Must(t, plainClient(t, server).FlushAll(t.Context()).Err())
	}
	for _, outage := range []bool{false, true, false} {
		err := reconfigure.Restart(t.Context(), reconfigure.Restarting{Nodes: optionsOf(servers...), Outage: outage, Start: starts(servers[0])})
		if err == nil || !strings.Contains(err.Error(), "until a client that acquires locks ends it") {
			t.Errorf("Restart = %v, want a refusal that asks for a client", err)
		}
	}
	if slices.ContainsFunc(servers, func(server *redisserver.Server) bool { return isOpen(t, server) }) {
		t.Error("a node was opened")
	}
}

func TestRestart_LeavesDecisionToClientsThatTrustPersistence(t *testing.T) {
	t.Parallel()
	const maxTTL = time.Hour
	servers := newSavingFleet(t, 1, maxTTL, redisserver.WithPersistence())
	s := reconfigure.Restarting{Nodes: optionsOf(servers...), Outage: true, Start: starts(servers[0])}
	s.Progress = func(e reconfigure.RestartEvent) {
		if e.Quarantine { // Restart has connected before any client
			l, err := redlock.New(optionsOf(servers...), redlock.WithMaxTTL(maxTTL), redlock.WithGuard(redlock.GuardTrustPersistence))
			testkit.Must(t, err)
			defer l.Close()
			testkit.Must(t, l.Do(t.Context(), "job", func(context.Context, *redlock.Lease) error { return nil }, redlock.WithMaxWait(time.Minute)))
		}
	}
	testkit.Must(t, reconfigure.Restart(t.Context(), s))
}

func TestRestart_FailsIfNodeDoesNotComeBack(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		start    func(context.Context) error
		patience time.Duration
		why      string
	}{
		"nobody starts the node": {nil, 100 * time.Millisecond, "has not come back within 100ms: start it"},
		"it cannot be started":   {func(context.Context) error { return errors.New("no such unit") }, 0, "no such unit"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			servers := newSavingFleet(t, 3, maxTTL)
			err := reconfigure.Restart(t.Context(), reconfigure.Restarting{Nodes: optionsOf(servers...), Start: tc.start, Patience: tc.patience})
			if err == nil || !strings.Contains(err.Error(), tc.why) {
				t.Errorf("Restart = %v, want %q", err, tc.why)
			}
		})
	}
}

// If Restarting.Stops is set, the Start function both stops and starts the server, as a restart by Kubernetes or a package
// manager does.
func TestRestart_LetsStartFunctionStopServer(t *testing.T) {
	t.Parallel()
	servers := newSavingFleet(t, 3, maxTTL)
	s := reconfigure.Restarting{Nodes: optionsOf(servers...), Stops: true}
	s.Start = func(ctx context.Context) error {
		process, err := os.FindProcess(servers[0].PID())
		testkit.Must(t, err)
		testkit.Must(t, process.Signal(syscall.SIGTERM))
		return starts(servers[0])(ctx)
	}
	testkit.Must(t, reconfigure.Restart(t.Context(), s))
}
