package fence_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/fence"
	"github.com/quorumlock/quorumlock/redlock/fence/fencetest"
)

func TestMemory_PassesConformanceSuite(t *testing.T) {
	fencetest.Conformance(t, func(*testing.T) fencetest.Fixture {
		return fencetest.Fixture{Guard: fence.NewMemory()}
	})
}

func TestMemory_StoresResourceOnlyFromSuccessfulRegisterUntilForget(t *testing.T) {
	m := fence.NewMemory()
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for name, err := range map[string]error{
		"no token":           m.Register(t.Context(), "a", 0),
		"a canceled context": m.Register(ended, "a", 1),
		"no name":            m.Register(t.Context(), "", 1),
	} {
		if err == nil {
			t.Errorf("%s was admitted", name)
		}
	}
	if kept := m.Len(); kept != 0 {
		t.Errorf("%d resources are kept, want none", kept)
	}
	for range 3 {
		testkit.Must(t, m.Register(t.Context(), "a", 34))
	}
	if kept := m.Len(); kept != 1 {
		t.Errorf("%d resources are kept, want 1", kept)
	}
	m.Forget("a")
	m.Forget("b")
	if kept := m.Len(); kept != 0 {
		t.Errorf("%d resources are kept after Forget, want none", kept)
	}
	testkit.Must(t, m.Register(t.Context(), "a", 1))
}

// Calling Forget during a write must not let a second write run at the same time, whether that write is already waiting or
// starts later.
func TestMemory_ForgetDuringWriteKeepsWritesExclusive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := fence.NewMemory()
		var others sync.WaitGroup
		inside := 0
		write := func(context.Context) error {
			inside++
			if inside != 1 {
				t.Errorf("%d writes at once", inside)
			}
			m.Forget("a")
			time.Sleep(time.Second)
			inside--
			return nil
		}
		for i := range uint64(5) {
			others.Go(func() {
				time.Sleep(time.Duration(i) * 400 * time.Millisecond)
				if err := m.Write(t.Context(), "a", 34-i, write); err != nil {
					t.Errorf("an old token after Forget: %v", err)
				}
			})
		}
		others.Wait()
		m.Forget("a")
		if kept := m.Len(); kept != 0 {
			t.Errorf("%d resources are kept, want none", kept)
		}
	})
}

// Two Register calls wait while a write with token 34 runs. The call with token 33 is rejected as stale once the write
// ends. The call with token 35 times out while it waits, so token 35 must not be recorded as the newest.
func TestMemory_ChecksTokenOnlyAfterWaitingForWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := fence.NewMemory()
		var others sync.WaitGroup
		write := func(ctx context.Context) error {
			others.Go(func() {
				if err := m.Register(ctx, "a", 33); !errors.Is(err, fence.ErrStale) {
					t.Errorf("Register with the older token = %v, want ErrStale", err)
				}
			})
			impatient, cancel := context.WithTimeoutCause(ctx, time.Second, errors.New("enough"))
			defer cancel()
			err := m.Register(impatient, "a", 35)
			if err == nil || err.Error() != "enough" || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("Register with a timeout = %v, want DeadlineExceeded with the context's cause", err)
			}
			return nil
		}
		testkit.Must(t, m.Write(t.Context(), "a", 34, write))
		others.Wait()
		testkit.Must(t, m.Register(t.Context(), "a", 34))
	})
}

// BenchmarkMemory measures what the guard adds to each access: a map, two mutexes and a channel.
func BenchmarkMemory(b *testing.B) {
	m := fence.NewMemory()
	b.ReportAllocs()
	for b.Loop() {
		testkit.Must(b, m.Register(b.Context(), "a", 34))
	}
}
