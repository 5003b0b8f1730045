package peers

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/cache"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/benchmarks/queue"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// The baseline (Floor) uses the same Redis keys as this project's lock, so neither can acquire a name that the other holds.
func TestBaselineLock_ConflictsWithRedlockOnSameName(t *testing.T) {
	site := measure.Site{TTL: 10 * time.Second}
	var urls []string
	for _, server := range quorumtest.LockNodes(t, 3) {
		site.Addrs = append(site.Addrs, server.Addr())
		urls = append(urls, "redis://"+server.Addr())
	}
	locker, err := redlock.Open(t.Context(), urls)
	testkit.Must(t, err)
	defer locker.Close()
	for _, batches := range []bool{false, true} {
		baseline, err := Floor(batches).Open(t.Context(), site)
		testkit.Must(t, err)
		hold, err := baseline.Acquire(t.Context(), name)
		testkit.Must(t, err)
		if _, err := locker.TryAcquire(t.Context(), name); !errors.Is(err, redlock.ErrHeld) {
			t.Errorf("TryAcquire() of a lock that the baseline holds = %v, want ErrHeld", err)
		}
		if err := errors.Join(hold.Extend(t.Context()), hold.Release(t.Context())); err != nil {
			t.Error(err)
		}
		lease, err := locker.Acquire(t.Context(), name)
		testkit.Must(t, err)
		if _, err := baseline.Acquire(t.Context(), name); !errors.Is(err, errNoMajority) {
			t.Errorf("the baseline's Acquire() of a held lock = %v, want errNoMajority", err)
		}
		if err := errors.Join(lease.Release(t.Context()), baseline.Close()); err != nil {
			t.Error(err)
		}
	}
}

// The redsync adapter waits for a held lock until its context expires. It also reports a second release as an error.
func TestRedsyncAdapter_WaitsUntilContextExpires(t *testing.T) {
	site := measure.Site{Addrs: []string{quorumtest.LockNodes(t, 1)[0].Addr()}, TTL: 10 * time.Second}
	client, err := Redsync(false).Open(t.Context(), site)
	testkit.Must(t, err)
	defer client.Close()
	hold, err := client.Acquire(t.Context(), name)
	testkit.Must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := client.Acquire(ctx, name); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Acquire() of a held lock = %v, want DeadlineExceeded", err)
	}
	testkit.Must(t, hold.Release(t.Context()))
	if err := hold.Release(t.Context()); err == nil {
		t.Error("second Release() = nil, want an error")
	}
}

func TestCPUTicks_SumsUserAndSystemTime(t *testing.T) {
	const stat = "42 (a (b) c) S 1 42 42 0 -1 4194560 1 0 0 0 12 30 0 0 20 0 1 0 5 1 1"
	if got, err := cpuTicks(stat); err != nil || got != 42 {
		t.Errorf("cpuTicks = %d, %v; want 12+30", got, err)
	}
	if _, err := cpuTicks("42 (a) S 1"); err == nil {
		t.Error("cpuTicks() of a truncated line succeeded, want an error")
	}
}

// Each cache adapter returns the loader's error if the load fails, and the loaded value otherwise.
func TestCacheAdapters_ReturnLoadedValueOrError(t *testing.T) {
	servers := quorumtest.LockNodes(t, 4)
	site := cache.Site{Data: servers[0].Addr(), TTL: time.Minute, LockTTL: time.Second}
	for _, s := range servers[1:] {
		site.Locks = append(site.Locks, s.Addr())
	}
	boom := errors.New("boom")
	for _, subject := range Caches() {
		t.Run(subject.Name(), func(t *testing.T) {
			client, err := subject.OpenCache(t.Context(), site)
			testkit.Must(t, err)
			defer client.Close()
			key := "key of " + subject.Name()
			if _, err := client.Get(t.Context(), key, func(context.Context) (string, error) { return "", boom }); !errors.Is(err, boom) {
				t.Errorf("Get() with a failing loader = %v, want the loader's error", err)
			}
			for range 2 {
				got, err := client.Get(t.Context(), key, func(context.Context) (string, error) { return "value", nil })
				if got != "value" || err != nil {
					t.Errorf("Get() = %q, %v; want the loaded value", got, err)
				}
			}
		})
	}
}

// In a benchmark, all tasks may be done and the consumer stopped before its 100 subscribers have started. Consume must
// not report that as an error.
func TestQueueAdapters_ConsumeReturnsNilIfAlreadyCanceled(t *testing.T) {
	addr := quorumtest.RedisServer(t).Addr()
	for _, subject := range []queue.Subject{Asynq(), Watermill(), BareStream()} {
		t.Run(subject.Name(), func(t *testing.T) {
			client, err := subject.OpenQueue(t.Context(), queue.Site{Data: addr, Concurrency: 100})
			testkit.Must(t, err)
			defer client.Close()
			ctx, stop := context.WithCancel(t.Context())
			stop()
			if err := client.Consume(ctx, func(context.Context, string) error { return nil }); err != nil {
				t.Errorf("Consume = %v, want nil", err)
			}
		})
	}
}
