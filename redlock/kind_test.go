package redlock_test

import (
	"testing"

	"github.com/quorumlock/quorumlock/redlock"
)

func TestWithExclusive_OverridesEarlierSharedAndPermitsOptions(t *testing.T) {
	tests := map[string][]redlock.AcquireOption{
		"shared":             {redlock.WithShared()},
		"permits":            {redlock.WithPermits(3)},
		"shared and permits": {redlock.WithShared(), redlock.WithPermits(3)},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, earlier []redlock.AcquireOption) {
		opts := append([]redlock.AcquireOption{}, earlier...)
		opts = append(opts, redlock.WithExclusive())
		if lease := mustTry(t, f.locker(), "job", opts...); lease.Shared() || lease.Token() == 0 || lease.Name() != "job" {
			t.Errorf("lease on %q: shared %v, token %d; want an exclusive lease", lease.Name(), lease.Shared(), lease.Token())
		}
		_, err := f.locker().TryAcquire(t.Context(), "job", opts...)
		wantIs(t, "a second TryAcquire", err, redlock.ErrHeld)
	})
}
