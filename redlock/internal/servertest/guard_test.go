package servertest_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// A guardScenario has three servers and two clients, a holder and a rival. The holder cannot reach the third server, so
// its key is only on the first two. The second server then loses the key. Without the restart guard, the rival could now
// get a majority from the second and the third server.
type guardScenario struct {
	*lab
	holder, rival *redlock.Locker
	spare         *redisserver.Server // can take over the second server's address
}

func newGuardScenario(t *testing.T, policy redlock.GuardPolicy, f dataLoss) *guardScenario {
	t.Helper()
	soon := redisserver.WithConfig("--repl-diskless-sync-delay", "0") // a replica gets its data without delay
	s := &guardScenario{lab: labOn(t, quorumtest.Fleet(t, 3, soon)), spare: quorumtest.RedisServer(t, soon)}
	settings := []redlock.Option{
		redlock.WithGuard(policy), redlock.WithMaxTTL(10 * time.Second), redlock.WithHooks(quietHooks()),
	}
	if policy != redlock.GuardOff {
		bootstrap(t, s.direct())
		settings = append(settings, f.clients...)
	}
	s.holder = s.locker(settings...)
	// The rival reaches the second server through the proxy, as the holder does, because the test later redirects that
	// proxy to another server. The rival connects to the other two servers directly.
	s.rival = s.open([]string{s.servers[0].Addr(), s.proxies[1].Addr(), s.servers[2].Addr()}, settings)
	for _, l := range []*redlock.Locker{s.holder, s.rival} {
		mustRelease(t, mustTry(t, l, "warm"))
	}
	s.proxies[2].Refuse(true)
	s.proxies[2].Reset()
	return s
}

// bootstrap ends the quarantine of all nodes. It retries, because requests can time out on a slow machine.
func bootstrap(t *testing.T, l *redlock.Locker) {
	t.Helper()
	testkit.Eventually(t, "all nodes are open", func() bool { return l.Bootstrap(t.Context(), redlock.Forced()) == nil })
}

// redirect makes the second node's address lead to another server.
func (s *guardScenario) redirect() {
	s.proxies[1].Retarget(s.spare.Addr())
	s.proxies[1].Reset()
}

// quietHooks returns hooks that suppress the default warning about a quarantine.
func quietHooks() redlock.Hooks {
	return redlock.Hooks{NodeQuarantined: func(redlock.QuarantinedEvent) {}}
}

// A dataLoss is one way in which a server can lose a lock.
type dataLoss struct {
	clients []redlock.Option // the options that the guard needs to detect this loss
	// before runs before the lock is acquired. It returns the function that later makes the server lose the lock.
	before func(s *guardScenario) (forget func())
}

func dataLosses() map[string]dataLoss {
	return map[string]dataLoss{
		"a restart without persistence": {before: func(s *guardScenario) func() { return s.restart }},
		"a new server at the address":   {before: func(s *guardScenario) func() { return s.redirect }},
		"a restart from a snapshot older than the lock": {before: func(s *guardScenario) func() {
			testkit.Must(s.t, s.admin[1].Save(s.t.Context()).Err())
			return s.restart
		}},
		"FLUSHALL": {before: func(s *guardScenario) func() {
			return func() { testkit.Must(s.t, s.admin[1].FlushAll(s.t.Context()).Err()) }
		}},
		"a warm standby that has all but the lock": {before: func(s *guardScenario) func() {
			meta := s.admin[1].HGetAll(s.t.Context(), "redlock:meta").Val()
			return func() {
				if len(meta) > 0 {
					testkit.Must(s.t, s.spareClient().HSet(s.t.Context(), "redlock:meta", meta).Err())
				}
				s.redirect()
			}
		}},
		"REPLICAOF another server, and back": {before: func(s *guardScenario) func() {
			l := s.open([]string{s.spare.Addr()}, []redlock.Option{redlock.WithNamespace("elsewhere"), redlock.WithHooks(quietHooks())})
			bootstrap(s.t, l) // the spare server is in use as a lock node of an unrelated set of nodes
			return s.follow
		}},
		"REPLICAOF its own replica from before, and back": {
			clients: []redlock.Option{redlock.WithRunCheck()},
			before: func(s *guardScenario) func() {
				s.replicate()
				return s.follow
			},
		},
		"a replica takes over, and gives back": {before: func(s *guardScenario) func() {
			s.replicate()
			return func() {
				s.redirect()
				s.awaitRivalConnected()
				s.follow()
				s.proxies[1].Retarget(s.servers[1].Addr())
				s.proxies[1].Reset()
			}
		}},
	}
}

// restart crashes the second server and starts it again.
func (s *guardScenario) restart() {
	testkit.Must(s.t, s.servers[1].Kill())
	testkit.Must(s.t, s.servers[1].Restart(s.t.Context()))
}

func (s *guardScenario) spareClient() *redis.Client {
	return connect(s.t, &redis.Options{Addr: s.spare.Addr()})
}

// replicate makes the spare server a copy of the second one in its current state.
func (s *guardScenario) replicate() {
	s.t.Helper()
	copyOf(s.t, s.spareClient(), s.servers[1].Addr(), func() bool { return true })
}

// awaitRivalConnected makes the rival connect to all addresses, so that it learns the identity of each server.
func (s *guardScenario) awaitRivalConnected() {
	s.t.Helper()
	testkit.Eventually(s.t, "the rival sees all servers", func() bool {
		guards, err := s.rival.Guards(s.t.Context())
		return err == nil && !slices.ContainsFunc(guards, func(g redlock.NodeGuard) bool { return g.Err != nil })
	})
}

// follow replaces the second server's data with that of the spare server, while clients stay connected. To do so, it makes
// the second server a replica of the spare server, waits for the synchronization, and makes it a master again.
func (s *guardScenario) follow() {
	s.t.Helper()
	copyOf(s.t, s.admin[1], s.spare.Addr(), func() bool { return s.admin[1].Exists(s.t.Context(), "job").Val() == 0 })
}

// copyOf makes server a replica of the server at addr. Once the synchronization is complete and copied returns true, it
// makes server a master again.
func copyOf(t *testing.T, server *redis.Client, addr string, copied func() bool) {
	t.Helper()
	host, port, err := net.SplitHostPort(addr)
	testkit.Must(t, err)
	testkit.Must(t, server.Do(t.Context(), "REPLICAOF", host, port).Err())
	testkit.Eventually(t, "the replica has its master's data", func() bool {
		info := server.Info(t.Context(), "replication").Val()
		return copied() && strings.Contains(info, "master_link_status:up") && strings.Contains(info, "master_sync_in_progress:0")
	})
	testkit.Must(t, server.Do(t.Context(), "REPLICAOF", "NO", "ONE").Err())
}

// A server loses the key of a lock that is still held. With redsync and other libraries that trust a restarted server, a
// second client then gets the lock. This library behaves the same with GuardOff. With the restart guard on, the second
// client must be refused.
func TestProveGuard_PreventsSecondHolderAfterRedisLosesData(t *testing.T) {
	t.Parallel()
	for name, f := range dataLosses() {
		for _, policy := range []redlock.GuardPolicy{redlock.GuardOff, redlock.GuardDefault} {
			t.Run(fmt.Sprintf("%s, guard %v", name, policy), func(t *testing.T) {
				s := newGuardScenario(t, policy, f)
				forget := f.before(s)
				lease := mustTry(t, s.holder, "job", redlock.WithTTL(10*time.Second), redlock.WithoutRenewal())
				forget()
				second, err := s.rivalTries()
				switch {
				case !lease.Valid():
					t.Fatalf("the first lease has already expired: this machine is too busy for the test")
				case policy == redlock.GuardOff && err != nil:
					t.Errorf("the second client was refused even without the guard, so the test shows nothing: %v", err)
				case policy == redlock.GuardOff:
					mustRelease(t, second)
				default:
					var quarantine *redlock.QuarantineError
					if !errors.As(err, &quarantine) || quarantine.Until.IsZero() {
						t.Errorf("the second client got %v, want a QuarantineError with an end time", err)
					}
					s.wantOnlySecondInQuarantine()
				}
				mustRelease(t, lease)
			})
		}
	}
}

// rivalTries calls TryAcquire until it succeeds or reports a quarantine. It retries other errors, because connections that
// were just closed need a moment to reopen.
func (s *guardScenario) rivalTries() (lease *redlock.Lease, err error) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Second)
	defer cancel()
	var quarantine *redlock.QuarantineError
	for {
		lease, err = s.rival.TryAcquire(ctx, "job", redlock.WithTTL(10*time.Second))
		if err == nil || errors.As(err, &quarantine) || ctx.Err() != nil {
			return lease, err
		}
		<-time.After(20 * time.Millisecond)
	}
}

// wantOnlySecondInQuarantine fails the test unless only the second node is in quarantine.
func (s *guardScenario) wantOnlySecondInQuarantine() {
	s.t.Helper()
	guards, err := s.rival.Guards(s.t.Context())
	testkit.Must(s.t, err)
	for i, g := range guards {
		if g.Err != nil || g.Open != (i != 1) || g.RunID == "" || (g.Quarantine > 0) != (i == 1) {
			s.t.Errorf("guard state of node %d = %+v, want only node 1 in quarantine", i, g)
		}
	}
}
