package failover

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
)

// Servers and Sentinels move to new addresses at random, mixed with failovers and client restarts. An old address then
// refuses connections, times out, or leads to a second, unrelated Redis installation. The addresses listed in the clients'
// URL fail in these three ways too, but only one of them at a time. The test leaves out two faults from which no client
// could find the right primary: a majority of the URL's addresses leading to the second installation, and Sentinels
// reporting a primary address that now belongs to the second installation.
func TestProveRandomMoves_LockStaysSafeAndRecovers(t *testing.T) {
	quorumtest.NeedsRedis(t, 7, 0, "package topology")
	t.Parallel()
	duration, seed := soakSettings(t)
	for i, kind := range []struct {
		name  string
		start func(*movingSoak) (fault func())
	}{{"sentinel", (*movingSoak).startSentinel}, {"cluster", (*movingSoak).startCluster}} {
		t.Run(kind.name, func(t *testing.T) {
			t.Parallel()
			s := &movingSoak{soak: soak{t: t, rng: rand.New(rand.NewPCG(seed, uint64(i))), group: newHistory()}}
			s.run(kind.name, kind.start(s), duration)
		})
	}
}

// A movingSoak is one installation under random moves.
type movingSoak struct {
	soak
	url string
	// listed holds the addresses in the clients' URL. informants holds the server behind each of these addresses: a Sentinel
	// or Cluster node that clients ask for the primary.
	listed     []topology.Address
	informants []*topology.Server
	// servers are the data servers.
	servers []*topology.Server
	// foreignInformant is a server of the second installation. Asked for the primary, it reports foreignPrimary.
	foreignInformant, foreignPrimary *topology.Server
	clients                          [soakClients]soakClient
}

// A soakClient is a Locker with its workers.
type soakClient struct {
	locker *redlock.Locker
	stop   func()
}

func (s *movingSoak) run(name string, serverFault func(), duration time.Duration) {
	s.t.Cleanup(func() { s.report(name, duration) }) // runs after the clients have stopped, and also if a step fails
	for i := range s.clients {
		s.startClient(i)
	}
	s.awaitGrant(s.clients[0].locker, "before the faults")
	for end := time.Now().Add(duration); time.Now().Before(end); s.pause(0, 2*soakTTL) {
		switch n := s.rng.IntN(10); {
		case n < 2:
			s.spoilListedAddress()
		case n < 3:
			i := s.rng.IntN(soakClients)
			s.note("client", "client %d restarts", i)
			s.clients[i].stop()
			s.startClient(i)
		case n < 4:
			s.note("disconnect", "all servers close their clients' connections")
			for _, server := range s.servers {
				testkit.Must(s.t, server.Do(s.t.Context(), "CLIENT", "KILL", "TYPE", "normal"))
			}
		default:
			serverFault()
		}
	}
	for i, c := range s.clients {
		s.awaitGrant(c.locker, fmt.Sprint("after the faults, client ", i))
	}
}

func (s *movingSoak) report(name string, duration time.Duration) {
	s.checkSafety()
	var sum totals
	sum.add(s.group)
	counts := make(map[string]int)
	for _, f := range s.faults {
		counts[f.kind]++
	}
	s.t.Logf("%d grants, %d overlaps, %d tokens out of order, %d keys in the other installation; faults: %s",
		sum.grants, sum.overlaps, sum.misordered, expectNoKeys(s.t, s.foreignPrimary), strings.TrimPrefix(fmt.Sprint(counts), "map"))
	saveRecords(s.t, !s.t.Failed(), sum.record("moves/"+name, groupSubject, duration, counts))
}

// startClient opens a new Locker, which knows only the addresses in the URL, and lets it compete for the locks.
func (s *movingSoak) startClient(i int) {
	locker := openLocker(s.t, soakTTL, s.url)
	ctx, cancel := context.WithCancel(s.t.Context())
	var workers sync.WaitGroup
	for name, longest := range soakLocks {
		workers.Go(func() { compete(ctx, s.group, locker, name, longest) })
	}
	stop := func() {
		cancel()
		workers.Wait()
		_ = locker.Close() // the servers may be down
	}
	s.t.Cleanup(stop)
	s.clients[i] = soakClient{locker, stop}
}

// list creates the addresses of the URL.
func (s *movingSoak) list(newAddress func(*topology.Server) (topology.Address, error), informants []*topology.Server) (addrs []string) {
	for _, informant := range informants {
		address, err := newAddress(informant)
		testkit.Must(s.t, err)
		s.listed, addrs = append(s.listed, address), append(addrs, address.String())
	}
	s.informants = informants
	return addrs
}

// spoilListedAddress breaks one random address of the URL, and repairs all the others.
func (s *movingSoak) spoilListedAddress() {
	spoiled := s.rng.IntN(len(s.listed))
	for i, address := range s.listed {
		if i != spoiled {
			address.LeadTo(s.informants[i])
		}
	}
	s.note("url", "address %d %s", spoiled, s.abandon(s.listed[spoiled], s.foreignInformant))
}

// abandon makes an address refuse connections, time out, or lead to the server foreign, chosen at random. foreign may be
// nil. The result describes the choice.
func (s *movingSoak) abandon(address topology.Address, foreign *topology.Server) (fate string) {
	switch n := s.rng.IntN(4); {
	case n < 2 && foreign != nil:
		address.LeadTo(foreign)
		return "leads to the other installation"
	case n%2 == 0:
		address.TimeOut()
		return "times out"
	}
	address.Refuse()
	return "refuses"
}

func (s *movingSoak) startSentinel() (fault func()) {
	t, ctx := s.t, s.t.Context()
	own, other := startSentinel(t), startSentinel(t)
	s.servers, s.foreignInformant, s.foreignPrimary = own.Servers, other.Sentinels[0], other.Servers[0]
	s.url = stableSentinelURL(s.list(own.NewAddress, own.Sentinels))
	primary := own.Servers[0]
	moveReplica := func(replica *topology.Server) {
		old, err := own.MoveReplica(ctx, replica, primary)
		testkit.Must(t, err)
		s.note("move", "a replica's old address %s", s.abandon(old, nil))
		eventually(t, "the replica", func() error { return replica.AwaitCaughtUp(ctx, primary) })
	}
	return func() {
		sentinel := own.Sentinels[s.rng.IntN(len(own.Sentinels))]
		switch n := s.rng.IntN(6); {
		case n < 2:
			old, err := own.MoveSentinel(ctx, sentinel)
			testkit.Must(t, err)
			s.note("move", "a Sentinel's old address %s", s.abandon(old, s.foreignInformant))
		case n < 3:
			replicas := slices.DeleteFunc(slices.Clone(own.Servers), func(server *topology.Server) bool { return server == primary })
			moveReplica(replicas[s.rng.IntN(len(replicas))])
		case n < 4:
			s.note("disagree", "a Sentinel names an address that refuses")
			dead, err := own.NewAddress(primary)
			testkit.Must(t, err)
			dead.Refuse()
			testkit.Must(t, own.Misdirect(ctx, sentinel, dead.String()))
			s.pause(soakTTL, 3*soakTTL)
			testkit.Must(t, own.Correct(ctx, sentinel, primary))
		default:
			s.note("failover", "the primary crashes, and returns at a new address")
			old := primary
			awaitKnownReplicas(t, own, old)
			testkit.Must(t, old.Crash())
			primary = awaitPromotion(t, own, old, own.Sentinels...)
			moveReplica(old)
		}
	}
}

// awaitKnownReplicas waits until all Sentinels have seen every replica in sync at its current address, and so could promote it.
func awaitKnownReplicas(t *testing.T, s *topology.Sentinel, primary *topology.Server) {
	eventually(t, "the Sentinels to know the replicas", func() error {
		for _, sentinel := range s.Sentinels {
			known := redis.NewMapStringStringSliceCmd(t.Context(), "SENTINEL", "REPLICAS", topology.MasterName)
			_ = sentinel.Client.Process(t.Context(), known) // after an error, no replica is known
			for _, server := range s.Servers {
				if server != primary && !slices.ContainsFunc(known.Val(), func(replica map[string]string) bool {
					return replica["name"] == server.AnnouncedAddr() && replica["master-link-status"] == "ok"
				}) {
					return fmt.Errorf("%s reports %v, want %s in sync", sentinel.Addr(), known, server.AnnouncedAddr())
				}
			}
		}
		return nil
	})
}

func (s *movingSoak) startCluster() (fault func()) {
	t, ctx := s.t, s.t.Context()
	own, other := startCluster(t, 3), startCluster(t, 1)
	s.servers, s.foreignInformant, s.foreignPrimary = own.Servers(), other.Shards[0][0], other.Shards[0][0]
	s.url = stableClusterURL(s.list(own.NewAddress, []*topology.Server{own.Shards[0][0], own.Shards[1][0], own.Shards[2][0]}), own.Tag(0, "locks"))
	primary, replica := own.Shards[0][0], own.Shards[0][1]
	// After a Cluster node has voted to replace a primary, it refuses to vote on replacing that primary again for twice
	// cluster-node-timeout. The timeout is a minute here. The two servers swap roles, so the same server is replaced in
	// every second failover, and two intervals must be longer than the refusal lasts.
	const failoverInterval = 65 * time.Second
	var lastFailover time.Time
	return func() {
		moving := s.servers[s.rng.IntN(len(s.servers))]
		if time.Since(lastFailover) > failoverInterval {
			s.note("failover", "the tag's shard fails over")
			testkit.Must(t, own.Failover(ctx, replica))
			primary, replica, lastFailover = replica, primary, time.Now()
			testkit.Must(t, own.AwaitRoles(ctx, primary, replica))
			moving = replica // moving restarts the server; otherwise Redis would reuse the votes of its last election in its next one
		}
		old, err := own.Move(ctx, moving)
		testkit.Must(t, err)
		s.note("move", "the old address of server %d %s", slices.Index(s.servers, moving), s.abandon(old, s.foreignInformant))
		testkit.Must(t, primary.AwaitReplicas(ctx, replica))
	}
}
