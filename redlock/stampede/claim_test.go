package stampede_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// A claim is the key on the data server that gives one loader the right to store a value. No matter how the loader loses its
// claim, the data server then rejects the loader's value. A late loader therefore neither overwrites a newer value nor
// restores an invalidated one.
func TestClaimSet_ReturnsErrFencedAfterClaimIsLost(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	c, other, client := s.cache(), s.cache(), s.client()
	tests := map[string]func(key string, late *stampede.Claim[string]) error{
		"the key was invalidated": func(key string, _ *stampede.Claim[string]) error { return other.Invalidate(t.Context(), key) },
		"there is a newer value":  func(key string, _ *stampede.Claim[string]) error { return other.Put(t.Context(), key, "new", 0) },
		"its claim has expired": func(key string, _ *stampede.Claim[string]) error {
			return client.Del(t.Context(), "rl:{"+key+"}:l").Err()
		},
		"somebody else has claimed": func(key string, late *stampede.Claim[string]) error {
			return client.Set(t.Context(), "rl:{"+key+"}:l", fmt.Sprintf("%d-other", late.Token()+1), time.Second).Err()
		},
	}
	for name, happen := range tests {
		t.Run(name, func(t *testing.T) {
			late := mustLock(t, c, name)
			testkit.Must(t, happen(name, late))
			before, _, _ := other.Get(t.Context(), name)
			if err := late.Set(t.Context(), "old", time.Minute); !errors.Is(err, stampede.ErrFenced) {
				t.Errorf("Set = %v, want ErrFenced", err)
			}
			if got, _, err := other.Get(t.Context(), name); got.Value != before.Value || err != nil {
				t.Errorf("then the value is %q, %v; want %q", got.Value, err, before.Value)
			}
		})
	}
}

func TestLock_FirstCallerLoadsAndOthersWait(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	one, two := s.cache(), s.cache()
	claim := mustLock(t, one, "user:1234")
	if d, _, err := two.Lock(t.Context(), "user:1234", 0); d != stampede.ToWait || err != nil {
		t.Errorf("second Lock = %v, %v; want WAIT", d, err)
	}
	blocked := make(chan stampede.Decision, 1)
	go func() {
		d, _, err := two.Lock(t.Context(), "user:1234", 10*time.Second)
		if err != nil {
			t.Errorf("blocking Lock: %v", err)
		}
		blocked <- d
	}()
	awaitListener(t, s, "rl:{user:1234}:n")
	testkit.Must(t, claim.Set(t.Context(), "John Doe, age 30", time.Minute))
	if d := <-blocked; d != stampede.ToWait {
		t.Errorf("blocking Lock = %v, want WAIT once there is a value", d)
	}
	if got, ok, err := two.Get(t.Context(), "user:1234"); !ok || got.Value != "John Doe, age 30" {
		t.Errorf("Get = %+v, %v, %v; want the stored value", got, ok, err)
	}
	if err := claim.Set(t.Context(), "again", 0); !errors.Is(err, stampede.ErrFenced) {
		t.Errorf("second Set = %v, want ErrFenced", err)
	}
}

func TestLock_WaitEndsAtTimeoutOrLoadFailure(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	claim := mustLock(t, s.cache(), "k")
	other := s.cache()
	if d, _, err := other.Lock(t.Context(), "k", 30*time.Millisecond); d != stampede.ToWait || err != nil {
		t.Errorf("Lock = %v, %v; want WAIT", d, err)
	}
	errs := make(chan error, 1)
	go func() {
		_, _, err := other.Lock(t.Context(), "k", time.Minute)
		errs <- err
	}()
	awaitListener(t, s, "rl:{k}:n")
	testkit.Must(t, claim.Fail(t.Context(), errors.New("boom")))
	if err := <-errs; err == nil || !strings.Contains(err.Error(), "boom") {
		t.Errorf("the waiting Lock = %v, want the loader's error", err)
	}
	next := mustLock(t, other, "k")
	testkit.Must(t, next.Fail(t.Context(), stampede.ErrNotFound))
	testkit.Must(t, next.Fail(t.Context(), nil))
	s.checkTTLs()
}

// Set ends a claim and cancels its context, so later calls with that context fail with context.Canceled.
func TestClaim_ContextIsCanceledAfterSet(t *testing.T) {
	t.Parallel()
	c := newTestEnv(t).cache()
	claim := mustLock(t, c, "k")
	ctx := claim.Context()
	testkit.Must(t, claim.Set(t.Context(), "v", 0))
	if _, err := c.GetOrLoad(ctx, "other", new(source).load); !errors.Is(err, context.Canceled) {
		t.Errorf("GetOrLoad = %v, want context.Canceled", err)
	}
}

// A claim on which neither Set nor Fail is called expires after the load timeout.
func TestClaim_ExpiresAfterLoadTimeout(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	c := s.cache(stampede.WithLoadTimeout(50 * time.Millisecond))
	claim := mustLock(t, c, "k")
	<-claim.Context().Done()
	if err := context.Cause(claim.Context()); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("cause = %v, want the timeout", err)
	}
	next, err := (*stampede.Claim[string])(nil), error(nil)
	testkit.Eventually(t, "another process can claim the key", func() bool {
		var d stampede.Decision
		d, next, err = s.cache().Lock(t.Context(), "k", 0)
		return err == nil && d == stampede.ToLoad
	})
	testkit.Must(t, next.Set(t.Context(), "v", 0))
}

// If Claim.Set or Claim.Fail returns an error, the claim is still released, so that the next caller can load immediately.
func TestClaim_IsReleasedWhenSetOrFailReturnsError(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	client := s.client()
	full := func(limit string) { testkit.Must(t, client.ConfigSet(t.Context(), "maxmemory", limit).Err()) }
	for name, end := range map[string]func(claim *stampede.Claim[string]) error{
		"Set without a context":  func(claim *stampede.Claim[string]) error { return claim.Set(nil, "v", 0) },            //nolint:staticcheck // the test passes a nil context on purpose
		"Fail without a context": func(claim *stampede.Claim[string]) error { return claim.Fail(nil, context.Canceled) }, //nolint:staticcheck // the test passes a nil context on purpose
		"a full data server": func(claim *stampede.Claim[string]) error {
			full("1")
			defer full("0")
			err := claim.Set(t.Context(), "v", 0)
			if !redis.IsOOMError(err) {
				t.Errorf("Set = %v, want an OOM error", err)
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := s.cache()
			if err := end(mustLock(t, c, name)); err == nil {
				t.Error("the call succeeded, want an error")
			}
			if client.Exists(t.Context(), "rl:{"+name+"}:l").Val() != 0 {
				t.Error("the claim key still exists, want it deleted")
			}
			checkFree(t, c, name, false)
		})
	}
}
