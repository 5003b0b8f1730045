package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
)

// These tests follow the rolling steps of docs/changing-topology.md.

// retryFor calls f until it succeeds.
func retryFor(t *testing.T, limit time.Duration, f func() error) {
	t.Helper()
	for start := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		if err := f(); err == nil {
			return
		} else if time.Since(start) > limit {
			t.Fatal(err)
		}
	}
}

// withoutQuarantine is the time limit for a step that must not cause a quarantine. It is half as long as a quarantine.
const withoutQuarantine = redlock.DefaultMaxTTL / 2

// A contender tries to acquire a lock, releases it again, and reports whether the lock was free.
type contender func(name string) (free bool, err error)

func (p *peer) try(name string) (free bool, err error) {
	err = p.client.Call("Locks.Try", name, &free)
	return free, err
}

func contenderOf(t *testing.T, l *redlock.Locker) contender {
	return func(name string) (bool, error) {
		err := l.TryDo(t.Context(), name, func(context.Context, *redlock.Lease) error { return nil })
		if errors.Is(err, redlock.ErrHeld) {
			return false, nil
		}
		return err == nil, err
	}
}

func unusedName() string { return fmt.Sprint(Prefix, time.Now().UnixNano()) }

// wantService checks that each contender gets a new lock without waiting for a quarantine, and does not get the held lock.
func wantService(t *testing.T, held string, contenders ...contender) {
	t.Helper()
	for i, try := range contenders {
		retryFor(t, withoutQuarantine, func() error {
			if free, _ := try(held); free {
				t.Fatalf("client %d has got %s, which is held", i, held)
			}
			if free, err := try(unusedName()); err != nil || !free {
				return errors.Join(fmt.Errorf("client %d gets no new lock", i), err)
			}
			return nil
		})
	}
}

// wantRefusal waits until each contender is refused a new lock, with an error that contains the given words.
func wantRefusal(t *testing.T, words string, contenders ...contender) {
	t.Helper()
	for i, try := range contenders {
		retryFor(t, withoutQuarantine, func() error {
			if _, err := try(unusedName()); err == nil || !strings.Contains(err.Error(), words) {
				return errors.Join(fmt.Errorf("client %d: want an error with %q", i, words), err)
			}
			return nil
		})
	}
}

func startPair(t *testing.T) (primary *topology.Member, all *topology.Group) {
	t.Helper()
	quorumtest.NeedsRedis(t, 7, 0, "the test's replicated group")
	g, err := topology.StartGroup(t.Context(), topology.Config{Replicas: 1})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, g.Close()) })
	return g.Members[0], g
}

// longTTL maximizes the node timeout, which grows with the TTL, so that a busy machine does not fail requests.
var longTTL = redlock.WithTTL(redlock.DefaultMaxTTL)

func openLocker(t *testing.T, url string) *redlock.Locker {
	t.Helper()
	l, err := redlock.Open(t.Context(), []string{url}, longTTL)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, l.Close()) })
	return l
}

func skipQuarantine(t *testing.T, l *redlock.Locker) {
	t.Helper()
	retryFor(t, withoutQuarantine, func() error { return l.Bootstrap(t.Context(), redlock.Forced()) })
}

// hold acquires a lock. renew checks that the lease can still be extended.
func hold(t *testing.T, l *redlock.Locker, name string) (renew func()) {
	t.Helper()
	lease, err := l.Acquire(t.Context(), name, redlock.WithMaxWait(withoutQuarantine))
	testkit.Must(t, err)
	return func() {
		t.Helper()
		retryFor(t, withoutQuarantine, func() error { return lease.Extend(t.Context()) })
	}
}

// A deployment switches from a plain URL to a replicated-group URL (replicas=1) and back. Clients of the last release keep
// running with the plain URL throughout. Starting the first client with the group URL causes one quarantine, and no later
// step may cause another. The test waits for the quarantine to end in real time. The quarantine lasts longer than the lease
// TTL, so a lock that is held throughout survives only if renewals keep working.
func TestProveTopologyChange_PlainURLToGroupAndBack(t *testing.T) {
	t.Parallel()
	primary, _ := startPair(t)
	addUser(t, primary.Server.Server, releasedUser)
	plain := Addresses{Nodes: []string{"redis://locker:secret@" + primary.Addr()}, Data: "redis://" + primary.Addr()}
	group := Addresses{Nodes: []string{plain.Nodes[0] + "?replicas=1"}, Data: plain.Data}
	const job, passed = Prefix + "job", Prefix + "passed"
	var lastToken uint64
	acquire := func(p *peer, name string) {
		t.Helper()
		if token := call[Held](p, "Locks.Acquire", name).Token; name == passed && token <= lastToken {
			t.Errorf("%s: token %d follows %d", p.name, token, lastToken)
		} else if name == passed {
			lastToken = token
		}
	}
	// passAround lets each peer hold one lock in turn, while the others fail to get it.
	passAround := func(peers ...*peer) {
		t.Helper()
		for _, holder := range peers {
			wantService(t, job, holder.try)
			acquire(holder, passed)
			for _, other := range peers {
				wantService(t, passed, other.try)
			}
			call[None](holder, "Locks.Release", passed)
		}
	}

	holder, old, upgraded := startReleased(t, plain), startReleased(t, plain), startPresent(t, plain)
	retryFor(t, withoutQuarantine, func() error { return holder.client.Call("Locks.Bootstrap", None{}, new(None)) })
	acquire(holder, job)
	passAround(old, upgraded)

	testkit.Must(t, primary.Do(t.Context(), "ACL", "SETUSER", "locker", "+wait"))
	began := time.Now()
	first := startPresent(t, group)
	wantRefusal(t, "quarantine", first.try, old.try, upgraded.try)
	acquire(old, passed)
	if paused := time.Since(began); paused < redlock.DefaultMaxTTL || paused > redlock.DefaultMaxTTL+withoutQuarantine {
		t.Errorf("new locks have paused for %v, want one quarantine", paused)
	}
	call[None](old, "Locks.Release", passed)
	passAround(old, first, upgraded)

	// Neither kind of client causes another quarantine when it starts or stops.
	second := startPresent(t, group)
	passAround(second, startReleased(t, plain), first)
	testkit.Must(t, errors.Join(first.client.Close(), second.client.Close()))
	passAround(startReleased(t, plain), old)
	passAround(startPresent(t, group), old)

	call[None](holder, "Locks.Release", job) // fails if the lease was lost at any time
	denied, err := primary.Client.ACLLog(t.Context(), 10).Result()
	testkit.Must(t, err)
	for _, entry := range denied {
		t.Errorf("the released user with +wait lacks the permission for %s %s", entry.Reason, entry.Object)
	}
}

func TestProveGroup_RefusesLocksUntilACLUserMayRunWAIT(t *testing.T) {
	t.Parallel()
	primary, _ := startPair(t)
	addUser(t, primary.Server.Server, releasedUser)
	l := openLocker(t, "redis://locker:secret@"+primary.Addr()+"?replicas=1")
	skipQuarantine(t, l)
	wantRefusal(t, "+wait", contenderOf(t, l))
	testkit.Must(t, primary.Do(t.Context(), "ACL", "SETUSER", "locker", "+wait"))
	hold(t, l, Prefix+"job")
}

func TestProveTopologyChange_AddingAndRemovingReplicaKeepsLocksHeld(t *testing.T) {
	t.Parallel()
	primary, g := startPair(t)
	url := "redis://" + primary.Addr() + "?replicas="
	one := openLocker(t, url+"1")
	skipQuarantine(t, one)
	renewOne := hold(t, one, "one")

	two := openLocker(t, url+"2")
	renewTwo := hold(t, two, "two")
	wantService(t, "one", contenderOf(t, two))
	wantService(t, "two", contenderOf(t, one))
	renewOne()
	testkit.Must(t, one.Close())

	added, err := g.AddMember(t.Context())
	testkit.Must(t, err)
	testkit.Must(t, errors.Join(added.Follow(t.Context(), primary), primary.AwaitReplicas(t.Context(), g.Members[1:]...)))
	renewTwo()
	// On a busy machine, the first replica may confirm too late that it stayed connected while the second one was added. The
	// group then enters a quarantine, which this test skips with Bootstrap. The tests in chaos/failover measure that step.
	retryFor(t, withoutQuarantine, func() error {
		if _, err := contenderOf(t, two)(unusedName()); err != nil {
			return errors.Join(err, two.Bootstrap(t.Context(), redlock.Forced()))
		}
		return nil
	})

	// A client that still declares one replica is now refused, which is why clients must change before the replica is added.
	wantRefusal(t, "declare replicas=2", contenderOf(t, openLocker(t, url+"1")))

	testkit.Must(t, errors.Join(added.Kill(), primary.AwaitReplicas(t.Context(), g.Members[1])))
	wantService(t, "two", contenderOf(t, two), contenderOf(t, openLocker(t, url+"1")))
	renewTwo()
}

func TestProveTopologyChange_SentinelClientToGroupAndBackKeepsLocksHeld(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 7, 0, "the test's Sentinels")
	s, err := topology.StartSentinel(t.Context(), topology.Config{Replicas: 2})
	testkit.Must(t, err)
	sentinel := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: topology.MasterName, SentinelAddrs: s.Addrs()})
	t.Cleanup(func() { testkit.Must(t, errors.Join(sentinel.Close(), s.Close())) })
	openPlain := func() *redlock.Locker {
		l, err := redlock.New([]*redis.Options{sentinel.Options()}, longTTL)
		testkit.Must(t, err)
		t.Cleanup(func() { testkit.Must(t, l.Close()) })
		return l
	}
	plain := openPlain()
	skipQuarantine(t, plain)
	renew := hold(t, plain, "plain")

	locker, err := redlock.NewWithClients([]redlock.Client{{Redis: sentinel, Replicas: 2}})
	testkit.Must(t, err)
	defer locker.Close()
	wantRefusal(t, "quarantine", contenderOf(t, locker), contenderOf(t, plain))
	renew()
	skipQuarantine(t, locker)
	wantService(t, "plain", contenderOf(t, locker))
	hold(t, locker, "group")
	wantService(t, "group", contenderOf(t, plain))

	testkit.Must(t, locker.Close())
	wantService(t, "plain", contenderOf(t, openPlain()))
	renew()
}

// doWithBoth runs work under the lock on the old deployment and on the new one. All programs take them in this order.
func doWithBoth(ctx context.Context, old, next *redlock.Locker, name string, work func(context.Context) error) error {
	return old.Do(ctx, name, func(ctx context.Context, _ *redlock.Lease) error {
		return next.Do(ctx, name, func(ctx context.Context, _ *redlock.Lease) error {
			return work(ctx) // ctx is canceled if either lock is lost
		})
	})
}

// During a migration to a Redis Cluster, a client acquires each lock on both the old deployment and the Cluster. It must
// then exclude clients that use only the old deployment, and clients that use only the Cluster. The Cluster's ACL user has
// the permissions that the last release documented, plus the additions in docs/servers.md.
func TestProveTopologyChange_LockingOldServerAndClusterExcludesClientsOfBoth(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 7, 0, "the test's Cluster")
	c, err := topology.StartCluster(t.Context(), topology.Config{Shards: 2, Replicas: 1})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, c.Close()) })
	_, additions, _ := strings.Cut(string(read(t, root+"/docs/servers.md")), "On a Cluster, add these rules")
	_, additions, _ = strings.Cut(additions, "```\nACL SETUSER ")
	additions, _, _ = strings.Cut(additions, "```")
	command := []any{"ACL", "SETUSER"}
	for word := range strings.FieldsSeq(additions) {
		command = append(command, word)
	}
	for _, server := range c.Servers() {
		addUser(t, server.Server, releasedUser)
		testkit.Must(t, server.Do(t.Context(), command...))
	}
	plain := newServers(t, quorumtest.LockNodes(t, 1), releasedUser).addresses
	released, old := startReleased(t, plain), openLocker(t, plain.Nodes[0])
	url := "redis+cluster://locker:secret@" + c.Addrs()[0] + "?replicas=1&tag=locks"
	next, moved := openLocker(t, url), openLocker(t, url)
	skipQuarantine(t, next)

	const job = Prefix + "job"
	testkit.Must(t, doWithBoth(t.Context(), old, next, job, func(context.Context) error {
		wantService(t, job, released.try, contenderOf(t, moved))
		return nil
	}))

	// A client of only the old deployment and a client of only the Cluster can hold the same lock at once. That is why the
	// migration needs the intermediate step in which clients hold both locks.
	call[Held](released, "Locks.Acquire", job)
	hold(t, moved, job)
}
