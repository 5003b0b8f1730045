package redlocktest_test

import (
	"context"
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlocktest"
)

// TestMain fails the run if a Locker leaves a goroutine running after its test.
func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

// inRealAndVirtualTime runs a test twice: in real time, and in a synctest bubble.
func inRealAndVirtualTime(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	t.Run("real time", test)
	t.Run("virtual time", func(t *testing.T) { synctest.Test(t, test) })
}

func TestLose_CancelsOnlyThatLeaseAtOnce(t *testing.T) {
	inRealAndVirtualTime(t, func(t *testing.T) {
		l := redlocktest.New(t, redlock.WithNamespace("tests"), redlock.WithMinHold(time.Minute), redlock.WithMaxTTL(time.Minute))
		kept, err := l.TryAcquire(t.Context(), "kept")
		testkit.Must(t, err)
		start := time.Now()
		err = l.Do(t.Context(), "job", func(ctx context.Context, _ *redlock.Lease) error {
			l.Lose("job")
			if cause := context.Cause(ctx); !errors.Is(cause, redlock.ErrLost) {
				t.Errorf("the context of the work: %v, want ErrLost", cause)
			}
			l.HoldElsewhere("job")() // fails the test unless the lock is free
			return nil
		})
		if !errors.Is(err, redlock.ErrLost) {
			t.Errorf("Do: %v, want ErrLost", err)
		}
		if took := time.Since(start); took > 3*time.Second {
			t.Errorf("Do took %v, want the loss to be noticed before the first renewal", took)
		}
		if !kept.Valid() {
			t.Error("another lease was lost, too")
		}
	})
}

func TestHoldElsewhere_BlocksLockUntilReleased(t *testing.T) {
	inRealAndVirtualTime(t, func(t *testing.T) {
		l := redlocktest.New(t)
		release := l.HoldElsewhere("job")
		_, err := l.TryAcquire(t.Context(), "job")
		if held, is := errors.AsType[*redlock.HeldError](err); !is || held.Holder != "elsewhere" {
			t.Errorf(`TryAcquire: error %v, want a HeldError with Holder "elsewhere"`, err)
		}
		release()
		if _, err := l.TryAcquire(t.Context(), "job"); err != nil {
			t.Errorf("TryAcquire after the release: %v", err)
		}
	})
}

func TestStopNodes_FailsCallsOnlyWithoutMajority(t *testing.T) {
	inRealAndVirtualTime(t, func(t *testing.T) {
		l := redlocktest.New(t)
		try := func(when string, want error) {
			t.Helper()
			lease, err := l.TryAcquire(t.Context(), "job")
			if !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", when, err, want)
			}
			if err == nil {
				_ = lease.Release(t.Context())
			}
		}
		l.StopNodes(1)
		try("one of three is down", nil)
		l.StopNodes(2)
		for range 5 { // enough failures for the Locker to mark the nodes as down
			try("two are down", redlock.ErrNoQuorum)
		}
		l.StartNodes()
		try("all are back", nil)
	})
}

func TestElsewhere_InheritsOptionsButNotHooks(t *testing.T) {
	events := 0
	l := redlocktest.New(t, redlock.WithTTL(20*time.Second), redlock.WithHooks(redlock.Hooks{Acquired: func(redlock.AcquiredEvent) { events++ }}))
	lease, err := l.Elsewhere(redlock.WithHolder("web-2")).TryAcquire(t.Context(), "job")
	if err != nil || lease.Remaining() < 15*time.Second || events != 0 {
		t.Errorf("lease %v, error %v, %d events; want the same TTL, and no events here", lease.Remaining(), err, events)
	}
	_, err = l.TryAcquire(t.Context(), "job")
	if held, is := errors.AsType[*redlock.HeldError](err); !is || held.Holder != "web-2" {
		t.Errorf(`TryAcquire: error %v, want a HeldError with Holder "web-2"`, err)
	}
}

// A reporter is a testing.TB that counts calls of Errorf instead of failing.
type reporter struct {
	testing.TB
	errors int
}

func (r *reporter) Errorf(string, ...any) { r.errors++ }

// A test that misuses a helper, for example by losing a lock that is not held, must fail instead of passing silently.
func TestHelpers_MisuseFailsTheTest(t *testing.T) {
	tests := map[string]func(l *redlocktest.Locker){
		"losing what is not held":            func(l *redlocktest.Locker) { l.Lose("free") },
		"losing it while nodes are down":     func(l *redlocktest.Locker) { l.StopNodes(3); l.Lose("job") },
		"holding what the Locker has":        func(l *redlocktest.Locker) { l.HoldElsewhere("job")() },
		"stopping more nodes than there are": func(l *redlocktest.Locker) { l.StopNodes(4) },
		"stopping less than none":            func(l *redlocktest.Locker) { l.StopNodes(-1) },
	}
	for name, mistake := range tests {
		t.Run(name, func(t *testing.T) {
			r := &reporter{TB: t}
			l := redlocktest.New(r)
			if _, err := l.TryAcquire(t.Context(), "job"); err != nil {
				t.Fatal(err)
			}
			if mistake(l); r.errors != 1 {
				t.Errorf("%d errors, want 1", r.errors)
			}
		})
	}
}

func TestReadElsewhere_BlocksWritersAndLoseEndsAllReaders(t *testing.T) {
	inRealAndVirtualTime(t, func(t *testing.T) {
		locker := redlocktest.New(t)
		release := locker.ReadElsewhere("doc")
		if _, err := locker.TryAcquire(t.Context(), "doc"); !errors.Is(err, redlock.ErrHeld) {
			t.Errorf("a writer beside a reader: error %v, want ErrHeld", err)
		}
		var leases []*redlock.Lease
		for range 2 {
			lease, err := locker.Acquire(t.Context(), "doc", redlock.WithShared())
			testkit.Must(t, err)
			leases = append(leases, lease)
		}
		release()
		locker.Lose("doc")
		for _, lease := range leases {
			if cause := context.Cause(lease.Context()); !errors.Is(cause, redlock.ErrLost) {
				t.Errorf("a reader ended with %v, want ErrLost", cause)
			}
		}
		locker.HoldElsewhere("doc")
	})
}
