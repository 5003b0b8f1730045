package servertest_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// A slowNetwork is the Dialer of a test's clients. It delays dials, as slow DNS does, and it can make a server unreachable
// or frozen. The connections between the servers are not affected.
type slowNetwork struct {
	mu sync.Mutex
	// delay applies to all addresses except those in fast.
	delay time.Duration
	fast  []string
	// dead holds the addresses that refuse connections.
	dead []string
	// frozen holds the addresses that accept connections and never reply.
	frozen []string
	conns  map[net.Conn]string
	// down is done when the test has ended, and all dials fail.
	down context.Context
}

func (n *slowNetwork) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	n.mu.Lock()
	delay := n.delay
	if slices.Contains(n.fast, addr) || slices.Contains(n.dead, addr) {
		delay = 0
	}
	n.mu.Unlock()
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-n.down.Done(): // go-redis lets its dials outlive a closed client
		return nil, net.ErrClosed
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if slices.Contains(n.dead, addr) {
		return nil, &net.OpError{Op: "dial", Net: network, Err: errors.New("connection refused")}
	}
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	n.conns[conn] = addr
	return freezableConn{conn.(*net.TCPConn), n, addr}, nil
}

// A freezableConn discards what the client writes while its server is frozen.
type freezableConn struct {
	*net.TCPConn
	network *slowNetwork
	addr    string
}

func (c freezableConn) Write(b []byte) (int, error) {
	c.network.mu.Lock()
	frozen := slices.Contains(c.network.frozen, c.addr)
	c.network.mu.Unlock()
	if frozen {
		return len(b), nil
	}
	return c.TCPConn.Write(b)
}

// freeze makes s look like a stopped process, whose kernel still accepts connections.
func (n *slowNetwork) freeze(s *topology.Server) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.frozen = append(n.frozen, s.Addr(), s.AnnouncedAddr())
}

// slowDown delays the dials of all servers except the fast ones.
func (n *slowNetwork) slowDown(delay time.Duration, fast ...*topology.Server) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.delay = delay
	for _, s := range fast {
		n.fast = append(n.fast, s.Addr(), s.AnnouncedAddr())
	}
}

// cutOff breaks the connections to s, and refuses new ones.
func (n *slowNetwork) cutOff(s *topology.Server) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dead = append(n.dead, s.Addr(), s.AnnouncedAddr())
	for conn, addr := range n.conns {
		if slices.Contains(n.dead, addr) {
			_ = conn.Close() // the client may have closed it already
		}
	}
}

// slowClients are a Locker and a data client that connect through a slowNetwork.
type slowClients struct {
	slowNetwork
	locker *redlock.Locker
	data   redis.UniversalClient
}

// openSlowClients does not connect yet.
func openSlowClients(t *testing.T, url string) *slowClients {
	t.Helper()
	c := &slowClients{slowNetwork: slowNetwork{conns: make(map[net.Conn]string), down: t.Context()}}
	endpoint, err := redisnode.ParseEndpoint(url)
	testkit.Must(t, err)
	endpoint.Options.Dialer = c.dial
	node, err := endpoint.NewNode(clock.System())
	testkit.Must(t, err)
	c.locker, err = redlock.NewWithNodes([]quorum.Node{node}, redlock.WithTTL(30*time.Second))
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, c.locker.Close()) })

	deployment, err := redisnode.ParseDeployment(url)
	testkit.Must(t, err)
	deployment.Options.Dialer, deployment.Options.ContextTimeoutEnabled = c.dial, true
	c.data, err = deployment.NewClient()
	testkit.Must(t, err)
	t.Cleanup(func() {
		_ = c.data.Close()      // the test may have closed its sockets
		time.Sleep(time.Second) // go-redis retries its dials and reloads in goroutines that Close does not wait for
	})
	return c
}

// awaitUseOf waits until both clients write to primary. Each call has less time than a slow lookup takes, as in the gateway.
func (c *slowClients) awaitUseOf(t *testing.T, primary *topology.Server) {
	t.Helper()
	key := fmt.Sprint("data:", time.Now().UnixNano())
	write := func(ctx context.Context) error {
		if err := c.data.Set(ctx, key, "value", 0).Err(); err != nil {
			return err
		}
		return primary.Client.Get(ctx, key).Err()
	}
	lock := func(ctx context.Context) error {
		name := fmt.Sprint("jobs:", time.Now().UnixNano())
		if _, err := c.locker.TryAcquire(ctx, name); err != nil {
			return errors.Join(err, c.locker.Bootstrap(ctx, redlock.Forced()))
		}
		if keys := primary.Client.Keys(ctx, "*"+name).Val(); len(keys) == 0 {
			return errors.New("another server has granted the lock")
		}
		return nil
	}
	var both sync.WaitGroup
	for client, use := range map[string]func(context.Context) error{"the data client": write, "the Locker": lock} {
		both.Go(func() {
			for start := time.Now(); ; time.Sleep(50 * time.Millisecond) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				err := use(ctx)
				cancel()
				if err == nil {
					return
				} else if time.Since(start) > 45*time.Second {
					t.Errorf("%s does not use the primary %s: %v", client, primary.AnnouncedAddr(), err)
					return
				}
			}
		})
	}
	both.Wait()
}

func addrOptions(servers ...*topology.Server) string {
	var addrs []string
	for _, s := range servers {
		addrs = append(addrs, s.Addr())
	}
	return addrs[0] + "?addr=" + strings.Join(addrs[1:], "&addr=")
}

func TestProveSlowLookup_FollowsSentinelFailover(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		delay    time.Duration
		options  string
		outdated bool
		frozen   bool
	}{
		"all Sentinels are slow":      {delay: 1200 * time.Millisecond},
		"a fast Sentinel is outdated": {delay: 1200 * time.Millisecond, outdated: true},
		"the old primary is frozen":   {frozen: true},
		// The dial of a Sentinel and the dial of the primary together exceed the dial timeout.
		"each dial takes most of the default timeout": {delay: 3 * time.Second},
		"each dial takes most of the URL's timeout":   {delay: 1200 * time.Millisecond, options: "&dial_timeout=2s"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startSentinels(t, topology.Config{Replicas: 1, MovableSentinels: true})
			old, promoted := s.Servers[0], s.Servers[1]
			c := openSlowClients(t, "redis+sentinel://"+addrOptions(s.Sentinels...)+"&master_name=m&replicas=1"+tc.options)
			c.awaitUseOf(t, old)

			c.slowDown(tc.delay)
			if tc.frozen {
				c.freeze(old)
			} else {
				c.cutOff(old)
			}
			testkit.Must(t, s.Failover(t.Context()))
			_, err := s.AwaitFailover(t.Context(), old)
			testkit.Must(t, err)
			testkit.Must(t, old.Admin().Do(t.Context(), "REPLICAOF", "127.0.0.1", portOf(promoted.AnnouncedAddr()))) // Sentinel takes 8 s
			if tc.outdated {
				old.Front.Refuse(true) // otherwise the Sentinel would learn of the failover there
				testkit.Must(t, s.Misdirect(t.Context(), s.Sentinels[0], old.AnnouncedAddr()))
				c.slowDown(tc.delay, s.Sentinels[0])
			}
			c.awaitUseOf(t, promoted)
		})
	}
}

func portOf(addr string) string { return addr[strings.LastIndex(addr, ":")+1:] }

// A fast server has missed the failover, and the new primary is slow. If the URL lists both and the old primary, there is no majority.
// If it lists only the fast server, the clients ask the others only after they have noticed that the old primary has failed.
func TestProveSlowLookup_FollowsClusterFailoverDespiteFastOutdatedServer(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		fail    func(*slowNetwork, *topology.Server)
		oneSeed bool
	}{
		"the old primary is unreachable": {fail: (*slowNetwork).cutOff},
		"the old primary is frozen":      {fail: (*slowNetwork).freeze, oneSeed: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := startCluster(t, topology.Config{Shards: 1, Replicas: 2})
			old, promoted, outdated := cluster.Shards[0][0], cluster.Shards[0][1], cluster.Shards[0][2]
			seeds := addrOptions(old, promoted, outdated) + "&"
			if tc.oneSeed {
				seeds = outdated.Addr() + "?"
				// CLUSTER SLOTS omits a replica until the server has heard that it has replicated something.
				testkit.Must(t, old.Client.Set(t.Context(), "replicated", "value", 0).Err())
				testkit.EventuallySucceeds(t, "the seed reports the other replica", func() error {
					slots, err := outdated.Client.Do(t.Context(), "CLUSTER", "SLOTS").Result()
					if !strings.Contains(fmt.Sprint(slots), " "+portOf(promoted.AnnouncedAddr())+" ") {
						return errors.Join(err, fmt.Errorf("the seed reports %v", slots))
					}
					return nil
				})
			}
			c := openSlowClients(t, "redis+cluster://"+seeds+"replicas=2&tag=t")
			c.awaitUseOf(t, old)

			c.slowDown(1500*time.Millisecond, old, outdated)
			tc.fail(&c.slowNetwork, old)
			cluster.SetBusCut(outdated, true)
			testkit.Must(t, cluster.Failover(t.Context(), promoted))
			testkit.Must(t, promoted.AwaitReplicas(t.Context(), old))
			c.awaitUseOf(t, promoted)
		})
	}
}

// Each dial takes 3 s of the default dial timeout, which is 5 s.
func TestProveSlowLookup_NewClientsGetTheDocumentedDialTimeout(t *testing.T) {
	t.Parallel()
	t.Run("Sentinel", func(t *testing.T) {
		t.Parallel()
		s := startSentinels(t, topology.Config{})
		c := openSlowClients(t, "redis+sentinel://"+addrOptions(s.Sentinels...)+"&master_name=m&replicas=0")
		c.slowDown(3 * time.Second)
		c.awaitUseOf(t, s.Servers[0])
	})
	t.Run("Cluster", func(t *testing.T) {
		t.Parallel()
		primary := startCluster(t, topology.Config{Shards: 1}).Shards[0][0]
		c := openSlowClients(t, "redis+cluster://"+primary.Addr()+"?replicas=0&tag=t")
		c.slowDown(3 * time.Second)
		c.awaitUseOf(t, primary)
	})
}
