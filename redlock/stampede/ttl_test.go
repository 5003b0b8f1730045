package stampede_test

import (
	"context"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// storeWithTTL lists every way to store a value with a TTL that the program has computed.
var storeWithTTL = map[string]func(ctx context.Context, c *stampede.Cache[string], key string, ttl time.Duration) error{
	"Load.SetTTL": func(ctx context.Context, c *stampede.Cache[string], key string, ttl time.Duration) error {
		return load(ctx, c, key, func(l *stampede.Load) { l.SetTTL(ttl) })
	},
	"WithTTL for a call": func(ctx context.Context, c *stampede.Cache[string], key string, ttl time.Duration) error {
		return load(ctx, c, key, func(*stampede.Load) {}, stampede.WithTTL(ttl))
	},
	"Put": func(ctx context.Context, c *stampede.Cache[string], key string, ttl time.Duration) error {
		return c.Put(ctx, key, "v", ttl)
	},
	"Claim.Set": func(ctx context.Context, c *stampede.Cache[string], key string, ttl time.Duration) error {
		_, claim, err := c.Lock(ctx, key, 0)
		if err != nil {
			return err
		}
		return claim.Set(ctx, "v", ttl)
	},
	"PutFor": func(ctx context.Context, c *stampede.Cache[string], key string, ttl time.Duration) error {
		_, claim, err := c.Lock(ctx, key, 0)
		if err != nil {
			return err
		}
		defer func() { _ = claim.Fail(ctx, nil) }()
		return c.PutFor(ctx, key, "v", ttl, claim.Token())
	},
}

func load(ctx context.Context, c *stampede.Cache[string], key string, set func(*stampede.Load), opts ...stampede.CallOption) error {
	entry, err := c.GetOrLoad(ctx, key, func(_ context.Context, l *stampede.Load) (string, error) {
		set(l)
		return "v", nil
	}, opts...)
	if err == nil && entry.Value != "v" {
		return errors.New("the loaded value was not returned")
	}
	return err
}

// A TTL that a program computes, for example from the expiry of an access token, may have a fraction of a millisecond, or be
// huge or negative. Storing a value with such a TTL must not fail. It must also release the loader's claim on the key, so
// that the next caller does not have to wait.
func TestTTL_AcceptsFractionalHugeAndNegativeValues(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	c, client := s.cache(stampede.WithJitter(0)), s.client()
	tests := map[string]struct{ ttl, kept time.Duration }{
		"just under an hour":         {time.Hour - time.Nanosecond, time.Hour},
		"longer than MaxTTL":         {math.MaxInt64, stampede.MaxTTL},
		"less than a millisecond":    {999 * time.Microsecond, 0},
		"the value has just expired": {-time.Second, 0},
	}
	for way, store := range storeWithTTL {
		for name, tc := range tests {
			t.Run(way+": "+name, func(t *testing.T) {
				key := way + name
				if err := store(t.Context(), c, key, tc.ttl); err != nil {
					t.Errorf("error = %v, want none", err)
				}
				left := max(client.PTTL(t.Context(), "rl:{"+key+"}:v").Val(), 0)
				if left > tc.kept || left < tc.kept-time.Minute {
					t.Errorf("the value is kept for %v, want %v", left, tc.kept)
				}
				checkFree(t, c, key, tc.kept > 0)
			})
		}
	}
}

// checkFree fails the test if a claim is left on the key. stored says whether the key should have a value.
func checkFree(t *testing.T, c *stampede.Cache[string], key string, stored bool) {
	t.Helper()
	decision, claim, err := c.Lock(t.Context(), key, 20*time.Second)
	testkit.Must(t, err)
	if claim != nil {
		testkit.Must(t, claim.Fail(t.Context(), nil))
	}
	if stored != (decision == stampede.ToWait) {
		t.Errorf("the next Lock = %v, want WAIT if a value is stored, and LOAD otherwise", decision)
	}
}

// Put with a negative TTL stores nothing, but still deletes the previous value.
func TestPut_NegativeTTLDeletesOldValue(t *testing.T) {
	t.Parallel()
	c := newTestEnv(t).cache()
	testkit.Must(t, c.Put(t.Context(), "k", "old", time.Hour))
	testkit.Must(t, c.Put(t.Context(), "k", "new", -time.Second))
	if entry, found, err := c.Get(t.Context(), "k"); found || err != nil {
		t.Errorf("Get = %+v, %v, %v; want none", entry, found, err)
	}
}

func TestOptions_RoundDurationsDownToMilliseconds(t *testing.T) {
	t.Parallel()
	const bit = time.Microsecond
	s := newTestEnv(t)
	c := s.cache(stampede.WithTTL(time.Minute+bit), stampede.WithStale(time.Minute+bit), stampede.WithStaleIfError(time.Minute+bit),
		stampede.WithLockTTL(10*time.Second+bit), stampede.WithLoadTimeout(time.Minute+bit), stampede.WithNegativeTTL(time.Minute+bit),
		stampede.WithErrorTTL(time.Minute+bit), stampede.WithPollFallback(time.Second+bit), stampede.WithJitter(0))
	testkit.Must(t, load(t.Context(), c, "k", func(l *stampede.Load) { l.SetStale(-bit) }))
	if left := s.client().PTTL(t.Context(), "rl:{k}:v").Val(); left > 2*time.Minute || left < time.Minute {
		t.Errorf("the value is kept for %v, want 2m", left)
	}
}
