package redisnode_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/auth"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// A tap is a connection whose requests a test can hold back.
type tap struct {
	net.Conn
	closed atomic.Bool

	mu      sync.Mutex
	holding bool
	// written is everything that the node has written, and held the part that the server has not been sent yet.
	written, held []byte
}

func (w *tap) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.written = append(w.written, b...)
	if w.holding {
		w.held = append(w.held, b...)
		return len(b), nil
	}
	return w.Conn.Write(b)
}

func (w *tap) Close() error {
	w.closed.Store(true)
	return w.Conn.Close()
}

func (w *tap) hold() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.holding = true
}

func (w *tap) release() {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, _ = w.Conn.Write(w.held) // if the node has closed the connection, its requests have failed
	w.holding, w.held = false, nil
}

func (w *tap) carried(key string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return bytes.Contains(w.written, []byte("\r\n"+key+"\r\n"))
}

// A laneClient is a groupClient of a primary with one distant replica. Its node has a main connection and one lane.
type laneClient struct {
	*groupClient
	group      *topology.Group
	main, lane *tap

	mu sync.Mutex
	// target is where new connections lead. While it is "", dials hang.
	target string
	taps   []*tap
}

// newTappedClient returns a client that has no lane yet. configure may be nil.
func newTappedClient(t *testing.T, configure func(*laneClient, *redis.Options)) *laneClient {
	t.Helper()
	g, err := topology.StartGroup(t.Context(), topology.Config{Replicas: 1})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, g.Close()) })
	g.Members[1].Link.Delay(faultproxy.Both, time.Millisecond, 0)
	c := &laneClient{group: g, target: g.Members[0].Addr()}
	c.groupClient = &groupClient{t: t, primary: g.Members[0], replicas: g.Members[1:], guard: &quorum.Guard{MaxTTL: time.Hour, Size: 1}}
	opts := &redis.Options{Addr: c.target, Dialer: c.dial}
	if configure != nil {
		configure(c, opts)
	}
	c.node, err = (&redisnode.Endpoint{Options: opts, Group: &redisnode.Group{Replicas: 1}}).NewNode(clock.System())
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, c.node.Close()) })
	c.node.Pipe().SetGuard(c.guard)
	c.open()
	return c
}

// newLaneClient returns a client whose further dials hang, so that the node does not replace a connection that the test holds.
// configure may be nil.
func newLaneClient(t *testing.T, configure func(*laneClient, *redis.Options)) *laneClient {
	t.Helper()
	c := newTappedClient(t, configure)
	testkit.Eventually(t, "a lane is open", func() bool {
		c.awaitVerdict(lockOp(quorum.Extend, "held"), quorum.Mine)
		if c.node.Pipe().State().Lanes == 1 && len(c.openTaps()) == 2 {
			return true
		}
		if len(c.openTaps()) == 1 {
			c.node.Pipe().OpenLane()
		}
		return false
	})
	c.leadTo("")
	c.main, c.lane = c.openTaps()[0], c.openTaps()[1]
	return c
}

func (c *laneClient) dial(ctx context.Context, network, _ string) (net.Conn, error) {
	c.mu.Lock()
	target := c.target
	c.mu.Unlock()
	if target == "" {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	conn, err := new(net.Dialer).DialContext(ctx, network, target)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.taps = append(c.taps, &tap{Conn: conn})
	return c.taps[len(c.taps)-1], nil
}

func (c *laneClient) leadTo(addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.target = addr
}

func (c *laneClient) openTaps() []*tap {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.taps), func(w *tap) bool { return w.closed.Load() })
}

// A futureAnswer receives the answer to one operation.
type futureAnswer chan quorum.Answer

func (f futureAnswer) Receive(answer quorum.Answer) { f <- answer }

func (c *groupClient) send(op quorum.Op, timeout time.Duration) futureAnswer {
	answer := make(futureAnswer, 1)
	op.Guard = c.guard
	c.node.Send(op, time.Now().Add(timeout), answer)
	return answer
}

// sendOnLane sends op while the main connection is busy, and returns once the main connection is idle again.
func (c *laneClient) sendOnLane(op quorum.Op, timeout time.Duration) futureAnswer {
	c.t.Helper()
	c.main.hold()
	blocker := c.send(quorum.Op{Kind: quorum.Inspect, Key: "blocker"}, patience)
	testkit.Eventually(c.t, "the main connection is busy", func() bool { return c.main.carried("blocker") })
	answer := c.send(op, timeout)
	testkit.Eventually(c.t, "the lane carries the operation", func() bool { return c.lane.carried(op.Key) })
	c.main.release()
	<-blocker
	return answer
}

func (c *laneClient) awaitClosed(taps ...*tap) {
	c.t.Helper()
	testkit.Eventually(c.t, "the connections are closed", func() bool {
		return !slices.ContainsFunc(taps, func(w *tap) bool { return !w.closed.Load() })
	})
}

func releaseOf(key string) quorum.Op {
	return quorum.Op{Kind: quorum.Release, Key: key, Value: "value"}
}

func TestProveLane_IsNotOvertakenOnItsKey(t *testing.T) {
	t.Parallel()
	const key = "key"
	reader := quorum.Op{Kind: quorum.Acquire, Key: key, Value: "reader", TTL: time.Hour, Shared: true}
	next := quorum.Op{Kind: quorum.Acquire, Key: key, Value: "next", TTL: time.Hour}
	nextReader, writer := next, lockOp(quorum.Acquire, key)
	nextReader.Shared, writer.Waiter = true, &quorum.Waiter{ID: "writer"}
	for name, tc := range map[string]struct {
		// The lane delays first, which follows before. last is granted only if second has not overtaken first.
		before              []quorum.Op
		first, second, last quorum.Op
	}{
		"release after acquire": {nil, lockOp(quorum.Acquire, key), releaseOf(key), next},
		"acquire after release": {
			[]quorum.Op{lockOp(quorum.Acquire, key)}, releaseOf(key), next, quorum.Op{Kind: quorum.Inspect, Key: key, Value: next.Value},
		},
		"withdrawal after reservation": {
			[]quorum.Op{reader}, writer, quorum.Op{Kind: quorum.Withdraw, Key: key, Waiter: writer.Waiter}, nextReader,
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newLaneClient(t, nil)
			for _, op := range tc.before {
				c.awaitVerdict(op, quorum.Mine)
			}
			c.lane.hold()
			first := c.sendOnLane(tc.first, patience)
			second := c.send(tc.second, patience)
			time.Sleep(50 * time.Millisecond) // lets the second operation overtake, if it can
			c.lane.release()
			<-first
			<-second
			c.awaitVerdict(tc.last, quorum.Mine)
		})
	}
}

func TestProveLane_UndoWaitsForAcquireThatHasTimedOut(t *testing.T) {
	t.Parallel()
	c := newLaneClient(t, nil)
	c.lane.hold()
	answer := <-c.sendOnLane(lockOp(quorum.Acquire, "key"), time.Second)
	if !errors.Is(answer.Err, context.DeadlineExceeded) {
		t.Fatalf("the acquire returned %+v, want a timeout", answer)
	}
	defer time.AfterFunc(50*time.Millisecond, c.lane.release).Stop()
	wantVerdict(t, c.ask(releaseOf("key")), quorum.Mine)
}

func TestProveLane_FailureLeavesNodeWorking(t *testing.T) {
	t.Parallel()
	for name, breakLane := range map[string]func(c *laneClient){
		"hangs":                            func(c *laneClient) { c.leadTo(c.primary.Addr()) },
		"hangs, and so do new connections": func(*laneClient) {},
		"is reset": func(c *laneClient) {
			testkit.Must(c.t, c.primary.Do(c.t.Context(), "CLIENT", "KILL", "ADDR", c.lane.LocalAddr().String()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newLaneClient(t, nil)
			c.lane.hold()
			pending := c.sendOnLane(lockOp(quorum.Acquire, "key"), time.Minute)
			breakLane(c)
			answer := <-pending
			if answer.Answered() || errors.Is(answer.Err, quorum.ErrUnsent) || errors.Is(answer.Err, context.DeadlineExceeded) {
				t.Errorf("the acquire returned %+v, want an early failure that leaves it in doubt", answer)
			}
			c.awaitClosed(c.lane)
			c.awaitVerdict(lockOp(quorum.Acquire, "key"), quorum.Mine) // while dials hang, only the main connection can carry it
		})
	}
}

// In each case, the lane is the first connection to meet the fault.
func TestProveLane_GrantsNothingAfterFault(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		fault func(c *laneClient)
		// replaced is true if the node has to replace its main connection.
		replaced bool
	}{
		"deposed primary": {func(c *laneClient) {
			c.replicas[0].StallReplication()
			testkit.Must(c.t, c.replicas[0].Promote(c.t.Context()))
			c.leadTo(c.replicas[0].Addr())
		}, true},
		"demoted primary": {func(c *laneClient) {
			testkit.Must(c.t, c.replicas[0].Promote(c.t.Context()))
			testkit.Must(c.t, c.primary.Follow(c.t.Context(), c.replicas[0]))
			c.leadTo(c.replicas[0].Addr())
		}, true},
		"lost data": {func(c *laneClient) {
			testkit.Must(c.t, c.primary.Do(c.t.Context(), "FLUSHALL"))
			c.leadTo(c.primary.Addr())
		}, true},
		"new term": {func(c *laneClient) { c.reconnect(c.replicas[0]) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := newLaneClient(t, nil)
			tc.fault(c)
			if answer := <-c.sendOnLane(lockOp(quorum.Acquire, "key"), patience); answer.Verdict == quorum.Mine {
				t.Fatal("the lock was granted")
			}
			if tc.replaced {
				c.awaitClosed(c.main, c.lane)
			}
		})
	}
}

func TestProveLane_WritesNothingToAnotherServer(t *testing.T) {
	t.Parallel()
	c := newLaneClient(t, nil)
	other, err := c.group.AddMember(t.Context())
	testkit.Must(t, err)
	c.leadTo(other.Addr())
	c.node.Pipe().OpenLane()
	testkit.Eventually(t, "the attempt has ended", func() bool { s := c.node.Pipe().State(); return s.LaneFailed || s.Lanes > 1 })
	if keys, err := other.Client.Keys(t.Context(), "*").Result(); err != nil || len(keys) > 0 {
		t.Errorf("the other server has the keys %q (error %v), want none", keys, err)
	}
	c.awaitVerdict(lockOp(quorum.Acquire, "key"), quorum.Mine)
}

func TestProveLanes_AreGivenUpAtMaxClients(t *testing.T) {
	t.Parallel()
	c := newLaneClient(t, nil)
	testkit.Must(t, c.primary.Do(t.Context(), "CONFIG", "SET", "maxclients", 1))
	c.leadTo(c.primary.Addr())
	c.node.Pipe().OpenLane()
	testkit.Eventually(t, "the server has refused a lane", func() bool { return c.node.Pipe().State().LaneFailed })
	if open := c.node.Pipe().State().Lanes; open > 0 {
		t.Errorf("the node keeps %d lanes", open)
	}
	for range 20 {
		for _, answer := range c.burst() {
			if err, is := errors.AsType[*quorum.NodeError](answer.Err); is && err.Code != "REPLICAS" { // a busy machine can delay the replica
				t.Fatal(err)
			}
		}
	}
	if health := c.node.Health(); health.Condition == quorum.NodeRejecting {
		t.Errorf("the node's health is %+v", health)
	}
}

func TestProveLanes_CloseFailsRequestsAndCancelsDial(t *testing.T) {
	t.Parallel()
	c := newLaneClient(t, func(_ *laneClient, opts *redis.Options) { opts.DialTimeout = time.Hour })
	c.lane.hold()
	pending := c.sendOnLane(lockOp(quorum.Acquire, "key"), time.Hour)
	c.node.Pipe().OpenLane()
	testkit.Must(t, c.node.Close())
	if len(pending) == 0 || len(c.openTaps()) > 0 {
		t.Fatalf("after Close, there are %d answers and %d open connections, want 1 and 0", len(pending), len(c.openTaps()))
	}
	wantVerdict(t, <-pending, quorum.Failed)
}

func TestProveLanes_AreClosedWhenCredentialsChange(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 6, 2, "channel permissions")
	provider := &echoingProvider{user: "old", listeners: make(map[auth.CredentialsListener]bool)}
	c := newLaneClient(t, func(c *laneClient, opts *redis.Options) {
		for _, user := range []string{"old", "new"} {
			testkit.Must(t, c.primary.Do(t.Context(), "ACL", "SETUSER", user, "on", ">s3cret", "~*", "&*", "+@all"))
		}
		opts.StreamingCredentialsProvider = provider
	})
	c.leadTo(c.primary.Addr())
	provider.change("new")
	c.awaitClosed(c.main, c.lane)
	testkit.Must(t, c.primary.Do(t.Context(), "ACL", "DELUSER", "old"))
	c.awaitOverlap()
}

// burst sends acquires of different keys in quick succession, and returns their answers.
func (c *groupClient) burst() []quorum.Answer {
	answers := make([]quorum.Answer, 16)
	var callers sync.WaitGroup
	for i := range answers {
		callers.Go(func() {
			for range 4 {
				if answers[i] = <-c.send(lockOp(quorum.Acquire, fmt.Sprint("burst ", i)), patience); !answers[i].Answered() {
					return
				}
			}
		})
	}
	callers.Wait()
	return answers
}

// keepBusy sends acquires of different keys at a steady rate until stop is called. Callers that waited for their replies could
// fall into step, and would then share one batch at a time.
func (c *groupClient) keepBusy() (stop func()) {
	var done atomic.Bool
	var load sync.WaitGroup
	prefix, pending := rand.Text(), make(chan struct{}, 64)
	load.Go(func() {
		for i := 0; !done.Load(); i++ {
			pending <- struct{}{}
			load.Go(func() {
				<-c.send(lockOp(quorum.Acquire, fmt.Sprint(prefix, i%1024)), patience)
				<-pending
			})
			<-time.After(200 * time.Microsecond)
		}
	})
	return func() {
		done.Store(true)
		load.Wait()
	}
}

// awaitOverlap keeps the node busy until it has opened lanes, and has three batches in flight at once.
func (c *groupClient) awaitOverlap() {
	c.t.Helper()
	defer c.keepBusy()()
	testkit.Eventually(c.t, "three batches are in flight", func() bool { return c.node.Pipe().State().Busy >= 3 })
}

func TestProveLanes_OpenUnderLoadAndCloseWhenIdle(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(t *testing.T) (url string, primary *topology.Server, link *faultproxy.Proxy){
		"fixed address": func(t *testing.T) (string, *topology.Server, *faultproxy.Proxy) {
			g, err := topology.StartGroup(t.Context(), topology.Config{Replicas: 1})
			testkit.Must(t, err)
			t.Cleanup(func() { testkit.Must(t, g.Close()) })
			return "redis://" + g.Members[0].Addr() + "?", g.Members[0].Server, g.Members[1].Link
		},
		"Sentinel": func(t *testing.T) (string, *topology.Server, *faultproxy.Proxy) {
			s, err := topology.StartSentinel(t.Context(), topology.Config{Replicas: 1})
			testkit.Must(t, err)
			t.Cleanup(func() { testkit.Must(t, s.Close()) })
			return "redis+sentinel://" + s.Addrs()[0] + "?master_name=" + topology.MasterName + "&", s.Servers[0], s.Servers[0].Front
		},
		"Cluster": func(t *testing.T) (string, *topology.Server, *faultproxy.Proxy) {
			quorumtest.NeedsRedis(t, 7, 0, "the test's Cluster")
			c, err := topology.StartCluster(t.Context(), topology.Config{Shards: 1, Replicas: 1})
			testkit.Must(t, err)
			t.Cleanup(func() { testkit.Must(t, c.Close()) })
			return "redis+cluster://" + c.Addrs()[1] + "?tag=a&", c.Shards[0][0], c.Shards[0][0].Front
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url, primary, link := start(t)
			link.Delay(faultproxy.Both, time.Millisecond, 0)
			c := &groupClient{t: t, node: openURL(t, url+"replicas=1&client_name=node"), guard: &quorum.Guard{MaxTTL: time.Hour, Size: 1}}
			c.open()
			c.awaitOverlap()
			testkit.Eventually(t, "one connection for requests is left", func() bool {
				clients := strings.Split(primary.Client.ClientList(t.Context()).Val(), "\n")
				return len(slices.DeleteFunc(clients, func(line string) bool {
					return !strings.Contains(line, " name=node ") || strings.Contains(line, " cmd=cluster")
				})) == 1
			})
		})
	}
}

func TestProveLanes_FollowFailover(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(t *testing.T) (url string, servers []*topology.Server, failover func() error){
		"Sentinel": func(t *testing.T) (string, []*topology.Server, func() error) {
			s, err := topology.StartSentinel(t.Context(), topology.Config{Replicas: 2})
			testkit.Must(t, err)
			t.Cleanup(func() { testkit.Must(t, s.Close()) })
			url := "redis+sentinel://" + s.Addrs()[0] + "?replicas=2&master_name=" + topology.MasterName
			return url, s.Servers, func() error { return s.Failover(t.Context()) }
		},
		"Cluster": func(t *testing.T) (string, []*topology.Server, func() error) {
			quorumtest.NeedsRedis(t, 7, 0, "the test's Cluster")
			c, err := topology.StartCluster(t.Context(), topology.Config{Shards: 1, Replicas: 1})
			testkit.Must(t, err)
			t.Cleanup(func() { testkit.Must(t, c.Close()) })
			url := "redis+cluster://" + c.Addrs()[1] + "?replicas=1&tag=a"
			return url, c.Shards[0], func() error { return c.Failover(t.Context(), c.Shards[0][1]) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			url, servers, failover := start(t)
			for _, s := range servers {
				s.Front.Delay(faultproxy.Both, time.Millisecond, 0)
			}
			c := &groupClient{t: t, node: openURL(t, url), guard: &quorum.Guard{MaxTTL: time.Hour, Size: 1}}
			c.open()
			defer c.keepBusy()()
			c.awaitOverlap()
			testkit.Must(t, failover())
			testkit.Eventually(t, "the new primary refuses locks", func() bool {
				return (<-c.send(lockOp(quorum.Acquire, "key"), patience)).Verdict == quorum.Quarantined
			})
			c.awaitVerdict(lockOp(quorum.Extend, "held"), quorum.Mine)
			c.awaitOverlap()
		})
	}
}

func TestProveLanes_WorkWithTLS(t *testing.T) {
	t.Parallel()
	primary, replica := quorumtest.TLSServer(t), quorumtest.RedisServer(t)
	link, err := faultproxy.Start(primary.Addr(), 1)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, link.Close()) })
	link.Delay(faultproxy.Both, time.Millisecond, 0)
	host, port, _ := strings.Cut(link.Addr(), ":")
	admin := plainClient(t, &redis.Options{Addr: primary.Addr()})
	testkit.Must(t, admin.ConfigSet(t.Context(), "repl-diskless-sync", "no").Err()) // which would begin after five seconds
	testkit.Must(t, plainClient(t, &redis.Options{Addr: replica.Addr()}).Do(t.Context(), "REPLICAOF", host, port).Err())
	testkit.Eventually(t, "the replica is online", func() bool { return slices.Contains(readReplication(t, admin).states, "online") })

	opts := &redis.Options{Addr: primary.TLSAddr, TLSConfig: &tls.Config{RootCAs: primary.Roots, ServerName: host}}
	node, err := (&redisnode.Endpoint{Options: opts, Group: &redisnode.Group{Replicas: 1}}).NewNode(clock.System())
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, node.Close()) })
	c := &groupClient{t: t, node: node, guard: &quorum.Guard{MaxTTL: time.Hour, Size: 1}}
	c.open()
	c.awaitOverlap()
}
