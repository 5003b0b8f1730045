package failover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
)

const (
	// minUptime is how long the servers run before the first lock is acquired. A promoted replica may grant locks without a
	// replica of its own only if it had been running for two seconds when it replicated its last batch of lock operations.
	// minUptime is longer than two seconds, because INFO reports the uptime in whole seconds.
	minUptime = 3500 * time.Millisecond
	// failureTimeout is how long Sentinel and Cluster wait before they replace a primary. A scenario sets it just
	// before its fault, so that a busy machine causes no failover during the setup.
	failureTimeout = 2 * time.Second
)

// Outside a Cluster, each subject has a database of its own on the same servers. The group has database 0.
const (
	plainDB = 1 + iota
	redislockDB
	redsyncDB
)

// addLockers adds a subject that uses this lock.
func (t *trial) addLockers(name string, open func(side) *redlock.Locker) {
	t.Helper()
	first := open(holder)
	bootstrap(t.T, first)
	second := open(contender)
	s := &subject{name: name, history: newHistory(), clients: [2]client{lockerClient(first), lockerClient(second)}}
	if s.isGroup() {
		s.meter = &meter{lockers: [2]*redlock.Locker{first, second}}
	}
	t.subjects = append(t.subjects, s)
}

// addPeers adds redislock and redsync, whose keys begin with prefix.
func (t *trial) addPeers(prefix string, connect func(by side, db int) redis.UniversalClient) {
	add := func(name string, lock peerLock, db int) {
		s := &subject{name: name, history: newHistory()}
		for _, by := range []side{holder, contender} {
			s.clients[by] = peerClient(t.T, lock, connect(by, db), prefix+name+":", t.ttl)
		}
		t.subjects = append(t.subjects, s)
	}
	add(redislockSubject, lockWithRedislock, redislockDB)
	add(redsyncSubject, lockWithRedsync, redsyncDB)
}

// mustOpen takes the result of a constructor, and closes the Locker at the end of the trial.
func (t *trial) mustOpen(locker *redlock.Locker, err error) *redlock.Locker {
	t.Helper()
	t.must(err)
	return closeAtEnd(t, locker)
}

// prepare lets the holder acquire its lock, and makes the contender poll that lock. It returns once all replicas have the
// lock, and records that moment as the start of the fault. startedAt is when the servers were started.
func (t *trial) prepare(startedAt time.Duration, primary *topology.Server, replicas ...*topology.Server) {
	t.Helper()
	t.holdLeases()
	sleep(t.Context(), startedAt+minUptime-now())
	t.Cleanup(t.pollers.Wait) // registered after the clients, so that it runs before they are closed
	t.acquire(contender, "warm-up")
	t.acquire(holder, heldName)
	t.poll(contender, heldName)
	for _, r := range replicas {
		t.must(r.AwaitCaughtUp(t.Context(), primary))
	}
	t.meterGrants()
	t.faultAt = now()
}

// An endpointGroup is a primary with replicas, which each side reaches through an endpoint of its own.
type endpointGroup struct {
	// a is the initial primary and b its replica. c is the second replica, or a spare server.
	a, b, c   *topology.Member
	endpoints [2]*topology.Endpoint
	servers   *topology.Group
}

// pair starts a primary with one replica.
func (t *trial) pair() *endpointGroup { return t.endpointGroup(1, false) }

// pairAndSpare also starts an empty server that is not part of the group.
func (t *trial) pairAndSpare() *endpointGroup { return t.endpointGroup(1, true) }

// trio starts a primary with two replicas.
func (t *trial) trio() *endpointGroup { return t.endpointGroup(2, false) }

func (t *trial) endpointGroup(replicas int, spare bool) *endpointGroup {
	t.Helper()
	servers, err := topology.StartGroup(t.Context(), topology.Config{Replicas: replicas, Options: t.serverOptions})
	t.must(err)
	stopAtEnd(t, servers)
	g := &endpointGroup{a: servers.Members[0], b: servers.Members[1], servers: servers}
	following := []*topology.Server{g.b.Server}
	if replicas == 2 {
		g.c = servers.Members[2]
		following = append(following, g.c.Server)
	} else if spare {
		g.c, err = servers.AddMember(t.Context())
		t.must(err)
	}
	startedAt := now()
	for by := range g.endpoints {
		g.endpoints[by], err = servers.NewEndpoint(g.a)
		t.must(err)
	}

	t.addPeers("", func(by side, db int) redis.UniversalClient {
		return closeAtEnd(t, redis.NewClient(&redis.Options{Addr: g.endpoints[by].Addr(), DB: db, ContextTimeoutEnabled: true}))
	})
	t.addLockers(plainSubject, func(by side) *redlock.Locker {
		return openLocker(t.T, t.ttl, plainURL(g.endpoints[by].Addr()))
	})
	t.addLockers(groupSubject, func(by side) *redlock.Locker {
		return openLocker(t.T, t.ttl, groupURL(g.endpoints[by].Addr(), replicas))
	})
	t.prepare(startedAt, g.a.Server, following...)
	return g
}

func plainURL(addr string) string { return fmt.Sprintf("redis://%s/%d", addr, plainDB) }

func groupURL(addr string, replicas int) string {
	return fmt.Sprintf("redis://%s?replicas=%d", addr, replicas)
}

// route resets the connections of the given sides, and sends their new ones to a server.
func (g *endpointGroup) route(to *topology.Member, sides ...side) {
	for _, by := range sides {
		g.endpoints[by].Switch(to)
	}
}

// repoint sends the new connections of the given sides to a server, and leaves their open connections alone.
func (g *endpointGroup) repoint(to *topology.Member, sides ...side) {
	for _, by := range sides {
		g.endpoints[by].Point(to)
	}
}

// disconnect cuts the given sides off from all servers until they are routed again.
func (g *endpointGroup) disconnect(sides ...side) {
	for _, by := range sides {
		g.endpoints[by].Hold(faultproxy.Both)
	}
}

// A holderNetwork is the holder's view of a Sentinel or Cluster deployment. The holder reaches the initial primary
// directly, so it stays connected when that server is cut off from everybody else.
type holderNetwork struct {
	primary *topology.Server
	// reachable, if set, is the only address that the holder can reach.
	reachable atomic.Pointer[string]
}

var errUnreachable = errors.New("the address is on the other side of the partition")

// isolateWithPrimary cuts the holder off from everything but the initial primary.
func (n *holderNetwork) isolateWithPrimary() { n.reachable.Store(new(n.primary.Addr())) }

// disconnect cuts the holder off from everything.
func (n *holderNetwork) disconnect() { n.reachable.Store(new("")) }

func (n *holderNetwork) blocks(addr string) bool {
	only := n.reachable.Load()
	return only != nil && *only != addr
}

// dialer returns the dialer of a side. The contender uses the default one.
func (n *holderNetwork) dialer(by side) func(ctx context.Context, network, addr string) (net.Conn, error) {
	if by == contender {
		return nil
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == n.primary.AnnouncedAddr() {
			addr = n.primary.Addr()
		}
		if n.blocks(addr) {
			return nil, errUnreachable
		}
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return &holderConn{Conn: conn, network: n, addr: addr}, nil
	}
}

// A holderConn fails once its address has become unreachable.
type holderConn struct {
	net.Conn
	network *holderNetwork
	addr    string
}

func (c *holderConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.network.blocks(c.addr) {
		return 0, errUnreachable
	}
	return n, err
}

func (c *holderConn) Write(b []byte) (int, error) {
	if c.network.blocks(c.addr) {
		return 0, errUnreachable
	}
	return c.Conn.Write(b)
}

// A sentinelGroup is a primary with replicas under Sentinel.
type sentinelGroup struct {
	*topology.Sentinel
	primary *topology.Server
	network *holderNetwork
}

// sentinel starts a primary with replicas and three Sentinels. For the group subject, the contender opens its Locker from a
// URL. The holder needs a custom dialer to simulate partitions, so its Locker is created from a go-redis client instead.
func (t *trial) sentinel(replicas int) *sentinelGroup {
	t.Helper()
	servers, err := topology.StartSentinel(t.Context(), topology.Config{Replicas: replicas, Options: t.serverOptions})
	t.must(err)
	stopAtEnd(t, servers)
	startedAt := now()
	g := &sentinelGroup{Sentinel: servers, primary: servers.Servers[0], network: &holderNetwork{primary: servers.Servers[0]}}
	connect := func(by side, db int) *redis.Client {
		return closeAtEnd(t, redis.NewFailoverClient(&redis.FailoverOptions{
			MasterName: topology.MasterName, SentinelAddrs: g.Addrs(), DB: db, Dialer: g.network.dialer(by), ContextTimeoutEnabled: true,
		}))
	}

	t.addPeers("", func(by side, db int) redis.UniversalClient { return connect(by, db) })
	t.addLockers(plainSubject, func(by side) *redlock.Locker {
		return t.mustOpen(redlock.New([]*redis.Options{connect(by, plainDB).Options()}, lockerOptions(t.ttl)...))
	})
	t.addLockers(groupSubject, func(by side) *redlock.Locker {
		if by == holder {
			return t.mustOpen(redlock.NewWithClients([]redlock.Client{{Redis: connect(by, 0), Replicas: replicas}}, lockerOptions(t.ttl)...))
		}
		return openLocker(t.T, t.ttl, fmt.Sprintf("redis+sentinel://%s&master_name=%s&replicas=%d", seeds(g.Addrs()), topology.MasterName, replicas))
	})
	t.prepare(startedAt, g.primary, g.Servers[1:]...)
	return g
}

// enableFailover lowers the Sentinels' failure timeout. The third Sentinel waits longer, so that it votes for one of the
// others. If all three voted for themselves, the next election would come after the holder's lease has expired.
func (g *sentinelGroup) enableFailover(ctx context.Context, t *trial) {
	t.Helper()
	t.must(g.SetFailureTimeout(ctx, failureTimeout),
		g.Sentinels[2].Do(ctx, "SENTINEL", "SET", topology.MasterName, "down-after-milliseconds", 2*failureTimeout.Milliseconds()))
}

// seeds returns the part of a URL that lists two or more addresses.
func seeds(addrs []string) string { return addrs[0] + "?addr=" + strings.Join(addrs[1:], "&addr=") }

func clusterURL(c *topology.Cluster, tag string) string {
	return fmt.Sprintf("redis+cluster://%s&replicas=%d&tag=%s", seeds(c.Addrs()), len(c.Shards[0])-1, tag)
}

// A clusterGroup is a Cluster of three shards. The faults affect shard 0.
type clusterGroup struct {
	*topology.Cluster
	// primary and replica are the initial roles in shard 0.
	primary, replica *topology.Server
	network          *holderNetwork
	// tags holds the subjects' tags on shard 0.
	tags []string
}

// cluster starts a Cluster with one replica for each shard.
func (t *trial) cluster() *clusterGroup { return t.clusterWith(1) }

// clusterWith starts a Cluster with the given number of replicas per shard. A plain node cannot be used with a Cluster, so
// the trial has another subject instead: a Locker with three hash tags, one on each shard.
func (t *trial) clusterWith(replicas int) *clusterGroup {
	t.Helper()
	servers, err := topology.StartCluster(t.Context(), topology.Config{Shards: 3, Replicas: replicas, Options: t.serverOptions})
	t.must(err)
	stopAtEnd(t, servers)
	startedAt := now()
	g := &clusterGroup{Cluster: servers, primary: servers.Shards[0][0], replica: servers.Shards[0][1]}
	g.network = &holderNetwork{primary: g.primary}
	peerTag, oneTag := g.Tag(0, "peers"), g.Tag(0, "one")
	threeTags := []string{g.Tag(0, "three"), g.Tag(1, "three"), g.Tag(2, "three")}
	g.tags = []string{peerTag, oneTag, threeTags[0]}

	t.addPeers("{"+peerTag+"}:", func(by side, _ int) redis.UniversalClient {
		// With the default settings, go-redis would find the new primary only after the trial.
		return closeAtEnd(t, redis.NewClusterClient(&redis.ClusterOptions{
			Addrs: g.Addrs(), Dialer: g.network.dialer(by), ContextTimeoutEnabled: true,
			ReadTimeout: requestTimeout / 2, DialerRetries: 1, ClusterStateReloadInterval: time.Second,
		}))
	})
	t.addLockers(groupSubject, func(by side) *redlock.Locker { return g.open(t, by, oneTag) })
	t.addLockers(threeTagsSubject, func(by side) *redlock.Locker { return g.open(t, by, threeTags...) })
	t.prepare(startedAt, g.primary, g.replica)
	return g
}

// open returns a Locker with one vote for each tag.
func (g *clusterGroup) open(t *trial, by side, tags ...string) *redlock.Locker {
	if by == contender {
		var urls []string
		for _, tag := range tags {
			urls = append(urls, clusterURL(g.Cluster, tag))
		}
		return openLocker(t.T, t.ttl, urls...)
	}
	rdb := closeAtEnd(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: g.Addrs(), Dialer: g.network.dialer(by)}))
	var clients []redlock.Client
	for _, tag := range tags {
		clients = append(clients, redlock.Client{Redis: rdb, Replicas: len(g.Shards[0]) - 1, Tag: tag})
	}
	return t.mustOpen(redlock.NewWithClients(clients, lockerOptions(t.ttl)...))
}

// migrateOneLock begins to migrate the subjects' slots from shard 0 to shard 1, and moves only the keys of lateName.
func (g *clusterGroup) migrateOneLock(t *trial) {
	t.Helper()
	for _, tag := range g.tags {
		migration, err := g.BeginMigration(t.Context(), tag, g.primary, g.Shards[1][0])
		t.must(err)
		_, err = migration.MoveKeys(t.Context(), func(key string) bool { return strings.HasSuffix(key, ":"+lateName) })
		t.must(err)
	}
}

// migrate moves the subjects' slots, with all remaining keys, from the given primary of shard 0 to shard 1.
func (g *clusterGroup) migrate(t *trial, from *topology.Server) {
	t.Helper()
	for _, tag := range g.tags {
		t.must(g.Migrate(t.Context(), tag, from, g.Shards[1][0]))
	}
}
