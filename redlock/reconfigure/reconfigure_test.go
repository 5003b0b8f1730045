package reconfigure_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/reconfigure"
)

func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

// maxTTL is the MaxTTL of all Lockers in these tests. It determines how long a reconfiguration takes.
const maxTTL = 500 * time.Millisecond

func optionsOf(servers ...*redisserver.Server) []*redis.Options {
	var list []*redis.Options
	for _, s := range servers {
		list = append(list, &redis.Options{Addr: s.Addr()})
	}
	return list
}

func newLocker(t *testing.T, servers ...*redisserver.Server) *redlock.Locker {
	t.Helper()
	l, err := redlock.New(optionsOf(servers...), redlock.WithTTL(maxTTL), redlock.WithMaxTTL(maxTTL), redlock.WithHooks(redlock.Hooks{
		NodeQuarantined: func(redlock.QuarantinedEvent) {},
	}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func plainClient(t *testing.T, server *redisserver.Server) *redis.Client {
	client := redis.NewClient(&redis.Options{Addr: server.Addr(), ReadTimeout: time.Minute})
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// isOpen reports whether the server's present process votes.
func isOpen(t *testing.T, server *redisserver.Server) bool {
	client := plainClient(t, server)
	open := client.HGet(t.Context(), "redlock:meta", "open").Val()
	return open != "" && strings.Contains(client.Info(t.Context(), "server").Val(), "run_id:"+open+"\r")
}

func settings(from, to []*redisserver.Server) reconfigure.Settings {
	s := reconfigure.Settings{MaxTTL: maxTTL}
	s.From, s.To = optionsOf(from...), optionsOf(to...)
	return s
}

func TestRun_NewNodeListGrantsLocksOnlyAfterOldLeasesEnd(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		from, to []int // indexes into six servers
		down     []int
	}{
		"a node is replaced":                      {from: []int{0, 1, 2}, to: []int{0, 1, 3}},
		"a node that does not answer is replaced": {from: []int{0, 1, 2}, to: []int{0, 1, 3}, down: []int{2}},
		"three become five":                       {from: []int{0, 1, 2}, to: []int{0, 1, 2, 3, 4}},
		"five become three":                       {from: []int{0, 1, 2, 3, 4}, to: []int{0, 1, 2}},
		"all nodes are replaced":                  {from: []int{0, 1, 2}, to: []int{3, 4, 5}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			servers := quorumtest.Fleet(t, 6)
			pick := func(list []int) (picked []*redisserver.Server) {
				for _, i := range list {
					picked = append(picked, servers[i])
				}
				return picked
			}
			from, to := pick(tc.from), pick(tc.to)
			old := newLocker(t, from...)
			testkit.Must(t, old.Bootstrap(t.Context()))
			lease, err := old.Acquire(t.Context(), "job")
			testkit.Must(t, err)
			for _, server := range pick(tc.down) {
				testkit.Must(t, server.Kill())
			}
			began := time.Now()
			s := settings(from, to)
			var opened []string
			s.Progress = func(e reconfigure.Event) {
				if e.Opened != "" {
					opened = append(opened, e.Opened)
				}
			}
			testkit.Must(t, reconfigure.Run(t.Context(), s))
			if took := time.Since(began); took < maxTTL || len(opened) != len(to) {
				t.Errorf("Run took %v and opened %v, want all nodes of the new list to be opened after at least %v", took, opened, maxTTL)
			}
			if lease.Valid() { // the lease could be renewed only until the nodes were drained
				t.Fatal("a lease on the old nodes is still valid after Run")
			}
			next := newLocker(t, to...)
			after, err := next.Acquire(t.Context(), "job")
			testkit.Must(t, err)
			if after.Token() <= lease.Token() {
				t.Errorf("token %d after token %d", after.Token(), lease.Token())
			}
			_ = after.Release(t.Context()) // on a busy machine, the short lease may have ended
			for _, g := range guardsOf(t, next) {
				if !g.Open || g.Nodes != len(to) {
					t.Errorf("guard state = %+v, want an open node that knows the new number of nodes", g)
				}
			}
			if len(tc.down) == 0 {
				// Until a removed node has replied, the nodes that both lists share can grant the lock. That is safe, because
				// they are a majority of the new list too.
				testkit.Eventually(t, "a client with the old list gets a ConfigError", func() bool {
					_, err := old.TryAcquire(t.Context(), "job", redlock.WithoutRenewal())
					return isConfig(err)
				})
			}
			plan, err := reconfigure.Preview(t.Context(), settings(from, to))
			if err != nil || !plan.Done {
				t.Errorf("Preview after Run = %+v, %v; want Done", plan, err)
			}
			testkit.Must(t, reconfigure.Run(t.Context(), settings(from, to)))
		})
	}
}

// guardsOf returns the guard state of every node. On a busy machine, a node may miss the timeout of one call.
func guardsOf(t *testing.T, l *redlock.Locker) (guards []redlock.NodeGuard) {
	t.Helper()
	testkit.EventuallySucceeds(t, "every node has replied", func() (err error) {
		guards, err = l.Guards(t.Context())
		for _, g := range guards {
			err = errors.Join(err, g.Err)
		}
		return err
	})
	return guards
}

func isConfig(err error) bool {
	_, is := errors.AsType[*redlock.ConfigError](err)
	return is
}

// Drain deletes the field "open" from the node's hash redlock:meta. The node then grants no locks, even to clients that
// are already connected. A second Drain does not restart the wait for old leases to expire, and Finish does not reopen the
// node before that wait is over.
func TestDrain_StopsNodeGrantingLocksUntilWaitIsOver(t *testing.T) {
	t.Parallel()
	server := quorumtest.Fleet(t, 1)[0]
	testkit.Must(t, newLocker(t, server).Bootstrap(t.Context()))
	client := redis.NewClient(&redis.Options{Addr: server.Addr()})
	defer client.Close()
	node, err := redisnode.New(&redis.Options{Addr: server.Addr()}, clock.System())
	testkit.Must(t, err)
	defer node.Close()
	change := node.Reconfigure("a change")
	defer change.Close()
	state, err := change.Drain(t.Context())
	testkit.Must(t, err)
	if state.Open || state.Phase != redisnode.ReconfigureWaiting || state.Sizes["cfg"] != 0 {
		t.Errorf("state after Drain = %+v, want closed and waiting, with the size reset to 0", state)
	}
	if open, err := client.HGet(t.Context(), "redlock:meta", "open").Result(); !errors.Is(err, redis.Nil) {
		t.Errorf("the marker's field open = %q, %v; want it deleted, because a vote checks only that field", open, err)
	}
	again, err := change.Drain(t.Context())
	testkit.Must(t, err)
	if again.Passed < state.Passed || again.Phase != redisnode.ReconfigureWaiting {
		t.Errorf("state after a second Drain = %+v, want the wait to continue from %+v", again, state)
	}
	early, err := change.Finish(t.Context(), redisnode.NewFleet{Size: 1, Wait: time.Hour})
	testkit.Must(t, err)
	if early.Open || early.Phase != redisnode.ReconfigureWaiting {
		t.Errorf("state after an early Finish = %+v, want closed and waiting", early)
	}
}

// A node that was removed from the list grants no locks, even in a namespace that it has never seen. Otherwise clients with
// the old list and clients with the new list could hold the same lock.
func TestRun_RemovedNodesGrantNoLocksEvenInNewNamespaces(t *testing.T) {
	t.Parallel()
	servers := quorumtest.Fleet(t, 6)
	from, to := servers[:3], servers[3:]
	testkit.Must(t, newLocker(t, from...).Bootstrap(t.Context()))
	testkit.Must(t, reconfigure.Run(t.Context(), settings(from, to)))
	tenant := func(servers []*redisserver.Server) *redlock.Locker {
		l, err := redlock.New(optionsOf(servers...), redlock.WithTTL(maxTTL), redlock.WithMaxTTL(maxTTL), redlock.WithNamespace("tenant"))
		testkit.Must(t, err)
		t.Cleanup(func() { _ = l.Close() })
		return l
	}
	lease, err := tenant(to).Acquire(t.Context(), "job")
	testkit.Must(t, err)
	defer lease.Release(t.Context())
	_, err = tenant(from).Acquire(t.Context(), "job")
	if _, is := errors.AsType[*redlock.ConfigError](err); !is {
		t.Errorf("a client with the old list: %v, want a ConfigError", err)
	}
}

// Each subtest cancels Run after a different number of progress events. Wherever Run is interrupted, no two clients may
// hold the same lock, and a second Run must complete the reconfiguration.
func TestRun_IsSafeToInterruptAndRepeat(t *testing.T) {
	t.Parallel()
	for _, events := range []int{1, 2, 3, 4, 5, 6, 7} {
		t.Run(fmt.Sprint("after event ", events), func(t *testing.T) {
			t.Parallel()
			servers := quorumtest.Fleet(t, 5)
			from, to := servers[:3], servers
			old, next := newLocker(t, from...), newLocker(t, to...)
			testkit.Must(t, old.Bootstrap(t.Context()))
			lease, err := old.Acquire(t.Context(), "job")
			testkit.Must(t, err)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			s := settings(from, to)
			seen := 0
			s.Progress = func(reconfigure.Event) {
				if seen++; seen == events {
					cancel()
				}
			}
			interrupted := reconfigure.Run(ctx, s)
			if lost, err := next.TryAcquire(t.Context(), "job"); err == nil && lease.Valid() {
				t.Errorf("after Run returned %v, the old and the new list both granted the lock: %v", interrupted, lost)
			}
			<-lease.Context().Done()
			if _, err := old.TryAcquire(t.Context(), "job"); err == nil {
				t.Error("a client with the old list gets the lock from nodes that are drained")
			}
			testkit.Must(t, reconfigure.Run(t.Context(), settings(from, to)))
			got, err := newLocker(t, to...).Acquire(t.Context(), "another")
			testkit.Must(t, err)
			_ = got.Release(t.Context()) // on a busy machine, the short lease may have ended
		})
	}
}

// While Run waits for the old leases to expire, a node restarts and loses the record that it was drained. Run must drain
// that node again.
func TestRun_DrainsRestartedNodeAgain(t *testing.T) {
	t.Parallel()
	servers := quorumtest.Fleet(t, 4)
	testkit.Must(t, newLocker(t, servers[:3]...).Bootstrap(t.Context()))
	s := settings(servers[:3], []*redisserver.Server{servers[0], servers[1], servers[3]})
	var drained []string
	s.Progress = func(e reconfigure.Event) {
		if e.Drained != "" {
			drained = append(drained, e.Drained)
		}
		if e.Left > 0 {
			testkit.Must(t, servers[1].Kill())
			testkit.Must(t, servers[1].Restart(t.Context()))
		}
	}
	testkit.Must(t, reconfigure.Run(t.Context(), s))
	if want := []string{servers[0].Addr(), servers[1].Addr(), servers[2].Addr(), servers[3].Addr(), servers[1].Addr()}; !slices.Equal(drained, want) {
		t.Errorf("drained %v, want %v", drained, want)
	}
}

func TestRun_RejectsInvalidOrUnavailableNodeLists(t *testing.T) {
	t.Parallel()
	servers := quorumtest.Fleet(t, 6)
	testkit.Must(t, newLocker(t, servers[:3]...).Bootstrap(t.Context()))
	testkit.Must(t, newLocker(t, servers[3:]...).Bootstrap(t.Context()))
	tests := map[string]struct {
		from, to []*redisserver.Server
		want     string
	}{
		"no old node":                 {to: servers[:1], want: "From has 0 nodes"},
		"a node twice":                {from: append(servers[:1:1], servers[0]), to: servers[:1], want: "is listed twice"},
		"a new node of another fleet": {from: servers[:3], to: servers[1:4], want: "already grants locks with other nodes"},
		"another number of old nodes": {from: servers[:2], to: servers[:1], want: "is in use as one of 3 nodes (cfg)"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			if err := reconfigure.Run(t.Context(), settings(tc.from, tc.to)); err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("error %v, want %q", err, tc.want)
			}
		})
	}
	testkit.Must(t, errors.Join(servers[0].Kill(), servers[1].Kill()))
	if _, err := reconfigure.Preview(t.Context(), settings(servers[:3], servers[2:3])); err == nil || !strings.Contains(err.Error(), "they are a majority") {
		t.Errorf("Preview with a majority of the old nodes down: error %v, want a refusal", err)
	}
	if _, err := reconfigure.Preview(t.Context(), settings(servers[:3], servers[:3])); err == nil || !strings.Contains(err.Error(), "of the new list is unavailable") {
		t.Errorf("Preview with nodes of the new list down: error %v, want a refusal", err)
	}
	for _, g := range guardsOf(t, newLocker(t, servers[3:]...)) {
		if !g.Open {
			t.Errorf("guard state after a refused change = %+v, want the node to be still open", g)
		}
	}
}
