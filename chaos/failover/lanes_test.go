package failover

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
)

const (
	// busyCallers is the number of goroutines of a busy client, each with a lock name of its own.
	busyCallers = 8
	// minOverlaps is the number of overlapping confirmations from which lanes count as used.
	minOverlaps = 100
	// maxBusySoak bounds the soak with busy clients, whose history is kept in memory.
	maxBusySoak = 5 * time.Minute
)

// A distantServer dials the connections of one node. It delays replies, so that a busy node opens lanes (extra connections),
// and it observes whether the node uses them.
type distantServer struct {
	// overlaps counts the batches that were sent while another open connection was waiting for the reply to a WAIT.
	overlaps *atomic.Int64
	// waiting is the number of open connections that have sent a WAIT, and have read nothing since.
	waiting atomic.Int32
}

func (s *distantServer) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &distantConn{TCPConn: conn.(*net.TCPConn), server: s}, nil
}

type distantConn struct {
	*net.TCPConn
	server  *distantServer
	waiting atomic.Bool
}

func (c *distantConn) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte("\r\nWAIT\r\n")) && !c.waiting.Swap(true) && c.server.waiting.Add(1) > 1 {
		c.server.overlaps.Add(1)
	}
	n, err := c.TCPConn.Write(b)
	if err != nil {
		c.stopWaiting()
	}
	return n, err
}

// Read delays by a random time, so that replies on different connections overtake each other.
func (c *distantConn) Read(b []byte) (int, error) {
	n, err := c.TCPConn.Read(b)
	if err == nil {
		time.Sleep(time.Millisecond + rand.N(2*time.Millisecond))
	}
	c.stopWaiting()
	return n, err
}

func (c *distantConn) Close() error {
	defer c.stopWaiting()
	return c.TCPConn.Close()
}

func (c *distantConn) stopWaiting() {
	if c.waiting.Swap(false) {
		c.server.waiting.Add(-1)
	}
}

// openDistantLocker opens a Locker on the groups at addrs, and counts its overlapping confirmations in overlaps.
func openDistantLocker(t *testing.T, ttl time.Duration, replicas int, overlaps *atomic.Int64, addrs ...string) *redlock.Locker {
	t.Helper()
	var clients []redlock.Client
	for _, addr := range addrs {
		server := &distantServer{overlaps: overlaps}
		rdb := closeAtEnd(t, redis.NewClient(&redis.Options{Addr: addr, Dialer: server.dial}))
		clients = append(clients, redlock.Client{Redis: rdb, Replicas: replicas})
	}
	locker, err := redlock.NewWithClients(clients, lockerOptions(ttl)...)
	testkit.Must(t, err)
	return closeAtEnd(t, locker)
}

// The faults are those of TestProveRandomFaults_GroupStaysSafeAndRecovers, but the clients are busy enough to open lanes. When an
// endpoint is routed to another server, the lanes that its client opens afterwards lead there.
//
// The tests in this file are not parallel, because their load would delay the trials that depend on time.
func TestProveRandomFaults_GroupWithLanesStaysSafeAndRecovers(t *testing.T) {
	duration, seed := soakSettings(t)
	for _, replicas := range []int{1, 2} {
		t.Run(fmt.Sprint("replicas-", replicas), func(t *testing.T) {
			t.Parallel()
			s := &soak{t: t, replicas: replicas, rng: rand.New(rand.NewPCG(seed, uint64(replicas))), group: newHistory()}
			t.Cleanup(s.checkSafety)
			var overlaps atomic.Int64
			var lockers []*redlock.Locker
			for _, addr := range s.startServers() {
				locker := openDistantLocker(t, soakTTL, replicas, &overlaps, addr)
				lockers = append(lockers, locker)
				s.keepBusy(locker)
			}
			s.awaitGrant(lockers[0], "before the faults")
			awaitOverlaps(t, &overlaps)

			before := overlaps.Load()
			s.injectFaults(min(duration, maxBusySoak))
			during := overlaps.Load() - before

			// The group may have been unavailable for most of a short soak, so let one more fault meet lanes that are in use.
			s.repair(0)
			awaitOverlaps(t, &overlaps)
			s.injectFault()
			s.awaitRecovery(lockers)
			awaitOverlaps(t, &overlaps)
			t.Logf("%d faults with seed %d; %d confirmations overlapped meanwhile; %d grants", len(s.faults), seed, during, s.group.granted())
		})
	}
}

// awaitOverlaps waits until lanes have been used many more times.
func awaitOverlaps(t *testing.T, overlaps *atomic.Int64) {
	t.Helper()
	before := overlaps.Load()
	eventually(t, "the use of lanes", func() error {
		if count := overlaps.Load() - before; count < minOverlaps {
			return fmt.Errorf("%d confirmations have overlapped, want %d", count, minOverlaps)
		}
		return nil
	})
}

// keepBusy lets locker compete for the locks of every soak, and for further ones that change hands many times a second.
func (s *soak) keepBusy(locker *redlock.Locker) {
	ctx := s.t.Context()
	var workers sync.WaitGroup
	s.t.Cleanup(workers.Wait)
	for name, longest := range soakLocks {
		workers.Go(func() { compete(ctx, s.group, locker, name, longest) })
	}
	for i := range busyCallers {
		workers.Go(func() {
			for sleep(ctx, rand.N(30*time.Millisecond)) {
				holdOnce(ctx, s.group, lockerClient(locker), fmt.Sprint("busy-", i), 20*time.Millisecond)
			}
		})
	}
}

// With several groups, Release returns after a majority, so the next acquire can meet the release in flight on the last group.
func TestProveLanes_TryAcquireAfterReleaseIsNotRefused(t *testing.T) {
	for _, groups := range []int{1, 3} {
		t.Run(fmt.Sprint("groups-", groups), func(t *testing.T) {
			var addrs []string
			for range groups {
				g, err := topology.StartGroup(t.Context(), topology.Config{Replicas: 1})
				testkit.Must(t, err)
				stopAtEnd(t, g)
				addrs = append(addrs, g.Members[0].Addr())
			}
			var overlaps atomic.Int64
			locker := openDistantLocker(t, time.Minute, 1, &overlaps, addrs...)
			bootstrap(t, locker)
			var callers sync.WaitGroup
			t.Cleanup(callers.Wait)
			for i := range busyCallers {
				callers.Go(func() { reacquire(t, locker, fmt.Sprint("caller-", i)) })
			}
			for range 10 {
				awaitOverlaps(t, &overlaps)
			}
		})
	}
}

// reacquire acquires and releases a lock until the test ends. After a failure, which may leave a key behind, it takes a new name.
// It holds the lock for a random time. Otherwise all callers can fall into step and share each batch, which needs no lane.
func reacquire(t *testing.T, locker *redlock.Locker, prefix string) {
	for failures := 0; t.Context().Err() == nil; {
		granted, err := locker.TryAcquire(t.Context(), fmt.Sprint(prefix, "-", failures))
		if errors.Is(err, redlock.ErrHeld) {
			t.Errorf("TryAcquire after Release: %v", err)
			return
		}
		if err == nil {
			sleep(t.Context(), rand.N(10*time.Millisecond))
			err = granted.Release(t.Context())
		}
		if err != nil {
			failures++
			backOff(t.Context(), pollInterval)
		}
	}
}
