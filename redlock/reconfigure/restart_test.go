package reconfigure_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/reconfigure"
)

// saving makes a server save its data when it stops.
var saving = redisserver.WithConfig("--save", "3600", "1")

// newSavingFleet starts n servers that vote and save their data when they stop.
func newSavingFleet(t *testing.T, n int, opts ...redisserver.Option) []*redisserver.Server {
	t.Helper()
	servers := quorumtest.Fleet(t, n, append(opts, saving)...)
	l, err := redlock.New(optionsOf(servers...), redlock.WithEvenNodes())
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
	rounds, longest := 1, 20*time.Second // longest is the longest allowed time without a grant; it is less than a quarantine
	if testkit.FullRun() {
		rounds, longest = 10, time.Second
	}
	servers := newSavingFleet(t, 3)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var all sync.WaitGroup
	var inside, taken atomic.Int64
	var pause grants
	for i := range clients {
		l, err := redlock.New(optionsOf(servers...))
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
		err := reconfigure.Restart(ctx, reconfigure.Restarting{
			Nodes: optionsOf(servers...), Node: node, Start: starts(servers[node]),
			Progress: func(e reconfigure.RestartEvent) {
				if e.Quarantine {
					t.Errorf("node %d is in quarantine: %v", node, e.Reason)
				}
			},
		})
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
		"a fleet of one": {nodes: 1, why: "0 of 1 nodes are not a majority"},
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
			servers := newSavingFleet(t, tc.nodes)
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

// A node that comes back without its data is put in quarantine. Restart reports that, and returns only when the node votes
// again.
func TestRestart_WaitsUntilQuarantineEndsIfNodeLostItsData(t *testing.T) {
	t.Parallel()
	servers := quorumtest.Fleet(t, 3, saving)
	testkit.Must(t, newLocker(t, servers...).Bootstrap(t.Context()))
	client := redis.NewClient(optionsOf(servers[2])[0])
	defer client.Close()
	folder, err := client.ConfigGet(t.Context(), "dir").Result()
	testkit.Must(t, err)
	s := reconfigure.Restarting{Nodes: optionsOf(servers...), Node: 2}
	s.Start = func(ctx context.Context) error {
		for servers[2].Alive() {
			<-time.After(time.Millisecond)
		}
		return errors.Join(os.Remove(filepath.Join(folder["dir"], "dump.rdb")), starts(servers[2])(ctx))
	}
	var events []reconfigure.RestartEvent
	s.Progress = func(e reconfigure.RestartEvent) { events = append(events, e) }
	testkit.Must(t, reconfigure.Restart(t.Context(), s))
	if len(events) != 3 || !events[0].Stopped || !events[1].Quarantine || events[1].Left <= 0 || events[1].Reason == nil || !events[2].Votes {
		t.Errorf("events = %+v, want Stopped, Quarantine and Votes, in that order", events)
	}
	guards, err := newLocker(t, servers...).Guards(t.Context())
	testkit.Must(t, err)
	if !guards[2].Open {
		t.Errorf("guard state = %+v, want an open node", guards[2])
	}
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
			servers := newSavingFleet(t, 3)
			err := reconfigure.Restart(t.Context(), reconfigure.Restarting{Nodes: optionsOf(servers...), Start: tc.start, Patience: tc.patience})
			if err == nil || !strings.Contains(err.Error(), tc.why) {
				t.Errorf("Restart = %v, want %q", err, tc.why)
			}
		})
	}
}

// If Restarting.Stops is set, the Start function both stops and starts the server, as a restart by Kubernetes or a package
// manager does. The node must still come back without a quarantine.
func TestRestart_AvoidsQuarantineIfStartFunctionStopsServer(t *testing.T) {
	t.Parallel()
	servers := newSavingFleet(t, 3)
	s := reconfigure.Restarting{Nodes: optionsOf(servers...), Stops: true, Progress: func(e reconfigure.RestartEvent) {
		if e.Quarantine {
			t.Errorf("the node is in quarantine: %v", e.Reason)
		}
	}}
	s.Start = func(ctx context.Context) error {
		process, err := os.FindProcess(servers[0].PID())
		testkit.Must(t, err)
		testkit.Must(t, process.Signal(syscall.SIGTERM))
		return starts(servers[0])(ctx)
	}
	testkit.Must(t, reconfigure.Restart(t.Context(), s))
}
