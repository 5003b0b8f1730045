package miniredis_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/stampede"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// longTTL gives the server the longest possible time to reply, and ensures that no lease expires during a test.
var longTTL = redlock.WithTTL(30 * time.Second)

func open(t *testing.T, server *miniredis.Miniredis, opts ...redlock.Option) *redlock.Locker {
	t.Helper()
	locker, err := redlock.Open(t.Context(), []string{server.Addr()}, append(opts, longTTL)...)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = locker.Close() })
	return locker
}

// twoClients returns a new miniredis and two Lockers on it, with the labels "first" and "second".
func twoClients(t *testing.T) (server *miniredis.Miniredis, first, second *redlock.Locker) {
	t.Helper()
	server, off := miniredis.RunT(t), redlock.WithGuard(redlock.GuardOff)
	return server, open(t, server, off, redlock.WithHolder("first")), open(t, server, off, redlock.WithHolder("second"))
}

func acquire(t *testing.T, locker *redlock.Locker, name string, opts ...redlock.AcquireOption) *redlock.Lease {
	t.Helper()
	lease, err := locker.Acquire(t.Context(), name, append(opts, redlock.WithMaxWait(time.Minute))...)
	testkit.Must(t, err)
	return lease
}

func wantHeld(t *testing.T, locker *redlock.Locker, name string, opts ...redlock.AcquireOption) {
	t.Helper()
	if _, err := locker.TryAcquire(t.Context(), name, opts...); !errors.Is(err, redlock.ErrHeld) {
		t.Fatalf("TryAcquire(%q): %v, want ErrHeld", name, err)
	}
}

func TestLease_CanBeAcquiredExtendedAndReleased(t *testing.T) {
	server, first, second := twoClients(t)
	testkit.Must(t, first.Ready(t.Context()))
	testkit.Must(t, first.Bootstrap(t.Context()))
	lease := acquire(t, first, "job")
	wantHeld(t, second, "job")
	if status, err := second.Status(t.Context(), "job"); err != nil || !status.Held || status.Holder != "first" {
		t.Errorf("Status: %+v, %v, want the holder first", status, err)
	}
	server.FastForward(20 * time.Second)
	testkit.Must(t, lease.Extend(t.Context()))
	if ttl := server.TTL("job"); ttl != 30*time.Second {
		t.Errorf("TTL after Extend: %v, want 30s", ttl)
	}
	testkit.Must(t, lease.Release(t.Context()))
	if next := acquire(t, second, "job"); next.Token() <= lease.Token() {
		t.Errorf("the next fencing token is %d, want more than %d", next.Token(), lease.Token())
	}
}

func TestLease_RenewsAutomatically(t *testing.T) {
	_, first, _ := twoClients(t)
	lease := acquire(t, first, "job", redlock.WithTTL(6*time.Second))
	testkit.Eventually(t, "the lease is renewed", func() bool { return first.Stats().Renewed > 0 })
	testkit.Must(t, lease.Release(t.Context()))
}

func TestRelease_NotifiesWaiter(t *testing.T) {
	server, first, second := twoClients(t)
	lease := acquire(t, first, "job")
	done := make(chan error, 1)
	go func() {
		done <- second.Do(t.Context(), "job", func(context.Context, *redlock.Lease) error { return nil })
	}()
	testkit.Eventually(t, "the waiter is listed and subscribed", func() bool {
		return server.Exists("redlock:waiting") && len(server.PubSubChannels("")) > 0
	})
	client := redis.NewClient(&redis.Options{Addr: server.Addr()})
	defer client.Close()
	announcements := client.Subscribe(t.Context(), server.PubSubChannels("")...)
	defer announcements.Close()
	_, err := announcements.Receive(t.Context()) // the confirmation of the subscription
	testkit.Must(t, err)
	testkit.Must(t, lease.Release(t.Context()))
	select {
	case <-announcements.Channel():
	case <-time.After(time.Minute):
		t.Error("the release was not announced")
	}
	testkit.Must(t, <-done)
}

func TestPermits_LimitNumberOfHolders(t *testing.T) {
	_, first, second := twoClients(t)
	two := redlock.WithPermits(2)
	lease := acquire(t, first, "pool", two)
	acquire(t, second, "pool", two)
	wantHeld(t, second, "pool", two)
	testkit.Must(t, lease.Release(t.Context()))
	acquire(t, second, "pool", two)
}

func TestSharedLock_ReadersAndWriterExcludeEachOther(t *testing.T) {
	_, first, second := twoClients(t)
	readers := []*redlock.Lease{acquire(t, first, "doc", redlock.WithShared()), acquire(t, second, "doc", redlock.WithShared())}
	for _, reader := range readers {
		wantHeld(t, second, "doc")
		testkit.Must(t, reader.Extend(t.Context()))
		testkit.Must(t, reader.Release(t.Context()))
	}
	acquire(t, second, "doc")
	wantHeld(t, first, "doc", redlock.WithShared())
}

func TestAcquireAll_HoldsEveryLock(t *testing.T) {
	_, first, second := twoClients(t)
	leases, err := first.AcquireAll(t.Context(), []string{"a", "b"})
	testkit.Must(t, err)
	wantHeld(t, second, "a")
	wantHeld(t, second, "b")
	testkit.Must(t, leases.Release(t.Context()))
	acquire(t, second, "b")
}

func TestLease_CanBeResumedAndRecovered(t *testing.T) {
	_, first, second := twoClients(t)
	ticket, err := acquire(t, first, "job").Detach()
	testkit.Must(t, err)
	resumed, err := second.Resume(t.Context(), ticket)
	testkit.Must(t, err)
	_, err = resumed.Detach()
	testkit.Must(t, err)
	recovered, err := first.Recover(t.Context(), "job", redlock.WithHolder("first"))
	testkit.Must(t, err)
	wantHeld(t, second, "job")
	testkit.Must(t, recovered.Release(t.Context()))
	acquire(t, second, "job")
}

// Keys on miniredis do not expire as real time passes, but only when the test calls FastForward. FastForward does not
// advance the holder's clock, so the holder notices the expiry only when it next contacts the server.
func TestExpiry_HappensOnlyInFastForward(t *testing.T) {
	server, first, second := twoClients(t)
	abandoned := acquire(t, first, "abandoned", redlock.WithTTL(time.Second), redlock.WithoutRenewal())
	<-abandoned.Context().Done()
	time.Sleep(100 * time.Millisecond) // longer than the drift allowance, after which Redis would have deleted the key
	wantHeld(t, second, "abandoned")

	lease := acquire(t, first, "job", redlock.WithoutRenewal())
	server.FastForward(time.Minute)
	acquire(t, second, "abandoned")
	acquire(t, second, "job")
	if err := lease.Extend(t.Context()); !errors.Is(err, redlock.ErrLost) {
		t.Errorf("Extend after FastForward: %v, want ErrLost", err)
	}
}

func TestElector_BecomesLeader(t *testing.T) {
	_, first, _ := twoClients(t)
	elector, err := leader.New(first, "role")
	testkit.Must(t, err)
	defer elector.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := elector.Run(ctx, func(context.Context, leader.Term) error { cancel(); return nil }); !errors.Is(err, context.Canceled) {
		t.Errorf("Run() = %v, want context.Canceled after becoming leader", err)
	}
}

// The restart guard does not work on miniredis, and the usual error suggests GuardOff. A replicated group cannot run without
// the guard, so for such a URL the error must not make that suggestion.
func TestReplicatedGroup_FailsImmediatelyOnMiniredis(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	locker, err := redlock.Open(ctx, []string{"redis://" + miniredis.RunT(t).Addr() + "?replicas=1"}, longTTL)
	testkit.Must(t, err)
	defer locker.Close()
	_, err = locker.Acquire(ctx, "job")
	if err == nil || ctx.Err() != nil || !strings.Contains(err.Error(), "a replicated group needs") ||
		strings.Contains(err.Error(), "GuardOff") || strings.Contains(err.Error(), "traceback") {
		t.Errorf("got %v, want an immediate error that says what a group needs", err)
	}
}

func TestRestartGuard_FailsOnMiniredisAndSuggestsGuardOff(t *testing.T) {
	work := func(context.Context, *redlock.Lease) error { return nil }
	acquireWith := func(opt redlock.AcquireOption) func(context.Context, *redlock.Locker) error {
		return func(ctx context.Context, l *redlock.Locker) error {
			_, err := l.Acquire(ctx, "job", opt)
			return err
		}
	}
	server := miniredis.RunT(t)
	calls := map[string]func(context.Context, *redlock.Locker) error{
		"Do":        func(ctx context.Context, l *redlock.Locker) error { return l.Do(ctx, "job", work) },
		"TryDo":     func(ctx context.Context, l *redlock.Locker) error { return l.TryDo(ctx, "job", work) },
		"Acquire":   acquireWith(redlock.WithHomeFirst()),
		"permits":   acquireWith(redlock.WithPermits(3)),
		"shared":    acquireWith(redlock.WithShared()),
		"Bootstrap": func(ctx context.Context, l *redlock.Locker) error { return l.Bootstrap(ctx) },
		"Ready":     func(ctx context.Context, l *redlock.Locker) error { return l.Ready(ctx) },
		"DoAll": func(ctx context.Context, l *redlock.Locker) error {
			return l.DoAll(ctx, []string{"a", "b"}, func(context.Context, *redlock.Leases) error { return nil })
		},
		"leader": func(ctx context.Context, l *redlock.Locker) error {
			elector, err := leader.New(l, "role")
			if err != nil {
				return err
			}
			defer elector.Close()
			return elector.Run(ctx, leader.Idle)
		},
		"queue maintainer": func(ctx context.Context, l *redlock.Locker) error {
			data := redis.NewClient(&redis.Options{Addr: server.Addr()})
			defer data.Close()
			elector, err := leader.New(l, "role")
			if err != nil {
				return err
			}
			defer elector.Close()
			maintainer, err := taskqueue.NewMaintainer(data, "mail", elector)
			if err != nil {
				return err
			}
			return maintainer.Run(ctx)
		},
		"cache": func(ctx context.Context, l *redlock.Locker) error {
			data := redis.NewClient(&redis.Options{Addr: server.Addr()})
			defer data.Close()
			cache, err := stampede.New[int](data, l, stampede.WithUnavailable(stampede.FailClosed))
			if err != nil {
				return err
			}
			defer cache.Close()
			_, err = cache.GetOrLoad(ctx, "key", func(context.Context, *stampede.Load) (int, error) { return 1, nil })
			return err
		},
	}
	for name, call := range calls {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			err := call(ctx, open(t, server))
			if err == nil || ctx.Err() != nil || strings.Count(err.Error(), "redlock.WithGuard(redlock.GuardOff)") != 1 {
				t.Errorf("got %v, want an immediate error that names GuardOff once", err)
			}
		})
	}
}
