package redlockotel_test

import (
	"context"
	"maps"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/usertest"
	"github.com/quorumlock/quorumlock/redlock/redlockotel"
	"github.com/quorumlock/quorumlock/redlock/redlocktest"
)

func noWork(context.Context, *redlock.Lease) error { return nil }

// calls acquires the lock "job" at each entry point, with arguments from a.
var calls = map[string]func(ctx context.Context, l *redlockotel.Locker, a *usertest.Arguments) (any, error){
	"redlockotel.Locker.Do": func(ctx context.Context, l *redlockotel.Locker, a *usertest.Arguments) (any, error) {
		return l, l.Do(ctx, a.String("job"), noWork)
	},
	"redlockotel.Locker.TryDo": func(ctx context.Context, l *redlockotel.Locker, a *usertest.Arguments) (any, error) {
		return l, l.TryDo(ctx, a.String("job"), noWork)
	},
	"redlockotel.Locker.DoAll": func(ctx context.Context, l *redlockotel.Locker, a *usertest.Arguments) (any, error) {
		return l, l.DoAll(ctx, a.Strings("a", "job"), func(context.Context, *redlock.Leases) error { return nil })
	},
	"redlockotel.Locker.Acquire": func(ctx context.Context, l *redlockotel.Locker, a *usertest.Arguments) (any, error) {
		return l.Acquire(ctx, a.String("job"))
	},
	"redlockotel.Locker.TryAcquire": func(ctx context.Context, l *redlockotel.Locker, a *usertest.Arguments) (any, error) {
		return l.TryAcquire(ctx, a.String("job"))
	},
	"redlockotel.Locker.AcquireUnlessHeld": func(ctx context.Context, l *redlockotel.Locker, a *usertest.Arguments) (any, error) {
		return l.AcquireUnlessHeld(ctx, a.String("job"))
	},
	"redlockotel.Locker.AcquireAll": func(ctx context.Context, l *redlockotel.Locker, a *usertest.Arguments) (any, error) {
		return l.AcquireAll(ctx, a.Strings("a", "job"))
	},
	"redlockotel.Locker.TryAcquireAll": func(ctx context.Context, l *redlockotel.Locker, a *usertest.Arguments) (any, error) {
		return l.TryAcquireAll(ctx, a.Strings("a", "job"))
	},
	"redlockotel.Locker.Resume": func(ctx context.Context, l *redlockotel.Locker, a *usertest.Arguments) (any, error) {
		return l.Resume(ctx, a.String(detach(ctx, l.Locker)))
	},
	"redlockotel.Locker.Recover": func(ctx context.Context, l *redlockotel.Locker, a *usertest.Arguments) (any, error) {
		detach(ctx, l.Locker)
		return l.Recover(ctx, a.String("job"), redlock.WithHolder("me"))
	},
}

// detach leaves the lock "job" to the holder "me". After an error the ticket is empty, which fails the test.
func detach(ctx context.Context, l *redlock.Locker) (ticket string) {
	if lease, err := l.Acquire(ctx, "job", redlock.WithHolder("me")); err == nil {
		ticket, _ = lease.Detach()
	}
	return ticket
}

func TestArguments_AreNotKept(t *testing.T) {
	for name, call := range calls {
		t.Run(name, func(t *testing.T) {
			var a usertest.Arguments
			s := newTelemetry(t, redlockotel.WithLockAttribute(func(name string) string { return name }))
			result, err := call(t.Context(), s.Locker, &a)
			testkit.Must(t, err)
			if kept := a.Reuse(result, s); len(kept) > 0 {
				t.Errorf("spans or metrics still refer to the arguments %q", kept)
			}
		})
	}
}

func TestWithLockAttribute_FaultReachesCallerAndLeavesNothingLocked(t *testing.T) {
	for name, call := range calls {
		for _, fault := range usertest.Exits {
			t.Run(name+"/"+fault.Name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					l := redlockotel.Wrap(redlocktest.New(t).Locker, redlockotel.WithLockAttribute(func(string) string { return fault.Commit().Error() }))
					defer l.Close()
					if returned, _ := usertest.Survive(func() { _, _ = call(t.Context(), l, new(usertest.Arguments)) }); returned {
						t.Error("the fault has not reached the caller")
					}
					if held := l.Leases(); len(held) > 0 {
						t.Errorf("%q is still held", held[0].Name())
					}
				})
			})
		}
	}
}

func TestUserTables_CoverEveryEntryPoint(t *testing.T) {
	for _, table := range []struct {
		takes usertest.Parameter
		rows  []string
	}{
		{usertest.TakesMemory, slices.Collect(maps.Keys(calls))},
		{usertest.TakesCode, append(slices.Collect(maps.Keys(calls)), "redlockotel.WithLockAttribute")},
	} {
		if missing, err := usertest.Uncovered(table.rows, table.takes, "."); err != nil || len(missing) > 0 {
			t.Errorf("add rows for %q (%v)", missing, err)
		}
	}
}
