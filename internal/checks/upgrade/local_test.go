package main

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// A localInstance is a current Cache with a local tier.
type localInstance struct {
	*stampede.Cache[string]
	maxAge time.Duration
	// answers and failures count the calls, and localHits the answers from memory.
	answers, failures, localHits atomic.Int64
	// late is true while notifications are delayed.
	late atomic.Bool
}

// A lateConn delays what it receives by up to 200 ms while late is true, if it is a Pub/Sub connection of a cache.
type lateConn struct {
	net.Conn
	late       *atomic.Bool
	subscribed atomic.Bool
}

func (c *lateConn) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte("subscribe")) && bytes.Contains(p, []byte(Prefix)) {
		c.subscribed.Store(true)
	}
	return c.Conn.Write(p)
}

func (c *lateConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.subscribed.Load() && c.late.Load() {
		time.Sleep(rand.N(100 * time.Millisecond)) // what arrives meanwhile waits for this pause and the next
	}
	return n, err
}

// A versionedRow is a row of the source, whose value is its version.
type versionedRow struct {
	key     string
	version atomic.Int64

	mu sync.Mutex
	// changes has the versions for which Put or Invalidate has returned, in order.
	changes []rowChange
}

type rowChange struct {
	version int64
	at      time.Time
	by      *localInstance // nil for the release
}

// check reads the row through an instance, checks the guarantee, and returns the version.
func (r *versionedRow) check(t *testing.T, c *localInstance) int64 {
	began := time.Now()
	entry, err := c.GetOrLoad(t.Context(), r.key, func(context.Context, *stampede.Load) (string, error) {
		return fmt.Sprint(r.version.Load()), nil
	})
	if err != nil { // the data server has failed, or the key keeps changing
		c.failures.Add(1)
		return 0
	}
	c.answers.Add(1)
	got, _ := strconv.ParseInt(entry.Value, 10, 64)
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := len(r.changes) - 1; i >= 0 && r.changes[i].version > got; i-- {
		change, allowed := r.changes[i], c.maxAge
		if change.by == c || entry.Source != stampede.Hit { // only a copy may be old, and only after a change by another Cache
			allowed = 0
		}
		if began.Sub(change.at) > allowed {
			t.Errorf("%s: the instance with the age %v got %+v, %v after version %d; its own change: %v",
				r.key, c.maxAge, entry, began.Sub(change.at), change.version, change.by == c)
		}
	}
	return got
}

// change gives the row a new version, and tells the cache through the release or through an instance.
func (r *versionedRow) change(t *testing.T, released *peer, instances []*localInstance) {
	change, put := rowChange{version: r.version.Add(1)}, rand.IntN(2) == 0
	text := fmt.Sprint(change.version)
	if rand.IntN(2) == 0 {
		change.by = instances[rand.IntN(len(instances))]
	}
	testkit.EventuallySucceeds(t, "the cache is told", func() error {
		switch {
		case change.by == nil && put:
			return released.client.Call("Cache.Store", Value{Key: r.key, Text: text}, new(None))
		case change.by == nil:
			return released.client.Call("Cache.Invalidate", r.key, new(None))
		case put:
			return change.by.Put(t.Context(), r.key, text, 0)
		}
		return change.by.Invalidate(t.Context(), r.key)
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	change.at = time.Now()
	r.changes = append(r.changes, change)
}

// Two instances with a local tier read a few rows all the time. They and an instance of the last release change the rows at random,
// while connections are killed and notifications are late, and before and after a Sentinel failover. No check depends on how fast a
// message is: each instance must read its own writes at once, and all others within its age. The age of one instance is longer than
// the test, so only notifications can bring it up to date, which it must be after each burst of changes.
func TestProveLocalTier_KeepsItsGuaranteeBesideTheRelease(t *testing.T) {
	bursts := 30
	if testkit.FullRun() {
		bursts = 600
	}
	ctx := t.Context()
	data, err := topology.StartSentinel(ctx, topology.Config{Replicas: 1})
	testkit.Must(t, err)
	t.Cleanup(func() { _ = data.Close() })
	at := Addresses{Nodes: []string{"redis://" + quorumtest.LockNodes(t, 1)[0].Addr()}}
	instances := []*localInstance{newLocalInstance(t, data, at, time.Hour), newLocalInstance(t, data, at, 20*time.Millisecond)}
	rows := []*versionedRow{{key: "a"}, {key: "b"}, {key: "c"}}

	var readers sync.WaitGroup
	reading, stop := context.WithCancel(ctx)
	defer readers.Wait()
	defer stop()
	for i := range 2 * len(instances) {
		readers.Go(func() {
			for ; reading.Err() == nil; time.Sleep(rand.N(time.Millisecond)) {
				rows[rand.IntN(len(rows))].check(t, instances[i%len(instances)])
			}
		})
	}
	for i, primary := range data.Servers {
		at.Data = "redis://" + primary.Addr()
		released, admin := startReleased(t, at), connect(t, primary.Addr())
		for range bursts {
			for _, c := range instances {
				c.late.Store(rand.IntN(4) == 0)
			}
			for range 1 + rand.IntN(5) {
				if rand.IntN(20) == 0 {
					testkit.Must(t, admin.ClientKillByFilter(ctx, "TYPE", []string{"pubsub", "normal"}[rand.IntN(2)]).Err())
				}
				rows[rand.IntN(len(rows))].change(t, released, instances)
			}
			awaitLocalHits(t, instances, rows)
		}
		if i == 0 {
			// A failover that loses an invalidation brings an old value back, with or without a local tier.
			testkit.Must(t, data.Servers[1].AwaitCaughtUp(ctx, primary))
			testkit.Must(t, data.Failover(ctx))
			_, err := data.AwaitFailover(ctx, primary)
			testkit.Must(t, err)
			testkit.Must(t, primary.Crash())
		}
	}
	for _, r := range rows {
		t.Logf("row %s: %d changes", r.key, r.version.Load())
	}
	for _, c := range instances {
		t.Logf("age %v: %d answers were checked, %d of them from memory; %d calls failed", c.maxAge, c.answers.Load(), c.localHits.Load(), c.failures.Load())
	}
}

// awaitLocalHits waits until every instance has the current version of every row, and has served something from memory.
func awaitLocalHits(t *testing.T, instances []*localInstance, rows []*versionedRow) {
	t.Helper()
	for _, c := range instances {
		before := c.localHits.Load()
		for _, r := range rows {
			testkit.Eventually(t, "the instance is up to date", func() bool { return r.check(t, c) == r.version.Load() && c.localHits.Load() > before })
		}
	}
}

func newLocalInstance(t *testing.T, data *topology.Sentinel, at Addresses, maxAge time.Duration) *localInstance {
	t.Helper()
	c := &localInstance{maxAge: maxAge}
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: topology.MasterName, SentinelAddrs: data.Addrs(), DialerRetries: 1,
		Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			return &lateConn{Conn: conn, late: &c.late}, nil
		},
	})
	t.Cleanup(func() { _ = client.Close() })
	locker, err := redlock.Open(t.Context(), at.Nodes)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = locker.Close() })
	c.Cache, err = stampede.New[string](client, locker, stampede.WithPrefix(Prefix), stampede.WithTTL(time.Hour), stampede.WithLocal(10, maxAge),
		stampede.WithHooks(stampede.Hooks{Error: func(stampede.ErrorEvent) {}, Hit: func(e stampede.HitEvent) {
			if e.Local {
				c.localHits.Add(1)
			}
		}}))
	testkit.Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}
