package servertest_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// A client that takes exclusive locks (a writer) needs only the ACL permissions in docs/servers.md, even to make new
// readers wait behind it. A client that takes shared locks (a reader) also needs access to the keys redlock:readers:*. If
// that permission is missing, the error names it.
func TestProveShared_OnlyReadersNeedExtraPermission(t *testing.T) {
	t.Parallel()
	nodes, admin := restrictedServers(t)
	writer, err := redlock.New(nodes, longTTL)
	testkit.Must(t, err)
	defer func() { testkit.Must(t, writer.Close()) }()
	retry(t, func() error { return writer.Bootstrap(t.Context(), redlock.Forced()) })
	var urls []string
	for i, c := range admin {
		command := append(documentedUser(t), "~redlock:readers:jobs:*")
		command[2] = "reader"
		testkit.Must(t, c.Do(t.Context(), command...).Err())
		urls = append(urls, "redis://reader:PASSWORD@"+nodes[i].Addr)
	}
	reader := openGroup(t, urls...)
	first := mustAcquire(t, reader, "jobs:doc", shared)
	written := make(chan error, 1)
	go func() {
		written <- writer.Do(t.Context(), "jobs:doc", noWork)
	}()
	testkit.Eventually(t, "the waiting writer keeps new readers out", func() bool {
		lease, err := reader.TryAcquire(t.Context(), "jobs:doc", shared)
		if err == nil {
			releaseOrTimeOut(t, lease)
		}
		return err != nil
	})
	releaseOrTimeOut(t, first)
	testkit.Must(t, <-written)
	for _, c := range admin {
		for _, entry := range c.ACLLog(t.Context(), 100).Val() {
			if entry.Reason == "key" {
				t.Errorf("user %s was denied the key %q", entry.Username, entry.Object)
			}
		}
	}
	_, err = writer.TryAcquire(t.Context(), "jobs:other", shared)
	wantIs(t, "a reader without the permission", err, redlock.ErrNoQuorum)
	if err == nil || !strings.Contains(err.Error(), "grant the user ~redlock:readers:*") {
		t.Errorf("the error does not name the missing permission: %v", err)
	}
}

// On a primary with replicas, acquiring or renewing a shared lease succeeds only if the replicas confirm the write.
func TestProveShared_ReadersNeedReplicaConfirmation(t *testing.T) {
	t.Parallel()
	primary, group := startGroup(t, 1)
	l := openGroup(t, groupURL(primary, 1))
	lease, replica := mustAcquire(t, l, "doc", shared), group.Members[1]
	mustAcquire(t, l, "doc", shared)
	if n := replica.Client.ZCard(t.Context(), "redlock:readers:doc").Val(); n != 2 {
		t.Errorf("the replica has %d readers, want 2", n)
	}
	testkit.Must(t, replica.Do(t.Context(), "CLIENT", "PAUSE", "20000", "WRITE"))
	_, err := l.TryAcquire(t.Context(), "doc", shared)
	wantIs(t, "joining", err, redlock.ErrNoQuorum)
	wantIs(t, "renewing", lease.Extend(t.Context()), redlock.ErrNoQuorum)
}

// Eight readers hold shared leases that overlap, so the lock would never become free by itself. Two writers must still get
// it.
func TestProveShared_OverlappingReadersDoNotStarveWriters(t *testing.T) {
	const readers, writers, hold = 8, 2, 20 * time.Millisecond
	lab, rounds := newLab(t, 5), scaled(5, 200)
	var reading, writing, reads atomic.Int64
	var readersDone, writersDone sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	for i := range readers {
		l := lab.direct(longTTL)
		readersDone.Go(func() {
			for ctx.Err() == nil {
				_ = l.Do(ctx, "doc", func(context.Context, *redlock.Lease) error { // fails only when ctx is canceled
					reading.Add(1)
					defer reading.Add(-1)
					if reads.Add(1); writing.Load() > 0 {
						t.Error("a reader started while a writer held the lock")
					}
					sleep(hold - time.Duration(i)*time.Millisecond)
					return nil
				}, shared)
			}
		})
	}
	waits := make([]time.Duration, writers*rounds)
	for w := range writers {
		l := lab.direct(longTTL)
		writersDone.Go(func() {
			for round := range rounds {
				sleep(hold + time.Duration(round%7*w)*time.Millisecond)
				start := time.Now()
				if err := l.Do(ctx, "doc", func(context.Context, *redlock.Lease) error {
					waits[w*rounds+round] = time.Since(start)
					defer writing.Add(-1)
					if writing.Add(1) > 1 || reading.Load() > 0 {
						t.Error("a writer started while another client held the lock")
					}
					sleep(hold / 4)
					return nil
				}, redlock.WithMaxWait(20*time.Second)); err != nil {
					t.Errorf("a writer: %v", err)
					return
				}
			}
		})
	}
	writersDone.Wait()
	stop()
	readersDone.Wait()
	slices.Sort(waits)
	t.Logf("%d writes among %d reads of up to %v: the writers waited %v in the median, %v at the 99th percentile, and %v at most",
		len(waits), reads.Load(), hold, waits[len(waits)/2], waits[len(waits)*99/100], slices.Max(waits))
	if limit := hold + 1100*time.Millisecond; testkit.FullRun() && slices.Max(waits) > limit {
		t.Errorf("a writer waited %v, want at most a reader's work and a poll, %v", slices.Max(waits), limit)
	}
}

// Acquiring a shared lease takes about as long as acquiring a free exclusive lock, however many other readers there are.
func TestProveShared_AcquireIsAboutAsFastAsExclusive(t *testing.T) {
	l := newLab(t, 5).direct(longTTL)
	for range scaled(10, 1000) {
		mustAcquire(t, l, "crowded", shared)
	}
	mustAcquire(t, l, "joined", shared)
	names := []string{"exclusive", "free", "joined", "crowded"}
	times := make(map[string][]time.Duration)
	for range scaled(5, 1500) {
		for _, name := range names { // alternating, so that other load on the machine affects all names alike
			opts := []redlock.AcquireOption{shared}
			if name == "exclusive" {
				opts = nil
			}
			start := time.Now()
			releaseOrTimeOut(t, mustAcquire(t, l, name, opts...))
			times[name] = append(times[name], time.Since(start))
			sleep(200 * time.Microsecond) // lets the slower nodes finish
		}
	}
	median := func(name string) float64 {
		return float64(slices.Sorted(slices.Values(times[name]))[len(times[name])/2])
	}
	free, crowded := median("free")/median("exclusive"), median("crowded")/median("joined")
	text := fmt.Sprintf("a free lock takes %v, and a free shared lease %.2f times as long; beside many readers, %.2f times as long as beside one",
		time.Duration(median("exclusive")), free, crowded)
	if t.Log(text); testkit.FullRun() && (free > 1.3 || crowded > 1.1) {
		t.Error("want at most 1.3 and 1.1 times")
	}
}

// A server that has reached maxmemory still renews and releases existing leases, but grants no new ones. This applies to
// shared leases just as it does to exclusive leases.
func TestProveShared_OutOfMemoryServerRenewsButDoesNotGrant(t *testing.T) {
	t.Parallel()
	lab := newLab(t, 1)
	l, ctx := lab.direct(longTTL), t.Context()
	leases := []*redlock.Lease{mustAcquire(t, l, "other"), mustAcquire(t, l, "doc", shared), mustAcquire(t, l, "doc", shared)}
	admin := redis.NewClient(&redis.Options{Addr: lab.servers[0].Addr()})
	defer func() { testkit.Must(t, admin.Close()) }()
	testkit.Must(t, admin.ConfigSet(ctx, "maxmemory", "1").Err())
	sleep(5 * time.Millisecond) // so that an extension has to raise the expiry
	for _, lease := range leases {
		testkit.Must(t, lease.Extend(ctx))
		testkit.Must(t, lease.Release(ctx))
	}
	_, err := l.TryAcquire(ctx, "doc", shared)
	wantIs(t, "a new reader", err, redlock.ErrNoQuorum)
}
